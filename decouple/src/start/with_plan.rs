//! Becomes the command, once the plan is made: either with the preload library, which decouples it from inside, or beside a helper
//! that decouples it from outside.

use super::exec::{Command, exec};
use super::traced_exec;
use crate::choice::Threads;
use crate::cli::{OWN_ERROR, system};
use crate::driver::moves::{self, Target};
use crate::driver::survey::Survey;
use crate::driver::sysfs::Sysfs;
use crate::driver::{Device, Driver, Mode, reservation};
use crate::error::Error;
use crate::mpi::rank::Launch;
use crate::mpi::relay::{self, Listener, Relay};
use crate::options::Policy;
use crate::plan::{self, Mark, Plan, When};
use crate::process::affinity;
use crate::watch;
use cores::CoreList;
use nix::fcntl::{FcntlArg, fcntl};
use nix::sys::memfd::{MFdFlags, memfd_create};
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::os::fd::IntoRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Environment variable for libraries that the dynamic linker loads first.
const PRELOAD: &str = "LD_PRELOAD";
const SANITIZER: &str = "ASAN_OPTIONS";
/// Its name when installed, and the one that Cargo gives it in a build folder.
const LIBRARY: [&str; 2] = ["libdecouple-preload.so", "libdecouple_preload.so"];
/// The library that takes pipes and Unix sockets past Linux.
const CHANNELS: [&str; 1] = ["libdecouple-channels.so"];
/// The library that notes the waits for other ranks.
const WAITS: [&str; 1] = ["libdecouple-waits.so"];
const CPUINFO: &str = "/proc/driver/decouple-cpuinfo";
/// The descriptor of the mark lies above those that programs expect to get.
const MARK_FROM: i32 = 200;

/// Completes the plan, and starts the job's watcher where one can run. Also returns [`watch::Started::ring`].
fn begin(
    command: &Command,
    mut plan: Plan,
    listener: Option<&'static Listener>,
    mode: Mode,
    has_library: bool,
) -> Result<(Plan, Option<i32>), Error> {
    plan.cpus = (mode == Mode::WholeCores).then(Device::own_survey).flatten().map(|survey| survey.of_linux(0).len());
    let name = crate::name::escape(command.path.file_name().unwrap_or_default().as_encoded_bytes());
    let started = watch::start(&plan, &name, has_library, listener)?;
    if started.is_some() {
        plan.mark = Mark::Job;
    } else if plan.when == When::AfterInit && has_library {
        plan.mark = mark()?;
    }
    Ok((plan, started.and_then(|started| started.ring)))
}

/// Variables for run-times, which hold unless the user has set them.
fn defaults(plan: &Plan, mode: Mode) -> Vec<(&'static str, String)> {
    let mut defaults = Vec::new();
    if plan.options.threads() != Threads::Main {
        defaults.push(("OMP_WAIT_POLICY", if plan.options.per_core == 1 { "active" } else { "passive" }.into()));
        // Otherwise the affinity tells the number. GROMACS refuses a variable that contradicts its options.
        if plan.options.per_core > 1 {
            defaults.push(("OMP_NUM_THREADS", plan.seats().to_string()));
        }
    }
    // LLVM's OpenMP binds itself to each CPU to learn the topology, which fails for a core that another thread has. The
    // run-time then reads /proc/cpuinfo, and aborts if its CPUs are offline.
    if mode == Mode::WholeCores {
        defaults.push(("KMP_CPUINFO_FILE", CPUINFO.into()));
    }
    defaults
}

/// Becomes the command with the preload library in it, which decouples it from inside.
pub fn preloaded(
    command: &Command,
    plan: Plan,
    relay: &Relay,
    listener: Option<&'static Listener>,
) -> Result<u8, Error> {
    let mut libraries = vec![library(&LIBRARY)?.into_os_string()];
    if plan.options.channels {
        libraries.push(library(&CHANNELS)?.into_os_string());
    }
    if plan.options.account.is_some() {
        libraries.push(library(&WAITS)?.into_os_string());
    }
    let mode = Mode::running();
    let (plan, ring) = begin(command, plan, listener, mode, true)?;
    let mut changes = loading(libraries, relay);
    changes.push((plan::VARIABLE, plan.to_json().into()));
    changes.extend(ring.map(|ring| (decouple_account::waits::RING, ring.to_string().into())));
    if let Some(holder) = plan.options.reservation {
        changes.push((reservation::VARIABLE, OsString::from(holder.to_string())));
    }
    if plan.options.threads() != Threads::Main {
        bind(&plan.cores)?;
    }
    let unset = defaults(&plan, mode).into_iter().filter(|(name, _)| std::env::var_os(name).is_none());
    changes.extend(unset.map(|(name, value)| (name, value.into())));
    Err(exec(command, changes))
}

/// Becomes a launcher with the preload library and the relay, but without a plan.
pub fn relayed(command: &Command, relay: &Relay) -> Result<u8, Error> {
    Err(exec(command, loading(vec![library(&LIBRARY)?.into_os_string()], relay)))
}

/// The variables by which a program and its descendants get `libraries` and the relay.
fn loading(mut libraries: Vec<OsString>, relay: &Relay) -> Vec<(&'static str, OsString)> {
    libraries.extend(std::env::var_os(PRELOAD).filter(|value| !value.is_empty()));
    // gcc's address sanitizer would refuse to start behind the preload library. Later options win.
    let options = ["verify_asan_link_order=0".into(), std::env::var_os(SANITIZER).unwrap_or_default()];
    let joined = |words: &[OsString]| words.join(OsStr::new(":"));
    vec![(PRELOAD, joined(&libraries)), (SANITIZER, joined(&options)), (relay::VARIABLE, relay.to_json().into())]
}

pub fn own_path() -> Result<PathBuf, Error> {
    std::env::current_exe().map_err(|source| Error::System { what: "cannot find myself".into(), source })
}

/// Binds this process to the cores of its future threads. Otherwise gcc's OpenMP would see more
/// threads than CPUs, and let threads sleep that should poll.
fn bind(cores: &CoreList) -> Result<(), Error> {
    let survey = Device::own_survey();
    let named = |survey: Survey| CoreList::new(cores.as_slice().iter().map(|&core| survey.linux_cpu(core)).collect());
    match affinity::set(survey.and_then(|survey| named(survey).ok()).as_ref().unwrap_or(cores)) {
        // Under the module the cores may all be offline, and without its probes Linux refuses them.
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => Ok(()),
        bound => bound.map_err(|source| Error::System { what: "cannot set the affinity".into(), source }),
    }
}

/// A library by one of its names. It is found relative to the tools, so that a build folder and an
/// installation both work.
fn library(names: &[&str]) -> Result<PathBuf, Error> {
    let own = own_path()?;
    let folder = own.parent().unwrap_or(Path::new("/"));
    let places = [folder.join("../lib"), folder.to_path_buf(), PathBuf::from("/usr/local/lib")];
    let found = places
        .iter()
        .flat_map(|place| names.iter().map(|name| place.join(name)))
        .find_map(|path| path.canonicalize().ok());
    let Some(path) = found else {
        let places: Vec<_> = places.iter().map(|place| place.display().to_string()).collect();
        return Err(Error::Usage(format!("{} is not in {}; install it there", names[0], places.join(", "))));
    };
    // The dynamic linker only warns about a library that it cannot load, and splits the variable at these.
    if path.as_os_str().as_bytes().iter().any(|byte| b": ".contains(byte)) {
        return Err(Error::Usage(format!("LD_PRELOAD cannot take a path with a space or colon: {}", path.display())));
    }
    File::open(&path).map_err(|source| Error::System { what: format!("cannot read {}", path.display()), source })?;
    Ok(path)
}

/// The shared word; the descriptor stays open across exec.
fn mark() -> Result<Mark, Error> {
    let what = "cannot make the shared mark";
    let failed = |source| Error::System { what: what.into(), source };
    let fd = memfd_create(c"decouple-mark", MFdFlags::empty()).map_err(system(what))?;
    let file = File::from(fd);
    file.set_len(size_of::<u32>() as u64).map_err(failed)?;
    let inode = file.metadata().map_err(failed)?.ino();
    // A low limit of open files leaves the descriptor where it is.
    let fd = fcntl(&file, FcntlArg::F_DUPFD(MARK_FROM)).unwrap_or_else(|_| file.into_raw_fd());
    Ok(Mark::File { fd, inode })
}

/// Becomes a command in which the preload library does not work, and has it decoupled before its first instruction.
pub fn from_outside(
    command: &Command,
    plan: Plan,
    listener: Option<&'static Listener>,
    driver: &dyn Driver,
    sysfs: &Sysfs,
) -> Result<u8, Error> {
    let name = crate::name::escape(command.arguments.first().map_or(OsStr::new(""), |word| word).as_encoded_bytes());
    if plan.options.channels {
        return Err(Error::Usage(format!("--channels needs a program that loads libraries, and {name} loads none")));
    }
    if plan.options.keeps_heap() {
        return Err(Error::Usage(format!("--keep-heap needs a program that loads libraries, and {name} loads none")));
    }
    let (plan, _) = begin(command, plan, listener, sysfs.mode(), false)?;
    let needs_watcher = plan.when == When::AfterInit || plan.options.threads() != Threads::Main;
    if needs_watcher && plan.mark != Mark::Job {
        let text =
            format!("{name} loads no libraries, and no watcher can run here: use --now, and do without --threads");
        return Err(Error::Usage(text));
    }
    if plan.options.threads() != Threads::Main {
        bind(&plan.cores)?;
    }
    let may_run = |error: Error| {
        match plan.options.policy() {
            Policy::Prefer => eprintln!("decouple: warning: {name} runs undecoupled: {error}"),
            _ => {
                eprintln!("decouple: {error}");
                crate::mpi::rank::abort_job(error.status());
            }
        }
        plan.options.policy() == Policy::Prefer
    };
    let decouple = |pid| {
        let attached = match plan.options.threads() {
            Threads::Main => moves::attach(driver, sysfs, Target::Main(pid), &plan.cores, plan.options.reservation),
            _ => plan.attach(driver, sysfs, Launch::own(), Target::Main(pid), &plan.cores).map(|placed| placed.core),
        };
        if let (Ok(core), true) = (&attached, plan.options.verbose) {
            eprintln!("decouple: {} decoupled onto core {core} at its start", sysfs.process(pid));
        }
        attached.err().is_none_or(may_run)
    };
    if plan.options.is_steady()
        || plan.when == When::AfterInit
        || traced_exec::after_exec(decouple).err().is_none_or(may_run)
    {
        return Err(exec(command, Vec::new()));
    }
    Ok(OWN_ERROR)
}
