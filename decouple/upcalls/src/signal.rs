//! SIGURG, which brings the upcalls of a thread without a core.

use std::ptr::{null, null_mut};

use nix::errno::Errno;

use crate::error::{Result, ensure};

pub type Handler = extern "C" fn(i32, *mut libc::siginfo_t, &mut libc::ucontext_t);

/// Linux's own `struct sigaction`.
#[repr(C)]
#[derive(Default)]
struct Action {
    handler: usize,
    flags: u64,
    restorer: usize,
    mask: u64,
}

/// Returns the former action. Sanitizers wrap the C library's function, and call the handler later with a copy of the
/// context. The handler's change of that context would be lost.
fn exchange(new: Option<&Action>) -> Action {
    let mut old = Action::default();
    let new = new.map_or(null(), std::ptr::from_ref);
    // SAFETY: both structures have Linux's layout, and the caller vouches for the new one.
    unsafe { libc::syscall(libc::SYS_rt_sigaction, libc::SIGURG, new, &raw mut old, size_of::<u64>()) };
    old
}

const TAKEN: &std::ffi::CStr = c"the program handles SIGURG, which upcalls need";

/// Installs the handler, and admits the signal in the calling thread.
pub fn take(handler: Handler) -> Result<()> {
    let own = handler as *const () as usize;
    // SAFETY: zeros are a valid action. The handler touches only the calling thread's state.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(libc::SIGURG, null(), &mut action);
        ensure([libc::SIG_DFL, libc::SIG_IGN, own].contains(&action.sa_sigaction), Errno::EBUSY, TAKEN)?;
        libc::sigemptyset(&mut action.sa_mask);
        if exchange(None).handler != own {
            (action.sa_sigaction, action.sa_flags) = (own, libc::SA_SIGINFO | libc::SA_RESTART);
            // This call provides the C library's code for the return, which debuggers know.
            libc::sigaction(libc::SIGURG, &action, null_mut());
            exchange(Some(&Action { handler: own, mask: 0, ..exchange(None) }));
        }
        libc::sigaddset(&mut action.sa_mask, libc::SIGURG);
        libc::pthread_sigmask(libc::SIG_UNBLOCK, &action.sa_mask, null_mut());
    }
    Ok(())
}

/// Fails if the program has replaced the handler.
pub fn check(handler: Handler) -> Result<()> {
    ensure(exchange(None).handler == handler as *const () as usize, Errno::EBUSY, TAKEN)
}
