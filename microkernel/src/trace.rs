//! With `tacet.trace` on the command line, the log has one line for each refused system call, with
//! object, argument and reason. Off by default, since programs also make calls only to see whether
//! they are refused.

use core::fmt;
use core::sync::atomic::AtomicBool;

use abi::Error;

use crate::arch::Registers;
use crate::object::{Capability, Object, Thread};

pub static ENABLED: AtomicBool = AtomicBool::new(false);

/// Logs a refusal. `regs` must still hold the call's arguments.
#[cold]
pub fn refused(thread: &Thread, regs: &Registers, error: Error, argument: u64) {
    let words = [regs.rdx.get(), regs.r10.get(), regs.r8.get(), regs.r9.get(), thread.message_word(4)];
    let object = named(thread, regs.rdi.get());
    let (tag, reply) = (regs.rsi.get(), regs.rbx.get());
    let tell = |call: fmt::Arguments| log::info!("refused: {error:?}: thread {}: {call}", thread.header().name());
    match regs.rax.get() {
        abi::SYS_CALL => {
            let called = abi::Method(tag & 0xffff_ffff);
            match words.get(argument as usize) {
                Some(word) => tell(format_args!("{called} on {object}: argument {argument} is {word:#x}")),
                None => tell(format_args!("{called} on {object}: {words:x?}")),
            }
        }
        abi::SYS_REPLY_RECV => tell(format_args!("REPLY_RECV on {object}, Reply in slot {reply}")),
        abi::SYS_SEND => tell(format_args!("SEND on {object}, tag {tag:#x}")),
        abi::SYS_RECV => tell(format_args!("RECV on {object}, Reply in slot {reply}")),
        abi::SYS_VCPU_RESUME => tell(format_args!("VCPU_RESUME, operation {:#x}", regs.rdi.get())),
        number => tell(format_args!("there is no system call {number:#x}")),
    }
}

/// Describes the capability in a slot of a thread's CSpace.
fn named(thread: &Thread, slot: u64) -> impl fmt::Display {
    fmt::from_fn(move |f| match thread.cspace().and_then(|space| space.hold().take_any(slot, 0)) {
        Ok(Capability { object, rights, .. }) => {
            write!(f, "{:?} {} in slot {slot}, rights {rights:#x}", object.kind(), object.name())
        }
        Err(_) => write!(f, "slot {slot:#x}, which names nothing"),
    })
}
