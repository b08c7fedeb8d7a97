//! Interrupts at user level: a timer, active messages, and blocks that answer system calls. The manual is docs/upcalls.md.
//!
//! 1. An interrupt carries nothing. The deadline and the messages lie in memory, and each upcall looks at both.
//! 2. The GS base is the mask. An interrupt that finds it 0 stores the interrupted address there, and goes to the entry.
//!    Any other interrupt is dropped, so the code that clears the base looks once more.
//! 3. Without a compute core SIGURG makes the same two changes.
//! 4. A handler may switch to another stack, and another thread may resume that stack. So all state is up to date before
//!    a handler is called, and is looked up again afterwards.

mod driver;
mod error;
mod inbox;
mod interceptor;
mod processor;
mod queue;
mod receiver;
mod signal;
mod timer;
mod uninherited;

pub use error::{Error, Result};
pub use inbox::Sender;
pub use interceptor::{Answer, Call, set_block, set_block_within};
pub use queue::Message;
pub use receiver::{
    Handlers, cancel_timer, interrupted_address, mask, open_inbox, poll, revoke, set_timer, start, stop, unmask, wait,
};
