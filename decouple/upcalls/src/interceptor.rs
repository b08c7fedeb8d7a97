//! Interceptors: functions that answer system calls of the process's decoupled threads, on their cores. The released
//! interface calls an interceptor a "block".

use std::mem::offset_of;
use std::ops::Range;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicPtr, AtomicUsize, Ordering::SeqCst};
use std::sync::{Mutex, Once, PoisonError};

use nix::errno::Errno;

use crate::error::{Error, Result, because};
use crate::{driver, processor};

#[repr(C)]
pub struct Call {
    pub number: i64,
    pub arguments: [i64; 6],
}

/// Returns 1 after it has stored the result or a negative errno, and 0 to hand the call to Linux.
pub type Answer = unsafe extern "C" fn(&Call, &mut i64) -> i32;

const NO_MODULE: Error =
    Error { errno: Errno::ENOSYS, text: c"blocks need this release's module: Linux answers all calls" };

/// For each system call its interceptor, and the code whose calls that interceptor gets.
#[repr(C)]
struct Answers {
    functions: [AtomicPtr<()>; 256],
    begins: [AtomicUsize; 256],
    lengths: [AtomicUsize; 256],
}

static ANSWERS: Answers = Answers {
    functions: [const { AtomicPtr::new(null_mut()) }; 256],
    begins: [const { AtomicUsize::new(0) }; 256],
    lengths: [const { AtomicUsize::new(0) }; 256],
};

std::arch::global_asm!(include_str!("interceptor.s"), answers = sym ANSWERS, begins = const offset_of!(Answers, begins), lengths = const offset_of!(Answers, lengths));

unsafe extern "C" {
    fn decouple_block_entry();
}

/// Tells the module of all calls that have an answer, and of `more`.
fn register(more: &[u8]) -> Result<()> {
    let mut numbers = [0; 4];
    let known = (0..=u8::MAX).filter(|&number| !ANSWERS.functions[usize::from(number)].load(SeqCst).is_null());
    known.chain(more.iter().copied()).for_each(|number| numbers[usize::from(number / 64)] |= 1 << (number % 64));
    let is_kept = driver::keep_block(decouple_block_entry as *const () as u64, numbers);
    let refusal = because(c"the driver refuses the block: decouple.h lists the calls that it cannot have");
    is_kept.map_err(refusal)?.then_some(()).ok_or(NO_MODULE)
}

/// After an error Linux answers the child's calls, which each interceptor must allow.
extern "C" fn register_child() {
    let _ = register(&[]);
}

/// Gives these system calls to `answer`, in the place of their earlier interceptor. `None` gives them back to Linux.
///
/// # Safety
/// The function runs inside the C library, so the rules of signal handlers hold for it. It must do what the calls promise.
pub unsafe fn set_block(numbers: &[u8], answer: Option<Answer>) -> Result<()> {
    // SAFETY: by the caller's promise.
    unsafe { set_block_within(0..usize::MAX, numbers, answer) }
}

/// [`set_block`] for the calls of the code at these addresses. Linux answers the others.
///
/// # Safety
/// As for [`set_block`].
pub unsafe fn set_block_within(code: Range<usize>, numbers: &[u8], answer: Option<Answer>) -> Result<()> {
    static CHANGE: Mutex<()> = Mutex::new(());
    static FORKS: Once = Once::new();
    let _alone = CHANGE.lock().unwrap_or_else(PoisonError::into_inner);
    processor::prepare()?;
    register(numbers)?;
    // SAFETY: the handler makes only system calls.
    FORKS.call_once(|| _ = unsafe { libc::pthread_atfork(None, None, Some(register_child)) });
    for number in numbers.iter().copied().map(usize::from) {
        ANSWERS.begins[number].store(code.start, SeqCst);
        ANSWERS.lengths[number].store(code.len(), SeqCst);
        ANSWERS.functions[number].store(answer.map_or(null_mut(), |function| function as *mut ()), SeqCst);
    }
    Ok(())
}
