//! The header that every object begins with, and counted pointers to objects.
//!
//! Two counts keep an object: `caps`, the capabilities; and `references`, all counted pointers
//! (capabilities included). When the last capability goes, the object is *orphaned*: it stops its
//! work and wakes all threads that wait at it. When the last reference goes, its memory is given
//! back.

use core::cell::Cell;
use core::fmt::{Display, from_fn};
use core::mem::ManuallyDrop;
use core::ops::Deref;
use core::ptr::NonNull;

use abi::Error;

use crate::atomic::{AtomicU64, Count, Ordering};
use crate::{Untyped, platform};

/// The type of an object. The values are the ABI's KIND_*.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    Untyped = abi::KIND_UNTYPED as u8,
    CSpace = abi::KIND_CSPACE as u8,
    Task = abi::KIND_TASK as u8,
    Thread = abi::KIND_THREAD as u8,
    Endpoint = abi::KIND_ENDPOINT as u8,
    Reply = abi::KIND_REPLY as u8,
    Notification = abi::KIND_NOTIFICATION as u8,
    IrqHandler = abi::KIND_IRQ_HANDLER as u8,
    Cpu = abi::KIND_CPU as u8,
    Range = abi::KIND_RANGE as u8,
    Machine = abi::KIND_MACHINE as u8,
    Log = abi::KIND_LOG as u8,
}

/// The functions of [`Object`] for one type, callable when only the header is known.
struct Class {
    kind: Kind,
    orphaned: unsafe fn(NonNull<Header>) -> bool,
    /// Does a part of the object's destruction; the last part runs the destructor.
    dismantle: unsafe fn(NonNull<Header>) -> bool,
    lease_ended: unsafe fn(NonNull<Header>, *const ()) -> bool,
    #[cfg(feature = "check")]
    audit: unsafe fn(NonNull<Header>, &mut crate::check::Audit),
}

impl Class {
    const fn of<T: Object>() -> Self {
        Self {
            kind: T::KIND,
            // SAFETY: the caller has an object of this class.
            orphaned: |object| unsafe { object.cast::<T>().as_ref() }.orphaned(),
            dismantle: |object| {
                // SAFETY: the caller has an object of this class.
                let done = unsafe { object.cast::<T>().as_ref() }.dismantle();
                if done {
                    // SAFETY: no other reference to the object is left.
                    unsafe { object.cast::<T>().drop_in_place() };
                }
                done
            },
            // SAFETY: the caller has an object of this class.
            lease_ended: |object, lease| unsafe { object.cast::<T>().as_ref() }.lease_ended(lease),
            #[cfg(feature = "check")]
            // SAFETY: the caller has an object of this class.
            audit: |object, audit| unsafe { object.cast::<T>().as_ref() }.audit(audit),
        }
    }
}

/// First field of every object.
#[repr(C)]
pub struct Header {
    kind: Kind,
    references: Count,
    caps: AtomicU64,
    class: &'static Class,
    /// The Untyped that paid for the object's pages; `None` for objects that live for ever. (The
    /// reference to it is dropped only after the destructor, when the pages have been given back.)
    payer: ManuallyDrop<Option<Ref<Untyped>>>,
    name: [Count; 2],
    /// While the object ends: the next object in the same list.
    pub(crate) ending: Cell<*mut Header>,
}

impl Header {
    /// The header of a new `T`, whose one reference is about to be wrapped in a [`Ref`].
    pub fn new<T: Object>(payer: Option<Ref<Untyped>>) -> Self {
        let name = [Count::new(0), Count::new(0)];
        let ending = Cell::new(core::ptr::null_mut());
        let class = const { &Class::of::<T>() };
        Self {
            kind: class.kind,
            references: Count::new(1),
            caps: AtomicU64::new(0),
            class,
            payer: ManuallyDrop::new(payer),
            name,
            ending,
        }
    }

    #[inline]
    pub fn kind(&self) -> Kind {
        self.kind
    }

    pub fn payer(&self) -> Option<&Ref<Untyped>> {
        self.payer.as_ref()
    }

    /// (references, capabilities)
    #[cfg(any(test, feature = "check"))]
    pub fn counts(&self) -> (u64, u64) {
        (self.references.load(Ordering::SeqCst), self.caps.load(Ordering::SeqCst))
    }

    /// Pretends that there are so many more references and capabilities.
    #[cfg(test)]
    pub(crate) fn pretend(&self, more: u64) {
        self.references.fetch_add(more, Ordering::SeqCst);
        self.caps.fetch_add(more, Ordering::SeqCst);
    }

    /// Makes the object report its references and pages.
    #[cfg(feature = "check")]
    pub fn audit(&self, audit: &mut crate::check::Audit) {
        // SAFETY: the class is that of the object's type.
        unsafe { (self.class.audit)(NonNull::from(self), audit) }
    }

    /// Whether the last capability is gone, which cannot change back. Code that queues a thread at
    /// the object asks this under the queue's lock. `orphaned` takes that lock later: it wakes all
    /// threads queued before, and later ones see here that they must not wait.
    #[inline]
    pub fn is_orphaned(&self) -> bool {
        self.caps.load(Ordering::Acquire) == 0
    }

    pub fn set_name(&self, words: [u64; 2]) {
        for (part, word) in self.name.iter().zip(words) {
            part.store(word, Ordering::Relaxed);
        }
    }

    /// Debug name, up to 16 bytes of ASCII.
    pub fn name(&self) -> impl Display {
        let words = self.name.each_ref().map(|part| part.load(Ordering::Relaxed).to_le_bytes());
        from_fn(move |f| {
            let bytes = words.as_flattened().split(|&b| b == 0).next().unwrap_or_default();
            match core::str::from_utf8(bytes) {
                Ok(name) if !name.is_empty() => write!(f, "'{name}'"),
                _ => f.write_str("(unnamed)"),
            }
        })
    }
}

/// A kernel object type.
///
/// # Safety
/// The type is `#[repr(C)]`, and its first field is a [`Header`] whose kind is always `KIND`.
pub unsafe trait Object: Sized {
    const KIND: Kind;

    #[inline]
    fn header(&self) -> &Header {
        // SAFETY: every object begins with its Header.
        unsafe { &*(&raw const *self).cast() }
    }

    /// Called when the last capability is gone, with a reference held. Does a bounded part of the
    /// work. True: it is complete; otherwise the call is repeated.
    fn orphaned(&self) -> bool {
        true
    }

    /// Called when the last reference is gone. Gives back a bounded part of what the object owns.
    /// True: the rest is up to the destructor. (The object is not `&mut`: other cores may still
    /// reach it through lists, and find that it has no references. Fields that only this function
    /// changes are Cells.)
    fn dismantle(&self) -> bool {
        true
    }

    /// Called when a [`Lease`](crate::Lease) of this object, at the given address, is being
    /// revoked. True: the object has given it up; otherwise the call is repeated.
    fn lease_ended(&self, _: *const ()) -> bool {
        unreachable!("it holds none")
    }

    /// Reports the object's references and pages.
    #[cfg(feature = "check")]
    fn audit(&self, _: &mut crate::check::Audit) {}
}

/// A counted pointer to an object.
#[repr(transparent)]
pub struct Ref<T: Object> {
    object: NonNull<T>,
}

// SAFETY: objects are shared between cores; their fields are atomic, locked, or owned by a home core.
unsafe impl<T: Object> Send for Ref<T> {}
// SAFETY: objects are shared between cores; their fields are atomic, locked, or owned by a home core.
unsafe impl<T: Object> Sync for Ref<T> {}

// SAFETY: Header is the common prefix; KIND is not consulted for it.
unsafe impl Object for Header {
    const KIND: Kind = Kind::Untyped;
}

impl<T: Object> Ref<T> {
    /// Puts a new object into `memory`, which must be page aligned and large enough.
    ///
    /// # Safety
    /// `memory` must be unused, and belong to the object until that is destroyed. The header of
    /// `object` must be new.
    pub unsafe fn new(memory: *mut u8, object: T) -> Self {
        let memory = memory.cast::<T>();
        // SAFETY: by the caller's promise.
        unsafe {
            memory.write(object);
            Self { object: NonNull::new_unchecked(memory) }
        }
    }

    pub fn any(self) -> Ref<Header> {
        Ref { object: ManuallyDrop::new(self).object.cast() }
    }

    /// The counted pointer as a plain one; [`Ref::from_raw`] takes the count over again.
    #[inline]
    pub fn into_raw(self) -> *const T {
        ManuallyDrop::new(self).object.as_ptr()
    }

    /// # Safety
    /// `pointer` came from [`Ref::into_raw`], and its count has not been taken over yet.
    #[inline]
    pub unsafe fn from_raw(pointer: *const T) -> Self {
        // SAFETY: by the caller's promise.
        Self { object: unsafe { NonNull::new_unchecked(pointer.cast_mut()) } }
    }

    /// Another reference to an object that is known to be alive.
    #[inline]
    pub fn of(object: &T) -> Self {
        let new = Self { object: NonNull::from(object) };
        new.header().references.fetch_add(1, Ordering::Relaxed);
        new
    }

    /// Another reference to an object, unless its last one is gone.
    ///
    /// # Safety
    /// There is an object at `object`, and its memory is not given back during the call.
    pub unsafe fn upgrade(object: NonNull<T>) -> Option<Self> {
        let new = ManuallyDrop::new(Self { object });
        let more = |count: u64| (count > 0).then(|| count + 1);
        let counted = new.header().references.try_update(Ordering::AcqRel, Ordering::Relaxed, more).is_ok();
        counted.then(|| ManuallyDrop::into_inner(new))
    }

    #[inline]
    pub fn is(&self, other: &T) -> bool {
        core::ptr::eq(self.object.as_ptr(), other)
    }
}

impl Ref<Header> {
    /// The same reference with the object type `T`, if the object is one.
    pub fn downcast<T: Object>(self) -> Result<Ref<T>, Error> {
        if self.kind != T::KIND {
            return Err(Error::WrongType);
        }
        Ok(Ref { object: ManuallyDrop::new(self).object.cast() })
    }

    /// As [`Ref::downcast`], by reference.
    #[inline]
    pub fn downcast_ref<T: Object>(&self) -> Option<&Ref<T>> {
        // SAFETY: the kind says what type the object is; a Ref is its pointer, whatever the type.
        (self.kind == T::KIND).then(|| unsafe { &*(&raw const *self).cast() })
    }

    /// Counts a new capability to the object.
    pub(crate) fn add_cap(&self) {
        self.caps.fetch_add(1, Ordering::Relaxed);
    }

    /// Removes a capability from the count; the last one orphans the object.
    pub(crate) fn remove_cap(&self) {
        if self.caps.fetch_sub(1, Ordering::AcqRel) != 1 {
            return;
        }
        if !self.orphan() {
            // More is left to do. The list holds a reference until that is done.
            end(ManuallyDrop::new(self.clone()).object);
        }
    }

    /// Does a part of the work after the last capability has gone. True: it is complete.
    pub(crate) fn orphan(&self) -> bool {
        // SAFETY: the class is that of the object's type; the count keeps the object.
        unsafe { (self.class.orphaned)(self.object) }
    }

    /// See [`Object::lease_ended`].
    pub(crate) fn end_lease(&self, lease: *const ()) -> bool {
        // SAFETY: the class is that of the object's type; the count keeps the object.
        unsafe { (self.class.lease_ended)(self.object, lease) }
    }
}

impl<T: Object> Deref for Ref<T> {
    type Target = T;
    #[inline]
    fn deref(&self) -> &T {
        // SAFETY: the count keeps the object.
        unsafe { self.object.as_ref() }
    }
}

impl<T: Object> Clone for Ref<T> {
    #[inline]
    fn clone(&self) -> Self {
        // (Copies the pointer itself. A pointer made from a `&Header` would be valid for the header
        // only, not for the whole object.)
        let new = Self { object: self.object };
        new.header().references.fetch_add(1, Ordering::Relaxed);
        new
    }
}

impl<T: Object> Drop for Ref<T> {
    #[inline]
    fn drop(&mut self) {
        if self.header().references.fetch_sub(1, Ordering::AcqRel) == 1 {
            end(self.object.cast());
        }
    }
}

/// Begins the end of an object: puts it into this core's list.
#[cold]
fn end(object: NonNull<Header>) {
    platform::begin(platform::EndOf(object.cast()));
}

/// Does a part of an object's end. True: it is complete. If the object had no references left, it
/// has been destroyed.
pub(crate) fn end_some(object: NonNull<Header>) -> bool {
    // SAFETY: the header lives as long as the object is in a list.
    let references = unsafe { &object.as_ref().references };
    // (An object without references cannot get a new one.)
    if references.load(Ordering::Acquire) > 0 {
        let object = ManuallyDrop::new(Ref { object });
        let done = object.orphan();
        if done {
            drop(ManuallyDrop::into_inner(object)); // otherwise the list keeps the reference
        }
        return done;
    }
    let page = platform::to_physical(object.as_ptr());
    // This pointer is made from the page's address, not from a shared reference, so that the object
    // may be written.
    let object = NonNull::new(platform::to_virtual(page).cast::<Header>()).expect("mapped");
    // SAFETY: the class is that of the object's type, and the object lives until it has been dismantled.
    let done = unsafe { (object.as_ref().class.dismantle)(object) };
    if done {
        // SAFETY: the destructor does not touch the payer, which is taken out once, here. (An
        // object without a payer never ends: the kernel keeps a reference for ever.)
        let payer = unsafe { ManuallyDrop::take(&mut (*object.as_ptr()).payer) };
        payer.expect("ends").free(page, 1);
    }
    done
}
