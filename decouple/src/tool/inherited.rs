//! The state that a tool has inherited, and that Rust's run-time changes before `main`: the run-time ignores SIGPIPE, and
//! opens /dev/null in the place of a closed standard stream. The tool's command must get the caller's state.

use nix::sys::signal::{SigHandler, Signal, signal};
use std::sync::OnceLock;

/// A tool that waits for a child needs SIGCHLD's default.
const SIGNALS: [Signal; 2] = [Signal::SIGPIPE, Signal::SIGCHLD];

struct Inherited {
    is_ignored: [bool; 2],
    is_closed: [bool; 3],
}

static INHERITED: OnceLock<Inherited> = OnceLock::new();

/// Makes a program call [`note`] before `main`. Each program that becomes or starts a command needs this.
#[macro_export]
macro_rules! note_inherited_state {
    () => {
        #[used]
        #[unsafe(link_section = ".init_array")]
        static NOTE: extern "C" fn() = $crate::tool::inherited::note;
    };
}

/// Returns whether the signal was ignored before.
fn set_ignored(number: Signal, is_ignored: bool) -> bool {
    // SAFETY: no handler is installed, and the former one is not called.
    let before = unsafe { signal(number, if is_ignored { SigHandler::SigIgn } else { SigHandler::SigDfl }) };
    matches!(before, Ok(SigHandler::SigIgn))
}

pub extern "C" fn note() {
    // SAFETY: F_GETFD only reads, and refuses a number that is no descriptor.
    let is_closed = [0, 1, 2].map(|fd| unsafe { libc::fcntl(fd, libc::F_GETFD) } < 0);
    INHERITED.get_or_init(|| Inherited { is_ignored: SIGNALS.map(|number| set_ignored(number, false)), is_closed });
}

/// To call right before the exec.
pub fn restore() {
    let inherited = INHERITED.get().expect("the program has note_inherited_state!()");
    for (number, is_ignored) in SIGNALS.into_iter().zip(inherited.is_ignored) {
        // Each setting of SIGCHLD also discards the pending signal of the tool's own children.
        set_ignored(number, is_ignored);
    }
    for (fd, _) in (0..).zip(inherited.is_closed).filter(|&(_, is_closed)| is_closed) {
        // SAFETY: F_SETFD takes an int, and the descriptor stays open until the exec.
        unsafe { libc::fcntl(fd, libc::F_SETFD, libc::FD_CLOEXEC) };
    }
}
