//! The C interface. include/gossip_pool.h documents each function, and states the conditions that the callers keep:
//! a pointer is null or came from this library and is not freed, and a buffer has the size that is given with it.

use std::cell::RefCell;
use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::ptr::{null, null_mut};

use gossip_pool_core::{Balance, Bytes, Operation, Settings, TaskId};

use crate::tasks::{Call, Tasks};
use crate::{Error, Pool};

/// The two objects are in cells, so that a task which calls the library gets an error and corrupts nothing.
type CPool = RefCell<Pool>;
type CPhase = RefCell<Tasks<'static>>;
type Body = unsafe extern "C" fn(*mut Call, *const c_void, usize, *mut c_void);
type Allgather = unsafe extern "C" fn(*const c_void, *mut c_void, usize, *mut c_void) -> c_int;

const ERROR: c_int = -1;
const FAILED: c_int = -2;
const BALANCES: [Balance; 4] = [Balance::Retain, Balance::Steal, Balance::Persist, Balance::Fixed];

thread_local! {
    static LAST_ERROR: RefCell<CString> = RefCell::default();
    /// The value of the last `gossip_pool_get`. A vector's memory is aligned as by malloc, and a frame's is not.
    static LAST_VALUE: RefCell<Vec<u8>> = RefCell::default();
}

unsafe extern "C" {
    fn fflush(stream: *mut c_void) -> c_int;
}

/// Keeps the message of an error for `gossip_pool_error`.
fn noted<T>(result: Result<T, Error>) -> Result<T, c_int> {
    result.map_err(|error| {
        LAST_ERROR.set(CString::new(error.to_string().replace('\0', " ")).unwrap_or_default());
        if matches!(error, Error::Failed(_)) { FAILED } else { ERROR }
    })
}

fn status(result: Result<(), Error>) -> c_int {
    noted(result).err().unwrap_or(0)
}

fn number(result: Result<usize, Error>) -> i64 {
    noted(result).map_or(ERROR.into(), |number| number as i64)
}

fn missing(what: &str) -> Error {
    Error::Usage(format!("{what} is a null pointer"))
}

fn with_pool<R>(pool: Option<&CPool>, act: impl FnOnce(&Pool) -> Result<R, Error>) -> Result<R, Error> {
    act(&pool.ok_or_else(|| missing("the pool"))?.borrow())
}

fn with<R>(phase: Option<&CPhase>, act: impl FnOnce(&mut Tasks<'static>) -> Result<R, Error>) -> Result<R, Error> {
    let tasks = phase.ok_or_else(|| missing("the phase"))?.try_borrow_mut();
    act(&mut *tasks.map_err(|_| Error::Usage("a task cannot use its own phase".into()))?)
}

/// # Safety
/// `start` is null, or points to `count` elements that stay unchanged during the call.
unsafe fn slice<'a, T>(start: *const T, count: usize) -> Option<&'a [T]> {
    // SAFETY: the pointer is not null here, and the caller vouches for the rest.
    if count == 0 { Some(&[]) } else { (!start.is_null()).then(|| unsafe { std::slice::from_raw_parts(start, count) }) }
}

/// # Safety
/// `start` is null, or points to a string that ends with a zero.
unsafe fn text(start: *const c_char) -> Option<String> {
    // SAFETY: the pointer is not null here, and the caller vouches for the rest.
    (!start.is_null()).then(|| unsafe { CStr::from_ptr(start) }.to_string_lossy().into_owned())
}

fn hand_out(bytes: &[u8], size: Option<&mut usize>) -> *const c_void {
    size.into_iter().for_each(|size| *size = bytes.len());
    bytes.as_ptr().cast()
}

fn boxed(pool: Result<Pool, Error>) -> *mut CPool {
    noted(pool).map_or(null_mut(), |pool| Box::into_raw(Box::new(RefCell::new(pool))))
}

/// # Safety
/// `object` is null, or came from `Box::into_raw` and is not used afterwards.
unsafe fn free<T>(object: *mut RefCell<T>) -> c_int {
    // SAFETY: the caller vouches for the pointer.
    let Some(cell) = (unsafe { object.as_ref() }) else { return 0 };
    if cell.try_borrow_mut().is_err() {
        return status(Err(Error::Usage("a task or an action cannot close its pool or free its phase".into())));
    }
    // SAFETY: no call is using the object, since its cell is free.
    drop(unsafe { Box::from_raw(object) });
    0
}

#[unsafe(no_mangle)]
extern "C" fn gossip_pool_error() -> *const c_char {
    LAST_ERROR.with_borrow(|error| error.as_ptr())
}

#[unsafe(no_mangle)]
extern "C" fn gossip_pool_open() -> *mut CPool {
    boxed(Pool::open())
}

#[unsafe(no_mangle)]
unsafe extern "C" fn gossip_pool_open_with(
    rank: c_int,
    size: c_int,
    allgather: Option<Allgather>,
    context: *mut c_void,
) -> *mut CPool {
    let Some(allgather) = allgather else { return boxed(Err(missing("allgather"))) };
    if !(0..size).contains(&rank) {
        return boxed(Err(Error::Usage(format!("a pool of {size} workers has no rank {rank}"))));
    }
    boxed(Pool::open_with(rank as u32, size as u32, |own, all| {
        // SAFETY: `all` has room for `size` parts of the length of `own`, which is all that the function may write.
        let status = unsafe { allgather(own.as_ptr().cast(), all.as_mut_ptr().cast(), own.len(), context) };
        if status == 0 { Ok(()) } else { Err(format!("allgather has failed with {status}")) }
    }))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn gossip_pool_close(pool: *mut CPool) -> c_int {
    // SAFETY: the pointer came from `boxed`, and the header forbids its use after this call.
    unsafe { free(pool) }
}

#[unsafe(no_mangle)]
extern "C" fn gossip_pool_rank(pool: Option<&CPool>) -> c_int {
    number(with_pool(pool, |pool| Ok(pool.rank() as usize))) as c_int
}

#[unsafe(no_mangle)]
extern "C" fn gossip_pool_size(pool: Option<&CPool>) -> c_int {
    number(with_pool(pool, |pool| Ok(pool.size() as usize))) as c_int
}

#[unsafe(no_mangle)]
extern "C" fn gossip_pool_lost(pool: Option<&CPool>) -> c_int {
    number(with_pool(pool, |pool| Ok(pool.lost() as usize))) as c_int
}

#[unsafe(no_mangle)]
extern "C" fn gossip_pool_run(pool: Option<&CPool>, phase: Option<&CPhase>) -> c_int {
    status(with_pool(pool, |pool| with(phase, |tasks| pool.run_tasks(tasks))))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn gossip_pool_once(
    pool: Option<&CPool>,
    action: Option<unsafe extern "C" fn(*mut c_void)>,
    context: *mut c_void,
) -> c_int {
    let Some(action) = action else { return status(Err(missing("the action"))) };
    // SAFETY: the action is the caller's function with the caller's context. fflush takes null for all streams. Output
    // that stayed in a buffer would be lost with this worker, although the action counts as done.
    let act = || unsafe {
        action(context);
        fflush(null_mut());
    };
    status(with_pool(pool, |pool| pool.once(act)))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn gossip_pool_set(
    pool: Option<&CPool>,
    key: *const c_char,
    value: *const u8,
    size: usize,
    count: u64,
) -> c_int {
    // SAFETY: the header asks for a string, and for a buffer of this size.
    let Some((key, value)) = (unsafe { text(key).zip(slice(value, size)) }) else {
        return status(Err(missing("the key or its value")));
    };
    status(with_pool(pool, |pool| pool.ask(&key, count, Operation::Set(Bytes::copy_from_slice(value))).map(drop)))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn gossip_pool_get(
    pool: Option<&CPool>,
    key: *const c_char,
    count: u64,
    size: Option<&mut usize>,
) -> *const c_void {
    // SAFETY: the header asks for a string.
    let key = unsafe { text(key) }.ok_or_else(|| missing("the key"));
    let value = key.and_then(|key| with_pool(pool, |pool| pool.ask(&key, count, Operation::Get)));
    noted(value).map_or(null(), |value| {
        LAST_VALUE.set(value.to_vec());
        LAST_VALUE.with_borrow(|value| hand_out(value, size))
    })
}

#[unsafe(no_mangle)]
extern "C" fn gossip_phase_new() -> Box<CPhase> {
    Box::default()
}

#[unsafe(no_mangle)]
unsafe extern "C" fn gossip_phase_free(phase: *mut CPhase) -> c_int {
    // SAFETY: the pointer came from a box, and the header forbids its use after this call.
    unsafe { free(phase) }
}

#[unsafe(no_mangle)]
extern "C" fn gossip_phase_configure(phase: Option<&CPhase>, balance: c_int, copies: c_int) -> c_int {
    status(with(phase, |tasks| match BALANCES.get(balance as usize) {
        Some(&balance) => tasks.configure(Settings { balance, copies: copies.max(0) as u32 }),
        None => Err(tasks.spoil(format!("{balance} is no kind of balancing"))),
    }))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn gossip_phase_function(
    phase: Option<&CPhase>,
    name: *const c_char,
    body: Option<Body>,
    context: *mut c_void,
) -> i64 {
    // SAFETY: the header asks for a string.
    let (Some(name), Some(body)) = (unsafe { text(name) }, body) else {
        return number(Err(missing("the function or its name")));
    };
    let run = move |call: &mut Call| {
        let argument = call.argument;
        // SAFETY: the body is the caller's function with the caller's context. The call and the argument outlive it.
        unsafe { body(call, argument.as_ptr().cast(), argument.len(), context) }
    };
    number(with(phase, |tasks| Ok(tasks.function(&name, Box::new(run)))))
}

#[unsafe(no_mangle)]
extern "C" fn gossip_phase_array(phase: Option<&CPhase>, length: usize) -> i64 {
    number(with(phase, |tasks| tasks.array(length)))
}

/// The number of a task, or a number that no phase has.
fn task_id(task: i64) -> TaskId {
    task.try_into().unwrap_or(TaskId::MAX)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn gossip_phase_spawn(
    phase: Option<&CPhase>,
    function: i64,
    argument: *const u8,
    size: usize,
    inputs: *const i64,
    count: usize,
) -> i64 {
    // SAFETY: the header asks for buffers of these sizes.
    let buffers = unsafe { slice(argument, size).zip(slice(inputs, count)) };
    number(with(phase, |tasks| {
        let (argument, inputs) =
            buffers.ok_or_else(|| tasks.spoil("a task's argument or inputs are a null pointer".into()))?;
        let inputs: Vec<TaskId> = inputs.iter().copied().map(task_id).collect();
        tasks.spawn(function as usize, argument, &inputs).map(|task| task as usize)
    }))
}

#[unsafe(no_mangle)]
extern "C" fn gossip_phase_value(phase: Option<&CPhase>, task: i64, size: Option<&mut usize>) -> *const c_void {
    noted(with(phase, |tasks| Ok(hand_out(tasks.value(task_id(task))?, size)))).unwrap_or(null())
}

#[unsafe(no_mangle)]
extern "C" fn gossip_phase_sums(phase: Option<&CPhase>, array: i64) -> *const f64 {
    noted(with(phase, |tasks| Ok(tasks.sums(array as usize)?.as_ptr()))).unwrap_or(null())
}

#[unsafe(no_mangle)]
extern "C" fn gossip_call_inputs(call: &Call) -> usize {
    call.inputs.len()
}

#[unsafe(no_mangle)]
extern "C" fn gossip_call_input(call: &mut Call, index: usize, size: Option<&mut usize>) -> *const c_void {
    let inputs = call.inputs;
    inputs.get(index).map_or_else(
        || {
            call.fail(format!("the task asks for input {index}, and has {} inputs", inputs.len()));
            null()
        },
        |input| hand_out(input, size),
    )
}

#[unsafe(no_mangle)]
unsafe extern "C" fn gossip_call_return(call: &mut Call, value: *const u8, size: usize) {
    // SAFETY: the header asks for a buffer of this size.
    match unsafe { slice(value, size) } {
        Some(value) => call.set_value(Bytes::copy_from_slice(value)),
        None => call.fail("the task's value is a null pointer".into()),
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn gossip_call_add(call: &mut Call, array: i64, first: usize, terms: *const f64, count: usize) {
    // SAFETY: the header asks for so many terms.
    match unsafe { slice(terms, count) } {
        Some(terms) => call.add(array as usize, first, terms),
        None => call.fail("the task's terms are a null pointer".into()),
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn gossip_call_fail(call: &mut Call, reason: *const c_char) {
    // SAFETY: the header asks for a string.
    call.fail(unsafe { text(reason) }.unwrap_or_else(|| "the task gives no reason".into()));
}
