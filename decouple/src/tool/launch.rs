//! Starts the command: either with the preload library, which decouples it from inside, or beside a helper
//! that decouples it from outside.

use crate::choice;
use crate::driver::{Device, Driver, Manner};
use crate::error::Error;
use crate::memory::Memory;
use crate::mode::Mode;
use crate::place::{self, Target};
use crate::plan::{self, Mark, Plan, Policy, Threads, When};
use crate::rank::Launch;
use crate::relay::{self, Listener, Relay};
use crate::reservation;
use crate::state::Sysfs;
use crate::survey::Survey;
use crate::tool::command::{Command, exec};
use crate::tool::{OWN_ERROR, outside, system, watch};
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
const CPUINFO: &str = "/proc/driver/decouple-cpuinfo";
/// The descriptor of the mark lies above those that programs expect to get.
const MARK_FROM: i32 = 200;

/// How the command is to be decoupled.
pub struct Order {
    pub when: When,
    pub policy: Policy,
    pub threads: Threads,
    pub cores: CoreList,
    pub spare: CoreList,
    pub reservation: Option<i32>,
    pub memory: Option<Memory>,
    pub manner: Manner,
    pub channels: bool,
    pub verbose: bool,
    /// See [`Plan`].
    pub auto: bool,
    pub follows_work: bool,
    pub steady: bool,
    pub keeps_heap: bool,
    pub relay: Relay,
    pub listener: Option<&'static Listener>,
}

/// Makes the plan, and starts the job's watcher where the driver can follow jobs.
fn begin(command: &Command, order: &Order, mode: Mode, has_library: bool) -> Result<Plan, Error> {
    let survey = (mode == Mode::WholeCores).then(Device::own_survey).flatten();
    let mut plan = Plan {
        pid: nix::unistd::getpid().as_raw(),
        when: order.when,
        policy: order.policy,
        threads: order.threads,
        cores: order.cores.clone(),
        spare: order.spare.clone(),
        reservation: order.reservation,
        memory: order.memory,
        manner: order.manner,
        mark: Mark::Unneeded,
        keeps_heap: order.keeps_heap,
        cpus: survey.map(|survey| survey.of_linux(0).len()),
        verbose: order.verbose,
        auto: order.auto,
        follows_work: order.follows_work,
        steady: order.steady,
    };
    let name = crate::name::escape(command.path.file_name().unwrap_or_default().as_encoded_bytes());
    if watch::start(&plan, &name, has_library, order.listener)? {
        plan.mark = Mark::Job;
    } else if plan.when == When::AfterInit && has_library {
        plan.mark = mark()?;
    }
    Ok(plan)
}

/// Variables for run-times, which hold unless the user has set them.
fn defaults(order: &Order, mode: Mode) -> Vec<(&'static str, String)> {
    let mut defaults = Vec::new();
    if order.threads != Threads::Main {
        defaults.push(("OMP_WAIT_POLICY", if order.manner.per_core == 1 { "active" } else { "passive" }.into()));
        // Otherwise the affinity tells the number. GROMACS refuses a variable that contradicts its options.
        if order.manner.per_core > 1 {
            let threads = order.cores.as_slice().len() * order.manner.per_core as usize;
            defaults.push(("OMP_NUM_THREADS", threads.to_string()));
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
pub fn preloaded(command: &Command, order: &Order) -> Result<u8, Error> {
    let mut libraries = vec![library(&LIBRARY)?.into_os_string()];
    if order.channels {
        libraries.push(library(&CHANNELS)?.into_os_string());
    }
    let mode = Mode::running();
    let plan = begin(command, order, mode, true)?;
    let mut changes = loading(libraries, &order.relay);
    changes.push((plan::VARIABLE, OsString::from(plan.to_string())));
    if let Some(holder) = order.reservation {
        changes.push((reservation::VARIABLE, OsString::from(holder.to_string())));
    }
    if order.threads != Threads::Main {
        bind(&order.cores)?;
    }
    let unset = defaults(order, mode).into_iter().filter(|(name, _)| std::env::var_os(name).is_none());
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
    vec![(PRELOAD, joined(&libraries)), (SANITIZER, joined(&options)), (relay::VARIABLE, relay.to_string().into())]
}

pub fn own_path() -> Result<PathBuf, Error> {
    std::env::current_exe().map_err(|source| Error::System { what: "cannot find myself".into(), source })
}

/// Binds this process to the cores of its future threads. Otherwise gcc's OpenMP would see more
/// threads than CPUs, and let threads sleep that should poll.
fn bind(cores: &CoreList) -> Result<(), Error> {
    let survey = Device::own_survey();
    let named = |survey: Survey| CoreList::new(cores.as_slice().iter().map(|&core| survey.linux_cpu(core)).collect());
    match place::set_affinity(survey.and_then(|survey| named(survey).ok()).as_ref().unwrap_or(cores)) {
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
pub fn from_outside(command: &Command, order: &Order, driver: &dyn Driver, sysfs: &Sysfs) -> Result<u8, Error> {
    let name = crate::name::escape(command.arguments.first().map_or(OsStr::new(""), |word| word).as_encoded_bytes());
    if order.channels {
        return Err(Error::Usage(format!("--channels needs a program that loads libraries, and {name} loads none")));
    }
    if order.keeps_heap {
        return Err(Error::Usage(format!("--keep-heap needs a program that loads libraries, and {name} loads none")));
    }
    let plan = begin(command, order, sysfs.mode(), false)?;
    let needs_watcher = order.when == When::AfterInit || order.threads != Threads::Main;
    if needs_watcher && plan.mark != Mark::Job {
        let text =
            format!("{name} loads no libraries, and no watcher can run here: use --now, and do without --threads");
        return Err(Error::Usage(text));
    }
    if order.threads != Threads::Main {
        bind(&order.cores)?;
    }
    let may_run = |error: Error| {
        match order.policy {
            Policy::Prefer => eprintln!("decouple: warning: {name} runs undecoupled: {error}"),
            _ => {
                eprintln!("decouple: {error}");
                crate::rank::abort_job(error.status());
            }
        }
        order.policy == Policy::Prefer
    };
    let decouple = |pid| {
        let attached = match order.threads {
            Threads::Main => place::attach(driver, sysfs, Target::Main(pid), &order.cores, order.reservation),
            _ => choice::attach(driver, sysfs, &plan, Launch::own(), Target::Main(pid), &order.cores)
                .map(|placed| placed.core),
        };
        if let (Ok(core), true) = (&attached, order.verbose) {
            eprintln!("decouple: {} decoupled onto core {core} at its start", sysfs.process(pid));
        }
        attached.err().is_none_or(may_run)
    };
    if order.steady || order.when == When::AfterInit || outside::after_exec(decouple).err().is_none_or(may_run) {
        return Err(exec(command, Vec::new()));
    }
    Ok(OWN_ERROR)
}
