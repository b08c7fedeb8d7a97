//! SCR's C interface; see include/scr.h. Everything it does is [`gossip_checkpoint::session`]'s.

mod fortran;
mod mpi;
mod refusal;
mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{CStr, CString, OsStr, OsString, c_char, c_int, c_ulong, c_void};
use std::path::{Path, PathBuf};
use std::ptr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use gossip_checkpoint::agent::default_socket;
use gossip_checkpoint::choice::Wish;
use gossip_checkpoint::comm::Comm;
use gossip_checkpoint::dense::Dense;
use gossip_checkpoint::id::Name;
use gossip_checkpoint::identity::{Identity, resolved};
use gossip_checkpoint::session::{Belongs, Kind, Options, Session, Trouble};
use gossip_process::text::escaped;
use mpi::Mpi;
use settings::{Request, Settings};

const SUCCESS: c_int = 0;
const FAILURE: c_int = 1;
/// `SCR_MAX_FILENAME`.
const LONGEST: usize = 1024;
const FLAG_CHECKPOINT: c_int = 1 << 0;
const FLAG_OUTPUT: c_int = 1 << 1;
/// Seconds to wait for nodes that have what the job needs.
const PATIENCE_S: u64 = 600;

/// Memory that the program named.
struct Memory {
    at: *mut u8,
    length: usize,
}

// SAFETY: the pointer is only used in calls of the program, which promises that its memory stays; see SCR_Dense_protect.
unsafe impl Send for Memory {}

#[derive(Default)]
struct State {
    session: Option<Session<Mpi>>,
    settings: Settings,
    dense: Dense,
    memory: BTreeMap<c_int, Memory>,
}

static STATE: Mutex<Option<State>> = Mutex::new(None);

fn locked() -> MutexGuard<'static, Option<State>> {
    STATE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Prints a message for the user. It comes once, from the first rank, unless only this one knows it.
fn complain(is_first: bool, text: &str) {
    if is_first {
        eprintln!("scr: {}", escaped(text));
    }
}

impl State {
    fn setting(&self, key: &str) -> Option<String> {
        self.settings.get(key)
    }

    /// Which run the program belongs to.
    fn belongs(&self, comm: &Mpi, program: &Path, directory: &Path, is_named: bool) -> Result<Belongs, String> {
        // Only `job run` counts the starts.
        if let Some(run) = self.setting("GOSSIP_JOB_RUN").filter(|_| self.setting("GOSSIP_JOB_RESTARTED").is_some()) {
            let run = run.parse().map_err(|error| format!("GOSSIP_JOB_RUN: {error}"))?;
            return Ok(Belongs::To { run, may_differ: self.is_set("GOSSIP_CONTINUE") });
        }
        let wish = Wish::of_variables(|name| self.setting(name))?;
        let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
        let arguments: Vec<&OsStr> = arguments.iter().map(OsString::as_os_str).collect();
        // One rank is enough to read the whole program.
        let identity = (comm.rank() == 0).then(|| Identity::new(program, &arguments, comm.size(), directory, is_named));
        Ok(Belongs::Sought(Box::new(identity.unwrap_or_default()), wish))
    }

    /// The job's directory.
    fn directory(&self) -> Result<PathBuf, String> {
        let of_starter = std::env::var_os("GOSSIP_JOB_DIRECTORY").map(PathBuf::from);
        let path = of_starter.unwrap_or_else(|| self.setting("SCR_PREFIX").unwrap_or_else(|| ".".into()).into());
        resolved(&path).map_err(|error| format!("the job's directory {}: {error}", path.display()))
    }

    fn is_set(&self, key: &str) -> bool {
        self.setting(key).is_some_and(|value| value != "0")
    }

    fn nodes(&self, key: &str) -> Result<BTreeSet<Name>, String> {
        let names = self.setting(key).unwrap_or_default();
        names.split_whitespace().map(|name| name.parse().map_err(|error| format!("{key}: {error}"))).collect()
    }

    fn options(&self, comm: &Mpi) -> Result<Options, String> {
        self.settings.check()?;
        refusal::aborts(&self.settings)?;
        let path = std::env::current_exe().unwrap_or_default();
        let program = path.file_name().and_then(OsStr::to_str).unwrap_or("program").to_owned();
        let directory = self.directory()?;
        let name = self.setting("SCR_JOB_NAME");
        let belongs = self.belongs(comm, &path, &directory, name.is_some())?;
        let job = name.unwrap_or_else(|| program.clone());
        let job = job.parse().map_err(|error| format!("SCR_JOB_NAME: {error}"))?;
        let patience = self.setting("GOSSIP_WAIT").map_or(Ok(PATIENCE_S), |value| value.parse());
        Ok(Options {
            job,
            program,
            socket: self.setting("GOSSIP_CHECKPOINT_SOCKET").map_or_else(default_socket, PathBuf::from),
            // As SCR has it, a path begins at the program's folder, not at SCR_PREFIX.
            prefix: PathBuf::new(),
            belongs,
            directory: Some(directory),
            saves: self.setting("SCR_FLUSH").is_none_or(|value| value != "0"),
            ends_run: !self.is_set("GOSSIP_JOB_KEEP"),
            lost: self.nodes("GOSSIP_LOST_NODES")?,
            passed_over: self.nodes("GOSSIP_JOB_PASSED_OVER")?,
            waits: |waiting| complain(true, &waiting.to_string()),
            patience: Duration::from_secs(
                patience.map_err(|error| format!("GOSSIP_WAIT: seconds are needed: {error}"))?,
            ),
            is_restarted: self.is_set("GOSSIP_JOB_RESTARTED"),
            is_synchronous: self.setting("SCR_FLUSH_ASYNC").is_some_and(|value| value == "0"),
        })
    }
}

/// Runs `work` with the session, and turns what went wrong into a message and a status.
fn with<T>(work: impl FnOnce(&mut State, &mut Session<Mpi>) -> Result<T, Trouble>) -> Option<T> {
    let mut guard = locked();
    let state = guard.get_or_insert_default();
    let Some(mut session) = state.session.take() else {
        complain(true, "call SCR_Init first, and nothing after SCR_Finalize");
        return None;
    };
    let was_stopped = session.is_stopped();
    let result = work(state, &mut session);
    session.notes().iter().for_each(|note| complain(true, note));
    match (&result, session.is_stopped().then(Mpi::start).flatten()) {
        (Ok(_), _) => {}
        (Err(trouble), Some(comm)) if !was_stopped => refusal::refuse(&comm, &state.settings, trouble),
        (Err(trouble), _) => complain(session.rank() == 0, &trouble.to_string()),
    }
    state.session = Some(session);
    result.ok()
}

fn status<T>(result: Option<T>) -> c_int {
    if result.is_some() { SUCCESS } else { FAILURE }
}

/// A text of the program's.
///
/// # Safety
/// `text` must be null or a C string.
unsafe fn text(text: *const c_char) -> Option<String> {
    if text.is_null() {
        return None;
    }
    // SAFETY: not null, and the caller vouches that it ends.
    unsafe { CStr::from_ptr(text) }.to_str().ok().map(str::to_owned)
}

/// Gives the program a text; whether it fits.
///
/// # Safety
/// `to` must be null or have room for [`LONGEST`] bytes.
unsafe fn give(to: *mut c_char, text: &str) -> bool {
    if text.len() >= LONGEST {
        return false;
    }
    if !to.is_null() {
        // SAFETY: there is room for the text, which is shorter, and its end; the caller vouches for it.
        unsafe {
            ptr::copy_nonoverlapping(text.as_ptr().cast(), to, text.len());
            to.add(text.len()).write(0);
        }
    }
    true
}

/// Answers through a flag.
///
/// # Safety
/// `flag` must be null or point to an int.
unsafe fn answer(flag: *mut c_int, value: Option<bool>) -> c_int {
    if flag.is_null() {
        return FAILURE;
    }
    // SAFETY: not null, and the caller vouches for it.
    unsafe { flag.write(c_int::from(value == Some(true))) };
    status(value)
}

/// See scr.h.
#[unsafe(no_mangle)]
pub extern "C" fn SCR_Init() -> c_int {
    let mut guard = locked();
    let state = guard.get_or_insert_default();
    let Some(comm) = Mpi::start() else {
        complain(true, "call SCR_Init after MPI_Init and before MPI_Finalize");
        return FAILURE;
    };
    if state.session.is_some() {
        complain(comm.rank() == 0, "SCR_Init is called once");
        return FAILURE;
    }
    // The ranks' settings may differ, and all must take the same way.
    let options = state.options(&comm);
    let errors = comm.gather(options.as_ref().err().cloned().unwrap_or_default().into_bytes());
    let started = match (options, errors.iter().find(|error| !error.is_empty())) {
        (Ok(options), None) => Session::start(comm.clone(), options),
        (_, error) => Err(Trouble::Order(error.map(escaped).unwrap_or_default().into())),
    };
    match started {
        Ok(mut session) => {
            session.notes().iter().for_each(|note| complain(true, note));
            state.session = Some(session);
            SUCCESS
        }
        Err(trouble) => {
            refusal::refuse(&comm, &state.settings, &trouble);
            FAILURE
        }
    }
}

/// See scr.h.
#[unsafe(no_mangle)]
pub extern "C" fn SCR_Finalize() -> c_int {
    let session = locked().as_mut().and_then(|state| state.session.take());
    let Some(session) = session else {
        complain(true, "SCR_Finalize comes once, after SCR_Init");
        return FAILURE;
    };
    let is_first = session.rank() == 0;
    let (notes, saved) = session.finish();
    notes.iter().for_each(|note| complain(true, note));
    Mpi::end();
    status(saved.map_err(|trouble| complain(is_first, &trouble.to_string())).ok())
}

/// See scr.h.
#[unsafe(no_mangle)]
pub extern "C" fn SCR_Get_version() -> *const c_char {
    c"3.1.0 (gossip-mgr)".as_ptr()
}

/// The result of a text for `SCR_Config`.
enum Asked {
    /// It was to set something.
    Set,
    /// It asked for a value.
    Value(Option<String>),
}

fn config(text: &str) -> Asked {
    let mut guard = locked();
    let state = guard.get_or_insert_default();
    match Request::read(text) {
        Request::Get(key) => Asked::Value(state.setting(&key)),
        Request::Set(key, value) => {
            if state.session.is_some() {
                complain(true, "SCR_Config sets before SCR_Init only");
            } else {
                state.settings.set(key, value);
            }
            Asked::Set
        }
    }
}

/// See scr.h.
///
/// # Safety
/// `config` must be null or a C string.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn SCR_Config(config: *const c_char) -> *const c_char {
    // SAFETY: the caller vouches for it.
    let Some(config) = (unsafe { text(config) }) else { return ptr::null() };
    let Asked::Value(Some(value)) = self::config(&config) else { return ptr::null() };
    let Ok(value) = CString::new(value) else { return ptr::null() };
    unsafe extern "C" {
        fn strdup(text: *const c_char) -> *mut c_char;
    }
    // SAFETY: it is a C string. The program frees the copy with C's free.
    unsafe { strdup(value.as_ptr()) }
}

/// See scr.h.
///
/// # Safety
/// `name` must be a C string, `file` have room for `SCR_MAX_FILENAME` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn SCR_Route_file(name: *const c_char, file: *mut c_char) -> c_int {
    // SAFETY: the caller vouches for it.
    let name = unsafe { text(name) };
    // A program that does not look at the status must not open the file that its buffer has named before.
    // SAFETY: the caller vouches for the room.
    unsafe { give(file, "") };
    let Some(name) = name else { return FAILURE };
    let routed = with(|_, session| {
        let routed = session.route(&name);
        Ok(routed.map_err(|error| complain(true, &format!("rank {}: {name}: {error}", session.rank()))).ok())
    });
    let Some(Some(path)) = routed else { return FAILURE };
    let Some(path) = path.to_str() else { return FAILURE };
    // SAFETY: the caller vouches for the room.
    if !file.is_null() && unsafe { give(file, path) } { SUCCESS } else { FAILURE }
}

/// See scr.h.
///
/// # Safety
/// `flag` must be null or point to an int, `name` be null or have room for `SCR_MAX_FILENAME` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn SCR_Have_restart(flag: *mut c_int, name: *mut c_char) -> c_int {
    let offered = with(|_, session| {
        session.offer_again()?;
        Ok(session.have_restart().map(str::to_owned))
    });
    if let Some(Some(offered)) = &offered {
        // SAFETY: the caller vouches for the room.
        unsafe { give(name, offered) };
    }
    // SAFETY: the caller vouches for it.
    unsafe { answer(flag, offered.map(|offered| offered.is_some())) }
}

/// See scr.h.
///
/// # Safety
/// `name` must be null or have room for `SCR_MAX_FILENAME` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn SCR_Start_restart(name: *mut c_char) -> c_int {
    let Some(offered) = with(|_, session| session.start_restart()) else { return FAILURE };
    // SAFETY: the caller vouches for the room.
    unsafe { give(name, &offered) };
    SUCCESS
}

/// See scr.h.
#[unsafe(no_mangle)]
pub extern "C" fn SCR_Complete_restart(valid: c_int) -> c_int {
    status(with(|_, session| session.complete_restart(valid != 0)))
}

/// See scr.h.
///
/// # Safety
/// `flag` must be null or point to an int.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn SCR_Need_checkpoint(flag: *mut c_int) -> c_int {
    // SAFETY: the caller vouches for it.
    unsafe { answer(flag, with(|_, session| Ok(session.need_checkpoint()))) }
}

/// See scr.h.
///
/// # Safety
/// `flag` must be null or point to an int.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn SCR_Should_exit(flag: *mut c_int) -> c_int {
    // SAFETY: the caller vouches for it.
    unsafe { answer(flag, with(|_, session| Ok(session.should_exit()))) }
}

/// See scr.h.
///
/// # Safety
/// `name` must be null or a C string.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn SCR_Start_output(name: *const c_char, flags: c_int) -> c_int {
    // SAFETY: the caller vouches for it.
    let name = unsafe { text(name) }.filter(|name| !name.is_empty() && name.len() < LONGEST);
    let kind = match (flags & FLAG_CHECKPOINT != 0, flags & FLAG_OUTPUT != 0) {
        (_, false) => Kind::Checkpoint,
        (false, true) => Kind::Output,
        (true, true) => Kind::Both,
    };
    status(with(|_, session| session.start_output(name.as_deref(), kind)))
}

/// See scr.h.
///
/// # Safety
/// `name` must be null or a C string.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn SCR_Current(name: *const c_char) -> c_int {
    // SAFETY: the caller vouches for it.
    let Some(name) = (unsafe { text(name) }) else { return FAILURE };
    status(with(|_, session| session.go_back_to(&name)))
}

/// See scr.h.
///
/// # Safety
/// `name` must be null or a C string.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn SCR_Drop(name: *const c_char) -> c_int {
    // SAFETY: the caller vouches for it.
    let Some(name) = (unsafe { text(name) }) else { return FAILURE };
    status(with(|_, session| session.withdraw(&name)))
}

/// See scr.h.
///
/// # Safety
/// `name` must be null or a C string.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn SCR_Delete(name: *const c_char) -> c_int {
    // SAFETY: the caller vouches for it.
    let Some(name) = (unsafe { text(name) }) else { return FAILURE };
    status(with(|_, session| session.delete(&name)))
}

/// See scr.h.
#[unsafe(no_mangle)]
pub extern "C" fn SCR_Complete_output(valid: c_int) -> c_int {
    status(with(|_, session| session.complete_output(valid != 0)))
}

/// See scr.h.
#[unsafe(no_mangle)]
pub extern "C" fn SCR_Start_checkpoint() -> c_int {
    status(with(|_, session| session.start_output(None, Kind::Checkpoint)))
}

/// See scr.h.
#[unsafe(no_mangle)]
pub extern "C" fn SCR_Complete_checkpoint(valid: c_int) -> c_int {
    SCR_Complete_output(valid)
}

/// See scr.h.
///
/// # Safety
/// `memory` must stay as long as the program calls `SCR_Dense_*`, and be touched by nobody during these calls.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn SCR_Dense_protect(id: c_int, memory: *mut c_void, bytes: c_ulong) -> c_int {
    if memory.is_null() {
        return FAILURE;
    }
    let memory = Memory { at: memory.cast(), length: bytes as usize };
    locked().get_or_insert_default().memory.insert(id, memory);
    SUCCESS
}

/// See scr.h.
#[unsafe(no_mangle)]
pub extern "C" fn SCR_Dense_checkpoint() -> c_int {
    status(with(|state, session| {
        let region = |(&id, memory): (&c_int, &Memory)| {
            // SAFETY: SCR_Dense_protect's caller vouches for the memory.
            (id, unsafe { std::slice::from_raw_parts(memory.at.cast_const(), memory.length) })
        };
        let regions: Vec<(c_int, &[u8])> = state.memory.iter().map(region).collect();
        state.dense.checkpoint(session, &regions)
    }))
}

/// See scr.h.
#[unsafe(no_mangle)]
pub extern "C" fn SCR_Dense_restart() -> c_int {
    let filled = with(|state, session| {
        let region = |(&id, memory): (&c_int, &Memory)| {
            // SAFETY: SCR_Dense_protect's caller vouches for the memory, and that regions do not overlap.
            (id, unsafe { std::slice::from_raw_parts_mut(memory.at, memory.length) })
        };
        let mut regions: Vec<(c_int, &mut [u8])> = state.memory.iter().map(region).collect();
        state.dense.restart(session, &mut regions)
    });
    if filled == Some(true) { SUCCESS } else { FAILURE }
}
