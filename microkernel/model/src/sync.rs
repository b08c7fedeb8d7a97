//! The object layer's lock, replaced by loom's, which takes one step where the spin lock takes
//! many. Taking it is a full fence, like the kernel's locked instruction.

use core::ops::{Deref, DerefMut};

use loom::sync::atomic::{Ordering, fence};
use loom::sync::{Mutex, MutexGuard};

use crate::atomic::AtomicU32;

pub struct SpinLock<T>(Mutex<T>);

impl<T> SpinLock<T> {
    pub fn new(value: T) -> Self {
        Self(Mutex::new(value))
    }

    pub fn lock(&self) -> Guard<'_, T> {
        fence(Ordering::SeqCst);
        let guard = self.0.lock().unwrap();
        fence(Ordering::SeqCst);
        Guard(guard)
    }
}

pub struct Guard<'a, T>(MutexGuard<'a, T>);

/// The fair lock. For its holders it is a lock like any other. (loom's `try_lock` waits for the
/// holder.)
pub struct FairLock {
    lock: SpinLock<()>,
    /// Number of threads that hold the lock or wait for it.
    asked: AtomicU32,
}

pub struct FairGuard<'a> {
    lock: &'a FairLock,
    _guard: Guard<'a, ()>,
}

impl FairLock {
    pub fn new() -> Self {
        Self { lock: SpinLock::new(()), asked: AtomicU32::new(0) }
    }

    pub fn lock(&self) -> FairGuard<'_> {
        self.asked.fetch_add(1, Ordering::Relaxed);
        FairGuard { lock: self, _guard: self.lock.lock() }
    }

    pub fn is_locked(&self) -> bool {
        self.asked.load(Ordering::Relaxed) != 0
    }
}

impl Drop for FairGuard<'_> {
    fn drop(&mut self) {
        self.lock.asked.fetch_sub(1, Ordering::Release);
    }
}

impl<T> Deref for Guard<'_, T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for Guard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

loom::lazy_static! {
    pub static ref DERIVATION: FairLock = FairLock::new();
    pub static ref GROWTH: FairLock = FairLock::new();
}
