//! The kernel's locks. Interrupts are off in kernel mode, so a holder is never interrupted on its own core.

use lock_api::{GuardNoSend, Mutex, MutexGuard, RawMutex};
use spin::RelaxStrategy;
use spin::mutex::{TicketMutex, TicketMutexGuard};

use crate::atomic::{AtomicU32, Ordering};
use crate::platform;

/// A spin lock. A core that waits for it serves other cores' shootdowns meanwhile. So the holder
/// may itself wait for other cores to acknowledge a shootdown.
pub type SpinLock<T> = Mutex<Bit, T>;
pub type Guard<'a, T> = MutexGuard<'a, Bit, T>;

/// The lock's word: bit 0 is set while the lock is held. (With spin's `SpinMutex` in its place, a call between two
/// threads has 13 % more instructions.)
pub struct Bit(AtomicU32);

// SAFETY: only one core can set the bit, and it alone holds the lock until it clears the bit.
unsafe impl RawMutex for Bit {
    #[allow(clippy::declare_interior_mutable_const, reason = "each lock has its own")]
    const INIT: Self = Self(AtomicU32::new(0));
    type GuardMarker = GuardNoSend;

    #[inline]
    fn lock(&self) {
        // Setting and testing a single bit compiles to two instructions, LOCK BTS and a jump.
        if self.0.fetch_or(1, Ordering::Acquire) & 1 != 0 {
            self.wait();
        }
    }

    fn try_lock(&self) -> bool {
        self.0.swap(1, Ordering::Acquire) == 0
    }

    #[inline]
    unsafe fn unlock(&self) {
        self.0.store(0, Ordering::Release);
    }
}

impl Bit {
    #[cold]
    fn wait(&self) {
        while self.0.load(Ordering::Relaxed) != 0 || !self.try_lock() {
            platform::spin();
        }
    }
}

/// A lock that is granted in the order of the requests: however often other cores take it, a core
/// gets it after each of them has had it at most once. It costs a few instructions more than a
/// [`SpinLock`], so it is used only for locks that user level can make many cores compete for.
pub type FairLock = TicketMutex<(), Serve>;
pub type FairGuard<'a> = TicketMutexGuard<'a, (), Serve>;

/// A core that waits for a [`FairLock`] serves other cores' shootdowns, too.
pub struct Serve;

impl RelaxStrategy for Serve {
    #[cold]
    #[inline(never)]
    fn relax() {
        platform::spin();
    }
}

/// Protects changes of the derivation list, which has all capabilities.
pub static DERIVATION: FairLock = FairLock::new(());
/// Held during each call of a revocation, so that no capability is added to the list meanwhile.
/// Lock order: before `DERIVATION`. Deletions do not take it, since the objects that end by a
/// revocation delete capabilities themselves.
pub static GROWTH: FairLock = FairLock::new(());
