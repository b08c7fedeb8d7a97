//! The C interface; see include/gossip.h.

use std::cell::RefCell;
use std::ffi::{CStr, CString, c_char, c_double, c_int};
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::{Error, Kind, News, Program, Target};

/// `GOSSIP_NAME`.
const NAME: usize = 256;
const FAILURE: c_int = -1;

/// `struct gossip_news`.
#[repr(C)]
pub struct CNews {
    cores_due: c_int,
    failed_nodes: c_int,
    advice: c_int,
    node: [c_char; NAME],
}

static PROGRAM: Mutex<Option<Program>> = Mutex::new(None);

thread_local! {
    /// The message of this thread's last failure.
    static MESSAGE: RefCell<CString> = RefCell::default();
    /// The last answer of `gossip_missed` to this thread.
    static MISSED: RefCell<CString> = RefCell::default();
}

fn locked() -> MutexGuard<'static, Option<Program>> {
    PROGRAM.lock().unwrap_or_else(PoisonError::into_inner)
}

fn fail(text: &str) -> c_int {
    MESSAGE.with_borrow_mut(|message| *message = CString::new(text.replace('\0', "")).unwrap_or_default());
    FAILURE
}

/// Does `work` with the program that is open.
fn with(work: impl FnOnce(&mut Program) -> Result<c_int, Error>) -> c_int {
    match locked().as_mut().map(work) {
        Some(Ok(value)) => value,
        Some(Err(error)) => fail(&error.to_string()),
        None => fail("call gossip_open first"),
    }
}

/// A text that does not fit is cut off, and the zero at the end is always there.
fn copy(text: &str) -> [c_char; NAME] {
    let mut field = [0; NAME];
    field.iter_mut().zip(text.bytes().take(NAME - 1)).for_each(|(to, byte)| *to = byte as c_char);
    field
}

impl From<&News> for CNews {
    fn from(news: &News) -> Self {
        let advice = match news.advice.as_ref().map(|advice| advice.kind) {
            None => 0,
            Some(Kind::Leave) => 1,
            Some(Kind::GiveWork) => 2,
            Some(Kind::TakeWork) => 3,
            Some(Kind::CoresElsewhere) => 4,
        };
        let node = news.advice.as_ref().and_then(|advice| advice.node.as_deref()).unwrap_or_default();
        Self {
            cores_due: news.cores_due as c_int,
            failed_nodes: news.failed_nodes.len() as c_int,
            advice,
            node: copy(node),
        }
    }
}

/// See gossip.h.
///
/// # Safety
/// `program` must be null or a C string.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn gossip_open(program: *const c_char) -> c_int {
    if program.is_null() {
        return fail("a program needs a name");
    }
    // SAFETY: not null, and the caller vouches that it ends.
    let name = unsafe { CStr::from_ptr(program) }.to_string_lossy();
    let mut open = locked();
    // The old one is closed first: it would keep its cores until then.
    *open = None;
    // It stays open without an answer: a later call finds the manager.
    match open.insert(Program::unheard(crate::socket(), &name)).tell() {
        Ok(()) => 0,
        Err(error) => fail(&error.to_string()),
    }
}

/// See gossip.h.
///
/// # Safety
/// `news` must be null or point to a `struct gossip_news`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn gossip_report(load: c_double, progress: c_double, news: *mut CNews) -> c_int {
    with(|program| {
        let heard = CNews::from(program.report(load, progress)?);
        if !news.is_null() {
            // SAFETY: not null, and the caller vouches for it.
            unsafe { news.write(heard) };
        }
        Ok(0)
    })
}

/// See gossip.h.
///
/// # Safety
/// `cores` must have room for `wanted` numbers, or be null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn gossip_cores(wanted: c_int, cores: *mut c_int) -> c_int {
    let Ok(wanted) = usize::try_from(wanted) else { return fail("the number of cores is 0 or more") };
    with(|program| {
        let granted = program.cores(wanted)?;
        if !cores.is_null() {
            for (at, &core) in granted.iter().take(wanted).enumerate() {
                // SAFETY: there are `wanted` places, and this is one of them.
                unsafe { cores.add(at).write(core.into()) };
            }
        }
        Ok(granted.len() as c_int)
    })
}

/// See gossip.h.
///
/// # Safety
/// `name` must have room for `GOSSIP_NAME` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn gossip_failed_node(index: c_int, name: *mut c_char) -> c_int {
    with(|program| {
        let failed = usize::try_from(index).ok().and_then(|index| program.news().failed_nodes.get(index));
        let Some(failed) = failed.filter(|_| !name.is_null()) else { return Ok(fail("there is no such failed node")) };
        // SAFETY: not null, and the caller vouches for the room.
        unsafe { name.cast::<[c_char; NAME]>().write(copy(failed)) };
        Ok(0)
    })
}

/// A target of 0 is none.
fn aim(number: c_double, target: fn(f64) -> Target) -> c_int {
    let target = (number != 0.0).then(|| target(number));
    with(|program| Ok(program.aim(target).map_or_else(|error| fail(&error.to_string()), |()| 0)))
}

/// See gossip.h.
#[unsafe(no_mangle)]
pub extern "C" fn gossip_target_rate(steps_per_second: c_double) -> c_int {
    aim(steps_per_second, Target::Rate)
}

/// See gossip.h.
#[unsafe(no_mangle)]
pub extern "C" fn gossip_target_deadline(unix_seconds: c_double) -> c_int {
    aim(unix_seconds, Target::Deadline)
}

/// See gossip.h.
#[unsafe(no_mangle)]
pub extern "C" fn gossip_missed() -> *const c_char {
    let missed = locked().as_ref().and_then(|program| CString::new(program.news().missed.clone()?).ok());
    missed.map_or(std::ptr::null(), |missed| {
        MISSED.with_borrow_mut(|kept| {
            *kept = missed;
            kept.as_ptr()
        })
    })
}

/// See gossip.h.
#[unsafe(no_mangle)]
pub extern "C" fn gossip_close() {
    *locked() = None;
}

/// See gossip.h.
#[unsafe(no_mangle)]
pub extern "C" fn gossip_error() -> *const c_char {
    MESSAGE.with_borrow(|message| message.as_ptr())
}
