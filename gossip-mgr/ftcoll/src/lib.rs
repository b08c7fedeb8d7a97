//! `libftcoll`: MPI programs whose collectives go on when ranks die. See include/ftcoll.h and docs/manager/collectives.md.

pub mod area;
pub mod board;
pub mod engine;
mod exports;
mod far;
pub mod liveness;
mod majority;
mod mpi;
pub mod wire;

use std::ffi::{c_int, c_void};
use std::path::{Path, PathBuf};
use std::ptr::NonNull;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use area::Area;
use board::{Board, MEMORY};
use engine::{Engine, Patience, Value};
use gossip_core::collective::Rank;
use mpi::{Call, Mpi};
use wire::Failed;

/// For so many milliseconds another machine's kernel must not answer, until its ranks count as dead.
const TIMEOUT: &str = "FTCOLL_TIMEOUT_MS";
const TIMEOUT_MS: u64 = 30_000;
/// `tree` or `gossip`.
const BROADCAST: &str = "FTCOLL_BCAST";
/// `memory` or `messages`: how ranks that share a machine talk.
const OVER: &str = "FTCOLL_OVER";
/// Memory that ranks on several machines see: `auto`, `off`, or a file's path.
const COMMON: &str = "FTCOLL_MEMORY";
const DEVICES: &str = "/sys/bus/pci/devices";
/// A rank that has nothing of a broadcast after so many microseconds asks.
const ASK: u64 = 20_000;
/// A rank that waits in a reduction repeats its message three times within so many microseconds.
const REPEAT: u64 = 2_000_000;
/// If a rank died, one that ends waits for so many microseconds for ranks whose answer was lost with the dead one.
const LINGER: u64 = 200_000;

enum Running {
    /// All ranks see the same memory.
    Together(Board<Mpi>),
    Apart(Engine<Mpi, Call>),
}

// SAFETY: what it points to is used by one call at a time, under the lock, and MPI's shadow communicator likewise.
unsafe impl Send for Running {}

static RUNNING: Mutex<Option<Running>> = Mutex::new(None);

fn running() -> MutexGuard<'static, Option<Running>> {
    RUNNING.lock().unwrap_or_else(PoisonError::into_inner)
}

fn say(text: &str) {
    // A log that nobody takes must not end the program.
    let _ = std::io::Write::write_all(&mut std::io::stderr(), format!("libftcoll: {text}\n").as_bytes());
}

struct Settings {
    timeout: Duration,
    gossip: bool,
    memory: bool,
    common: Common,
}

/// Memory beside that of one machine.
enum Common {
    /// A device that several machines share, if the ranks are on several.
    Auto,
    Off,
    /// For any ranks that can map it.
    File(PathBuf),
}

/// Whether a variable has its second value instead of the first, which is the usual one.
fn is_second(name: &str, [first, second]: [&str; 2]) -> Result<bool, String> {
    match std::env::var(name).as_deref() {
        Err(_) => Ok(false),
        Ok(text) if text == first => Ok(false),
        Ok(text) if text == second => Ok(true),
        Ok(text) => Err(format!("{name} is `{text}`: {first} and {second} are allowed")),
    }
}

fn settings() -> Result<Settings, String> {
    let timeout_ms = match std::env::var(TIMEOUT) {
        Err(_) => TIMEOUT_MS,
        Ok(text) => match text.parse() {
            Ok(ms) if (10..=3_600_000).contains(&ms) => ms,
            _ => return Err(format!("{TIMEOUT} is `{text}`: 10 to 3600000 milliseconds are allowed")),
        },
    };
    let common = match std::env::var(COMMON).as_deref() {
        Err(_) | Ok("auto") => Common::Auto,
        Ok("off") => Common::Off,
        Ok(path) if path.starts_with('/') => Common::File(path.into()),
        Ok(text) => return Err(format!("{COMMON} is `{text}`: auto, off and a path from / on are allowed")),
    };
    Ok(Settings {
        common,
        timeout: Duration::from_millis(timeout_ms),
        gossip: is_second(BROADCAST, ["tree", "gossip"])?,
        memory: !is_second(OVER, ["memory", "messages"])?,
    })
}

fn combine(value: &mut Value<Call>, other: &Value<Call>) {
    if value.bytes.len() == other.bytes.len() {
        value.call.combine(&mut value.bytes, &other.bytes);
    }
}

/// The memory that each rank shares with the others in a file or a device; none if not all of them can use it.
fn share_in(mpi: &mut Mpi, path: Option<PathBuf>) -> Option<Vec<NonNull<u8>>> {
    let name = path.as_ref().map(|path| path.display().to_string());
    let memory = path.map_or(Err(String::new()), |path| Area::open(&path).map_err(|error| error.to_string()));
    let shared = mpi.share_in(memory);
    if let (Err(Some(reason)), Some(name)) = (&shared, name) {
        say(&format!("the ranks send messages, which is slower, as they cannot share {name}: {reason}"));
    }
    shared.ok()
}

/// After MPI's start; 0 if the settings make no sense.
#[unsafe(no_mangle)]
extern "C" fn ftcoll_start(rank: c_int, size: c_int) -> c_int {
    let Settings { timeout, gossip, memory, common } = match settings() {
        Ok(settings) => settings,
        Err(text) => {
            say(&text);
            return 0;
        }
    };
    let mut mpi = Mpi::start(rank, size, timeout);
    if let Some(unreached) = mpi.unreached().filter(|_| rank == 0) {
        say(&format!(
            "the machine of rank {unreached} takes no TCP connections from the others, so they would wait for ever if one of \
             its ranks died. Let its firewall admit the job's machines"
        ));
    }
    let (is_here, spins) = (mpi.is_one_machine(), mpi.most_spins());
    let segments = match common {
        _ if !memory => None,
        Common::File(path) => share_in(&mut mpi, Some(path)),
        Common::Auto if !is_here => share_in(&mut mpi, area::find_device(Path::new(DEVICES))),
        _ => {
            let segments = mpi.share(MEMORY);
            if segments.is_none() && is_here && rank == 0 {
                say(
                    "this machine has no shared memory for its ranks, so they send messages, which is slower: see /dev/shm",
                );
            }
            segments
        }
    };
    let started = match segments {
        // SAFETY: each rank was given so many bytes, which no other job knows of, and they stay until the process ends.
        Some(segments) => Running::Together(unsafe { Board::new(mpi, rank as Rank, segments, spins, !is_here) }),
        None => Running::Apart(Engine::new(
            mpi,
            rank as Rank,
            size as u32,
            Patience { timeout: REPEAT, ask: ASK },
            gossip,
            combine,
        )),
    };
    *running() = Some(started);
    1
}

/// Before MPI's end: all ranks learn who has died, and late ranks get their answers. Returns whether all live.
#[unsafe(no_mangle)]
extern "C" fn ftcoll_end() -> c_int {
    let all_live = match running().take() {
        None => true,
        Some(Running::Together(mut board)) => {
            let is_done = board.allreduce(None, None, 1, |_, _| {}).is_ok();
            is_done && board.contributors().len() == board.size() as usize
        }
        Some(Running::Apart(mut engine)) => {
            // One that was expelled has nobody to wait for.
            let is_in = engine.allreduce(Value { bytes: Vec::new(), call: Call::none() }).is_ok();
            let all_live = is_in && engine.contributors().len() == engine.size() as usize;
            if is_in && !all_live {
                engine.linger(LINGER);
            }
            all_live
        }
    };
    c_int::from(all_live)
}

fn told(result: Result<(), Failed>) -> c_int {
    let Err(failed) = result else { return 0 };
    match failed {
        Failed::Root(rank) => {
            say(&format!("rank {rank}, the root of a broadcast, died before anybody had its message"))
        }
        Failed::Expelled => say(&format!(
            "the others could not reach this machine, and went on without it; a longer {TIMEOUT} lets them wait longer"
        )),
        Failed::Minority => say(&format!(
            "the ranks that this machine reaches are no majority, so they do not go on: the network may have split. \
             A longer {TIMEOUT} lets them wait longer"
        )),
        Failed::Length => say("a broadcast has another length than the root's"),
    }
    1
}

/// # Safety
/// `from` and `to` are null or the caller's `length` bytes, which do not overlap; `call` is valid during the call. Either all
/// ranks want the result, or one.
#[unsafe(no_mangle)]
unsafe extern "C" fn ftcoll_reduce(
    from: *const c_void,
    to: *mut c_void,
    length: usize,
    element: usize,
    for_all: c_int,
    call: *const c_void,
) -> c_int {
    // SAFETY: as the caller says.
    let own = (!from.is_null()).then(|| unsafe { std::slice::from_raw_parts(from.cast::<u8>(), length) });
    // SAFETY: as the caller says.
    let into = (!to.is_null()).then(|| unsafe { std::slice::from_raw_parts_mut(to.cast::<u8>(), length) });
    let call = Call::new(call);
    told(match running().as_mut() {
        None => return 1,
        Some(Running::Together(board)) => {
            let combine = |value: &mut [u8], other: &[u8]| call.combine(value, other);
            match for_all != 0 {
                true => board.allreduce(own, into, element, combine),
                false => board.reduce(own, into, element, combine),
            }
        }
        Some(Running::Apart(engine)) => {
            let bytes = own.or(into.as_deref()).unwrap_or_default().to_vec();
            engine.allreduce(Value { bytes, call }).and_then(|result| match into {
                Some(into) if into.len() != result.len() => Err(Failed::Length),
                Some(into) => {
                    into.copy_from_slice(&result);
                    Ok(())
                }
                None => Ok(()),
            })
        }
    })
}

/// # Safety
/// `bytes` are the caller's buffer, `length` bytes.
#[unsafe(no_mangle)]
unsafe extern "C" fn ftcoll_broadcast(bytes: *mut c_void, length: usize, root: c_int) -> c_int {
    let bytes = match length {
        0 => &mut [],
        // SAFETY: as the caller says.
        _ => unsafe { std::slice::from_raw_parts_mut(bytes.cast::<u8>(), length) },
    };
    told(match running().as_mut() {
        None => return 1,
        Some(Running::Together(board)) => board.broadcast(root as Rank, bytes),
        Some(Running::Apart(engine)) => engine.broadcast(root as Rank, bytes),
    })
}

fn contributors<T>(of: impl FnOnce(&[Rank]) -> T) -> Option<T> {
    running().as_ref().map(|running| match running {
        Running::Together(board) => of(board.contributors()),
        Running::Apart(engine) => of(engine.contributors()),
    })
}

/// See ftcoll.h.
#[unsafe(no_mangle)]
extern "C" fn ftcoll_contributors() -> c_int {
    contributors(|all| all.len() as c_int).unwrap_or(0)
}

/// See ftcoll.h.
#[unsafe(no_mangle)]
extern "C" fn ftcoll_contributed(rank: c_int) -> c_int {
    c_int::from(contributors(|all| all.contains(&(rank as Rank))) == Some(true))
}
