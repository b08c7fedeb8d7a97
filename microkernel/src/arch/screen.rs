//! The boot loader's screen.

use kcore::screen::{Screen, Store};

use super::memory;
use crate::sync::SpinLock;

static SCREEN: SpinLock<Option<Screen>> = SpinLock::new(None);

/// Maps and clears the screen that the loader describes so. False: there is none that can be used.
pub fn init(tag: &[u8; 24]) -> bool {
    *SCREEN.lock() = Screen::new(tag).filter(|screen| memory::reach(screen.address, screen.bytes()).is_some());
    draw(Screen::clear).is_some()
}

/// Runs `work` if there is a screen.
pub fn draw(work: impl FnOnce(&mut Screen, &mut Store)) -> Option<()> {
    let mut screen = SCREEN.lock();
    let screen = screen.as_mut()?;
    let memory = memory::to_virtual(screen.address);
    // SAFETY: `init` has mapped the screen, and `Screen` writes only at even offsets inside it.
    work(screen, &mut |at, value| unsafe { memory.add(at).cast::<u16>().write_volatile(value) });
    Some(())
}

/// # Safety
/// The core that draws, if there is one, does not go on.
pub unsafe fn take_back() {
    // SAFETY: by the caller's promise.
    unsafe { SCREEN.force_unlock(kobj::sync::GuardNoSend::new()) };
}
