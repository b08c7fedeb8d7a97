//! The C interface of upcalls. Handlers call these functions, so a failure allocates no memory.

use decouple_upcalls::{self as upcalls, Answer, Handlers, Message, Sender};
use libc::{c_char, c_int};
use std::cell::Cell;
use std::ffi::CStr;
use std::os::fd::{BorrowedFd, IntoRawFd};
use std::time::Duration;

thread_local! {
    /// The message of this thread's last failure, if that was one of this file.
    pub static MESSAGE: Cell<Option<*const c_char>> = const { Cell::new(None) };
}

#[cold]
#[inline(never)]
fn fail(errno: c_int, text: &'static CStr) -> c_int {
    MESSAGE.set(Some(text.as_ptr()));
    -errno
}

#[inline(always)]
fn status(result: upcalls::Result<()>) -> c_int {
    result.map_or_else(|error| fail(error.errno as c_int, error.text), |()| 0)
}

/// # Safety
/// As for [`upcalls::start`].
#[unsafe(no_mangle)]
pub unsafe extern "C" fn decouple_upcalls_start(handlers: Option<&Handlers>) -> c_int {
    // SAFETY: by the caller's promise.
    handlers
        .map_or_else(|| fail(libc::EINVAL, c"the handlers are NULL"), |given| status(unsafe { upcalls::start(*given) }))
}

#[unsafe(no_mangle)]
pub extern "C" fn decouple_upcalls_stop() -> c_int {
    status(upcalls::stop())
}

#[unsafe(no_mangle)]
pub extern "C" fn decouple_mask() -> c_int {
    upcalls::mask().into()
}

#[unsafe(no_mangle)]
pub extern "C" fn decouple_unmask() {
    upcalls::unmask();
}

#[unsafe(no_mangle)]
pub extern "C" fn decouple_poll() -> c_int {
    upcalls::poll().map_or_else(|error| status(Err(error)), |count| count as c_int)
}

#[unsafe(no_mangle)]
pub extern "C" fn decouple_wait(nanoseconds: u64) -> c_int {
    upcalls::wait(Duration::from_nanos(nanoseconds)).map_or_else(|error| status(Err(error)), |count| count as c_int)
}

#[unsafe(no_mangle)]
pub extern "C" fn decouple_interrupted_address() -> usize {
    upcalls::interrupted_address()
}

#[unsafe(no_mangle)]
pub extern "C" fn decouple_tick_after(nanoseconds: u64) -> c_int {
    status(upcalls::set_timer(Duration::from_nanos(nanoseconds), None))
}

#[unsafe(no_mangle)]
pub extern "C" fn decouple_tick_every(nanoseconds: u64) -> c_int {
    let period = Duration::from_nanos(nanoseconds);
    status(upcalls::set_timer(period, Some(period)))
}

#[unsafe(no_mangle)]
pub extern "C" fn decouple_tick_never() -> c_int {
    status(upcalls::cancel_timer())
}

#[unsafe(no_mangle)]
pub extern "C" fn decouple_inbox() -> c_int {
    upcalls::open_inbox().map_or_else(|error| status(Err(error)), IntoRawFd::into_raw_fd)
}

#[unsafe(no_mangle)]
pub extern "C" fn decouple_revoke() -> c_int {
    status(upcalls::revoke())
}

/// # Safety
/// `sender` can be written.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn decouple_bind(right: c_int, sender: *mut Box<Sender>) -> c_int {
    if right < 0 {
        return fail(libc::EBADF, c"the descriptor is negative");
    }
    // SAFETY: a descriptor that is not open only makes the call fail.
    unsafe { status(Sender::bind(BorrowedFd::borrow_raw(right)).map(|bound| sender.write(Box::new(bound)))) }
}

#[unsafe(no_mangle)]
pub extern "C" fn decouple_send(sender: Option<&Sender>, message: &Message) -> c_int {
    sender.map_or_else(|| fail(libc::EBADF, c"the sender is NULL: bind a right first"), |to| status(to.send(message)))
}

#[unsafe(no_mangle)]
pub extern "C" fn decouple_unbind(sender: Option<Box<Sender>>) {
    drop(sender);
}

/// # Safety
/// `numbers` has `length` elements; and as for [`upcalls::set_block`].
#[unsafe(no_mangle)]
pub unsafe extern "C" fn decouple_block(numbers: *const c_int, length: usize, answer: Option<Answer>) -> c_int {
    // SAFETY: by the caller's promise.
    unsafe { decouple_block_within(0, usize::MAX, numbers, length, answer) }
}

/// # Safety
/// As for [`decouple_block`].
#[unsafe(no_mangle)]
pub unsafe extern "C" fn decouple_block_within(
    begin: usize,
    end: usize,
    numbers: *const c_int,
    length: usize,
    answer: Option<Answer>,
) -> c_int {
    // SAFETY: by the caller's promise.
    unsafe {
        match (0..length).map(|index| u8::try_from(*numbers.add(index))).collect::<Result<Vec<_>, _>>() {
            Ok(numbers) => status(upcalls::set_block_within(begin..end, &numbers, answer)),
            Err(_) => fail(libc::EINVAL, c"a block can have only the system calls 0 to 255"),
        }
    }
}
