//! Endpoint, Reply and Notification: the objects at which threads wait for each other. And how a wait ends.

use abi::Error;

use crate::atomic::{AtomicU64, Ordering};
use crate::handshake::{State, StateWord};
use crate::queue::{Linked, Links, Queue};
use crate::sync::SpinLock;
use crate::{Header, Kind, Object, Ref};

/// The properties of a thread that this layer needs.
///
/// # Safety
/// A program has only one such type, since object kinds cannot tell queues of two thread types
/// apart. `rest` always returns the same field.
pub unsafe trait Sleeper: Linked {
    fn rest(&self) -> &Rest<Self>;
    /// Whether the thread was deleted or has ended: it will not run again.
    fn is_dead(&self) -> bool;
    /// Sets the result of the system call in which the thread waits.
    fn set_result(&self, status: i64, badge: u64, tag: u64);
    /// Lets a thread run that was just taken out of its queue.
    fn wake(thread: Ref<Self>);
    /// If the thread waits for the answer to a fault, which will not come: ends the thread, and
    /// returns true.
    fn end_fault(&self) -> bool;
    /// Copies this thread's message to `to`, which waits for it, with `badge`. The message may
    /// carry a capability if `rights` allow that.
    fn transfer(&self, to: &Self, badge: u64, rights: u64);
    /// Copies this thread's answer to `to`, which waits for the answer to a call or a fault.
    fn answer(&self, to: &Self);

    /// Ends the wait of a thread that was just taken out of its queue with an error. (If it waited
    /// for the answer to a fault, the thread ends.)
    fn fail(&self, error: Error) {
        *self.rest().waiting.lock() = Waiting::Nothing;
        if !self.end_fault() {
            self.set_result(error.status(), 0, 0);
            Self::wake(Ref::of(self));
        }
    }

    /// Takes the thread out of the queue that it waits in, and lets its call fail with `error`.
    /// False: it does not wait.
    ///
    /// Only the core that takes a thread out of its queue may end the wait. So the queue decides,
    /// not the field `waiting`.
    fn cancel(&self, error: Error) -> bool {
        let waiting = self.rest().waiting.lock().clone();
        let taken = match &waiting {
            Waiting::Nothing => None,
            Waiting::Send { endpoint, .. } => endpoint.waiters.lock().senders.remove(self),
            Waiting::Receive { endpoint, .. } => endpoint.waiters.lock().receivers.remove(self),
            Waiting::Reply { reply } => reply.take_if(self),
            Waiting::Notification { notification } => notification.waiters.lock().remove(self),
        };
        if let Some(thread) = &taken {
            thread.fail(error);
        }
        taken.is_some()
    }

    /// Records that the thread is about to wait, and where. The caller holds the lock of the queue
    /// that the thread goes into.
    #[inline]
    fn begin_to_wait(&self, state: State, at: Waiting<Self>) {
        self.rest().state.set(state);
        *self.rest().waiting.lock() = at;
    }
}

/// The fields of a thread that its waits need.
pub struct Rest<T: Sleeper> {
    /// Links of the queue that the thread is in.
    pub links: Links<T>,
    pub waiting: SpinLock<Waiting<T>>,
    pub state: StateWord,
}

impl<T: Sleeper> Rest<T> {
    /// The fields of a thread that does not wait.
    pub fn new(state: State) -> Self {
        Self { links: Links::new(), waiting: SpinLock::new(Waiting::Nothing), state: StateWord::new(state) }
    }
}

/// The object that a thread waits at, and the data of its request. Set under the lock of the queue
/// that the thread goes into.
#[derive(Default)]
pub enum Waiting<T: Sleeper> {
    #[default]
    Nothing,
    /// In a send or call. `reply_expected`: it is a call (or a fault).
    Send { endpoint: Ref<Endpoint<T>>, badge: u64, rights: u64, reply_expected: bool },
    /// In a receive. Without a `reply` it takes no calls.
    Receive { endpoint: Ref<Endpoint<T>>, reply: Option<Ref<Reply<T>>> },
    /// In a call that was received, for the answer.
    Reply { reply: Ref<Reply<T>> },
    /// In a receive, for signals.
    Notification { notification: Ref<Notification<T>> },
}

impl<T: Sleeper> Waiting<T> {
    /// Ends the wait, and returns the Reply that it held.
    ///
    /// # Safety
    /// The wait is a `Receive` with a Reply.
    #[inline(always)]
    pub unsafe fn take_receive(&mut self) -> Ref<Reply<T>> {
        match core::mem::take(self) {
            Self::Receive { reply: Some(reply), .. } => reply,
            // SAFETY: by the caller's promise.
            _ => unsafe { core::hint::unreachable_unchecked() },
        }
    }

    /// Ends the wait, and returns the Reply that it held.
    ///
    /// # Safety
    /// The wait is a `Reply`.
    #[inline(always)]
    pub unsafe fn take_reply(&mut self) -> Ref<Reply<T>> {
        match core::mem::take(self) {
            Self::Reply { reply } => reply,
            // SAFETY: by the caller's promise.
            _ => unsafe { core::hint::unreachable_unchecked() },
        }
    }

    /// Sets the wait of a running thread, which had none.
    #[inline]
    pub fn begin(&mut self, new: Self) {
        let old = core::mem::replace(self, new);
        debug_assert!(matches!(old, Self::Nothing));
        core::mem::forget(old);
    }
}

impl<T: Sleeper> Clone for Waiting<T> {
    fn clone(&self) -> Self {
        match self {
            Self::Nothing => Self::Nothing,
            Self::Send { endpoint, badge, rights, reply_expected } => {
                let endpoint = endpoint.clone();
                Self::Send { endpoint, badge: *badge, rights: *rights, reply_expected: *reply_expected }
            }
            Self::Receive { endpoint, reply } => Self::Receive { endpoint: endpoint.clone(), reply: reply.clone() },
            Self::Reply { reply } => Self::Reply { reply: reply.clone() },
            Self::Notification { notification } => Self::Notification { notification: notification.clone() },
        }
    }
}

#[cfg(feature = "check")]
impl<T: Sleeper> Waiting<T> {
    /// Whether the thread waits at that object.
    pub fn is_at(&self, object: &Header) -> bool {
        let at: *const Header = match self {
            Self::Nothing => return false,
            Self::Send { endpoint, .. } | Self::Receive { endpoint, .. } => endpoint.header(),
            Self::Reply { reply } => reply.header(),
            Self::Notification { notification } => notification.header(),
        };
        core::ptr::eq(at, object)
    }

    pub fn audit(&self, audit: &mut crate::check::Audit) {
        match self {
            Self::Nothing => {}
            Self::Send { endpoint, .. } => audit.reference(endpoint),
            Self::Receive { endpoint, reply } => {
                audit.reference(endpoint);
                reply.iter().for_each(|reply| audit.reference(reply));
            }
            Self::Reply { reply } => audit.reference(reply),
            Self::Notification { notification } => audit.reference(notification),
        }
    }
}

/// Waits that one step of an object's end may cancel.
const WAITS_OF_STEP: usize = 16;

/// Cancels some waits at a deleted object. True: no thread waits any more.
fn end_waits<T: Sleeper>(mut next: impl FnMut() -> Option<Ref<T>>) -> bool {
    for _ in 0..WAITS_OF_STEP {
        let Some(thread) = next() else { return true };
        thread.fail(Error::Deleted);
    }
    false
}

/// Either senders or receivers wait at an endpoint, never both.
pub struct Waiters<T: Sleeper> {
    pub senders: Queue<T>,
    pub receivers: Queue<T>,
}

#[repr(C)]
pub struct Endpoint<T: Sleeper> {
    header: Header,
    pub waiters: SpinLock<Waiters<T>>,
}

// SAFETY: repr(C), header first, made with Kind::Endpoint only.
unsafe impl<T: Sleeper> Object for Endpoint<T> {
    const KIND: Kind = Kind::Endpoint;

    fn orphaned(&self) -> bool {
        let next = || {
            let mut waiters = self.waiters.lock();
            waiters.senders.pop().or_else(|| waiters.receivers.pop())
        };
        end_waits(next)
    }

    #[cfg(feature = "check")]
    fn audit(&self, audit: &mut crate::check::Audit) {
        self.tell(audit);
    }
}

impl<T: Sleeper> Endpoint<T> {
    pub fn new(header: Header) -> Self {
        Self { header, waiters: SpinLock::new(Waiters { senders: Queue::new(), receivers: Queue::new() }) }
    }
}

#[cfg(feature = "check")]
impl<T: Sleeper> Endpoint<T> {
    fn tell(&self, audit: &mut crate::check::Audit) {
        use crate::holds;
        let waiters = self.waiters.lock();
        let mut count = [0; 2];
        waiters.senders.audit(audit, State::WaitSend, |thread| {
            count[0] += 1;
            holds!(
                thread.header(),
                thread.rest().waiting.lock().is_at(&self.header),
                "queued at an Endpoint that it does not wait at"
            );
        });
        waiters.receivers.audit(audit, State::WaitReceive, |thread| {
            count[1] += 1;
            holds!(
                thread.header(),
                thread.rest().waiting.lock().is_at(&self.header),
                "queued at an Endpoint that it does not wait at"
            );
        });
        holds!(
            &self.header,
            count[0] == 0 || count[1] == 0,
            "{} senders and {} receivers wait for each other",
            count[0],
            count[1]
        );
        if self.header.is_orphaned() && count != [0; 2] {
            audit.awaited_in_vain(&self.header);
        }
    }
}

/// The right to answer one caller, once.
#[repr(C)]
pub struct Reply<T: Sleeper> {
    header: Header,
    /// The caller that waits for the answer.
    pub caller: SpinLock<Option<Ref<T>>>,
}

// SAFETY: repr(C), header first, made with Kind::Reply only.
unsafe impl<T: Sleeper> Object for Reply<T> {
    const KIND: Kind = Kind::Reply;

    fn orphaned(&self) -> bool {
        if let Some(caller) = self.take() {
            caller.fail(Error::Deleted);
        }
        true
    }

    #[cfg(feature = "check")]
    fn audit(&self, audit: &mut crate::check::Audit) {
        self.tell(audit);
    }
}

impl<T: Sleeper> Reply<T> {
    pub fn new(header: Header) -> Self {
        Self { header, caller: SpinLock::new(None) }
    }

    /// Makes a caller wait for its answer here. An earlier caller that was not answered gets the
    /// error Deleted. False: the Reply itself was deleted, so no answer can come.
    pub fn bind(&self, caller: Ref<T>) -> bool {
        let mut bound = self.caller.lock();
        if self.header.is_orphaned() {
            return false;
        }
        let forgotten = bound.replace(caller);
        drop(bound);
        if let Some(forgotten) = forgotten {
            forgotten.fail(Error::Deleted);
        }
        true
    }

    pub fn take(&self) -> Option<Ref<T>> {
        self.caller.lock().take()
    }

    /// Takes `thread` out if it is the caller that waits here.
    pub fn take_if(&self, thread: &T) -> Option<Ref<T>> {
        self.caller.lock().take_if(|caller| caller.is(thread))
    }
}

#[cfg(feature = "check")]
impl<T: Sleeper> Reply<T> {
    fn tell(&self, audit: &mut crate::check::Audit) {
        if let Some(caller) = self.caller.lock().as_ref() {
            audit.queued(&**caller, caller.rest().state.get(), State::WaitReply);
            crate::holds!(
                caller.header(),
                caller.rest().waiting.lock().is_at(&self.header),
                "bound to a Reply that it does not wait at"
            );
            crate::holds!(&self.header, self.header.counts().1 > 0, "deleted, but {} waits", caller.header().name());
        }
    }
}

/// A word of signal bits, and the threads that wait for them.
#[repr(C)]
pub struct Notification<T: Sleeper> {
    header: Header,
    pub(crate) word: AtomicU64,
    pub waiters: SpinLock<Queue<T>>,
}

// SAFETY: repr(C), header first, made with Kind::Notification only.
unsafe impl<T: Sleeper> Object for Notification<T> {
    const KIND: Kind = Kind::Notification;

    fn orphaned(&self) -> bool {
        end_waits(|| self.waiters.lock().pop())
    }

    #[cfg(feature = "check")]
    fn audit(&self, audit: &mut crate::check::Audit) {
        self.tell(audit);
    }
}

impl<T: Sleeper> Notification<T> {
    pub fn new(header: Header) -> Self {
        Self { header, word: AtomicU64::new(0), waiters: SpinLock::new(Queue::new()) }
    }

    /// Gives the bits to a waiting thread, or ORs them into the word if none waits. (While a thread
    /// waits, the word is 0 and stays 0. The bits must not pass through it: `take`, which does not
    /// take the lock, could grab them first.)
    pub fn signal(&self, bits: u64) {
        let mut waiters = self.waiters.lock();
        let Some(thread) = waiters.pop() else {
            self.word.fetch_or(bits, Ordering::Release);
            return;
        };
        drop(waiters);
        *thread.rest().waiting.lock() = Waiting::Nothing;
        thread.set_result(0, bits, 0);
        T::wake(thread);
    }

    /// ORs bits into the word. False: a thread waits for them, and nothing was done.
    #[inline]
    pub fn signal_unless_awaited(&self, bits: u64) -> bool {
        let waiters = self.waiters.lock();
        let awaited = waiters.first().is_some();
        if !awaited {
            self.word.fetch_or(bits, Ordering::Release);
        }
        !awaited
    }

    /// Takes the bits that have gathered.
    #[inline]
    pub fn take(&self) -> u64 {
        self.word.swap(0, Ordering::Acquire)
    }

    /// Takes the bits that have gathered. `None`: there were none, and the thread is now in the
    /// queue.
    pub fn wait(&self, thread: &Ref<T>, poll: bool) -> Result<Option<u64>, Error> {
        let mut waiters = self.waiters.lock();
        match self.word.swap(0, Ordering::Acquire) {
            0 if poll => Err(Error::Empty),
            0 if self.header.is_orphaned() => Err(Error::Deleted),
            0 => {
                thread.begin_to_wait(State::WaitNotification, Waiting::Notification { notification: Ref::of(self) });
                waiters.push(thread.clone());
                Ok(None)
            }
            word => Ok(Some(word)),
        }
    }
}

#[cfg(feature = "check")]
impl<T: Sleeper> Notification<T> {
    fn tell(&self, audit: &mut crate::check::Audit) {
        use crate::holds;
        let mut count = 0;
        self.waiters.lock().audit(audit, State::WaitNotification, |thread| {
            count += 1;
            holds!(
                thread.header(),
                thread.rest().waiting.lock().is_at(&self.header),
                "queued at a Notification that it does not wait at"
            );
        });
        let word = self.word.load(Ordering::SeqCst);
        holds!(&self.header, count == 0 || word == 0, "{count} threads sleep beside signals {word:#x}");
        if self.header.is_orphaned() && count != 0 {
            audit.awaited_in_vain(&self.header);
        }
    }
}

#[cfg(feature = "check")]
impl<T: Sleeper> Queue<T> {
    /// Reports all threads in the queue. They must have this `state`.
    pub fn audit(&self, audit: &mut crate::check::Audit, state: State, mut each: impl FnMut(&T)) {
        let (mut at, mut previous) = (self.first, core::ptr::null());
        let mut priority = u8::MAX;
        // SAFETY: threads in the queue are counted by it.
        while let Some(thread) = unsafe { at.as_ref() } {
            audit.queued(thread, thread.rest().state.get(), state);
            crate::holds!(thread.header(), thread.rest().links.previous.get() == previous, "its queue is broken");
            crate::holds!(thread.header(), thread.priority() <= priority, "queued before a thread of lower priority");
            each(thread);
            (priority, previous) = (thread.priority(), at);
            at = thread.rest().links.next.get();
        }
        assert!(self.last == previous, "self-check: a queue of {state:?} ends at {:p}, not at {previous:p}", self.last);
    }
}
