//! The command line of `decouple`, and the start of a command.

use crate::choice::{self, Choice, Request};
use crate::driver::{Driver, Manner};
use crate::error::Error;
use crate::memory::Memory;
use crate::place::Target;
use crate::plan::{self, Policy, Threads, When};
use crate::rank::{self, Launch};
use crate::relay::{self, Listener, Relay, Report};
use crate::tool::command::{Command, exec};
use crate::tool::running::{self, Selection};
use crate::tool::{Host, core_list, launch, program, reach, reservation_holder, watch};
use crate::{launcher, reservation};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Parser};
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const EXAMPLES: &str = "\
Examples:
  mpirun -n 2 decouple ./mpi-fwq --mode step   one rank on each compute core, from the end of MPI_Init to MPI_Finalize
  decouple mpirun -n 2 ./solver                the same for the ranks on this node; mpirun gets no core
  decouple ./solver                            the first free compute core, from the start
  decouple -c 2,5-7 -v ./solver                the first free one of these; says which
  mpirun -n 2 decouple -t all ./hybrid         OpenMP's threads, too, each on a core of its rank's own
  decouple -m 2G ./solver                      2 GiB are there before it begins: no page faults
  mpirun -n 8 decouple --per-core 4 ./tasks    four ranks take turns on each core
  decouple -p 4711                             the ranks below this mpirun or script, or this running program
  decouple -p 4711,4712 -t all                 all threads of both, one core each; MPI's helpers stay on Linux
  decouple --job 1234                          the ranks that Slurm's job has on this node
  decouple status                              who is on which core (--json, --watch)
  decouple trace -p 4711                       what it asks of Linux, while it does
  recouple -p 4711                             back to Linux
  decouple dump -p 4711 /var/tmp/solver        save a process by CRIU and end it
  decouple restore /var/tmp/solver             go on with it, decoupled as before

Exit status: that of COMMAND (128+N if signal N ended it); 125 if decouple itself failed,
126 if COMMAND cannot be executed, 127 if it was not found.

Environment: DECOUPLE=require|prefer|off is the policy where --policy is not given;
DECOUPLE_RESERVATION=PID as --reservation.";

/// Default time slice. Programs may wait for one another in loops without system calls, and without
/// a time slice could wait for ever.
const SLICE_US: u32 = 10_000;

/// Run a command, or a running job, on silent compute cores.
///
/// The main thread leaves Linux's service cores and goes on alone on a compute core; its system calls and faults are
/// answered by Linux. Programs started by an MPI launcher are decoupled when MPI_Init returns, all others at their
/// start. A thread gets a free core of its affinity and cpuset; with --cores an MPI rank gets the core at its place in
/// the list. With --threads the program's other threads get cores, too.
#[derive(Debug, Default, Parser)]
#[command(name = "decouple", version, after_help = EXAMPLES)]
#[command(
    override_usage = "decouple [OPTIONS] COMMAND [ARGS]...\n       decouple [OPTIONS] -p PID... | --job JOB [-t main|all|TID,...]\n       decouple status [--json] [--watch[=SECONDS]]\n       decouple trace [-p PID]\n       decouple dump -p PID FOLDER [-- OPTIONS OF CRIU]\n       decouple restore FOLDER [-- OPTIONS OF CRIU]"
)]
pub struct Arguments {
    /// Cores to choose from: a list 1-3,5, a mask 0x2e, or auto (all compute cores)
    #[arg(short, long, value_name = "LIST", default_value = "auto", allow_hyphen_values = true)]
    cores: String,
    #[command(flatten)]
    running: Selection,
    /// Which threads: main or all; of a command also a number, with -p TIDs [default: main, or the
    /// thread that computes while main waits]
    #[arg(short, long, value_name = "main|all|N|TID,...")]
    threads: Option<String>,
    #[command(flatten)]
    when: WhenArguments,
    /// What to do if it cannot be decoupled: require (fail), prefer (warn, run on Linux), off (do not try)
    #[arg(long, value_name = "POLICY")]
    policy: Option<Policy>,
    /// Use cores that this process reserved (see corectl reserve)
    #[arg(long, value_name = "PID", value_parser = clap::value_parser!(i32).range(1..))]
    reservation: Option<i32>,
    /// Memory that the program has from the start, free of faults: 512M, 2G, or 2G@1 from NUMA node 1
    #[arg(short, long, value_name = "SIZE[@NODE]", conflicts_with = "running")]
    memory: Option<Memory>,
    /// Let malloc keep freed memory: fewer system calls and faults, but more memory in use. --memory implies it
    #[arg(long, conflicts_with = "running")]
    keep_heap: bool,
    /// Whether the core answers getpid, sched_yield, futex wakes without waiters, idle polls and clock() itself: on or off
    #[arg(long, value_name = "on|off", default_value = "on", action = clap::ArgAction::Set, value_parser = PossibleValuesParser::new(["on", "off"]).map(|word| word == "on"))]
    local: bool,
    /// Have a service core execute the system calls and faults. They take longer, but leave the caches to the program
    #[arg(long)]
    remote_calls: bool,
    /// Number of threads that take turns on a core: a thread that waits for Linux, or yields, lets
    /// the next one run
    #[arg(long, value_name = "N", default_value_t = 1, conflicts_with = "running", value_parser = clap::value_parser!(u32).range(1..=crate::abi::TURNS_MAX as i64))]
    per_core: u32,
    /// With --per-core: let the next one run after so many microseconds in any case [default: 10000]
    #[arg(long, value_name = "US", value_parser = clap::value_parser!(u32).range(1..=i64::from(Manner::LONGEST_SLICE)))]
    slice: Option<u32>,
    /// Small messages through pipes and Unix sockets go straight to another program that has this option
    #[arg(long, conflicts_with = "running")]
    channels: bool,
    /// Say what would be done, and do nothing
    #[arg(long)]
    dry_run: bool,
    /// Say what is done
    #[arg(short, long)]
    verbose: bool,
    /// The file to execute, with COMMAND as its argument 0. The relay uses this, because launchers search in their own ways
    #[arg(long, hide = true, conflicts_with = "running")]
    file: Option<PathBuf>,
    /// The command and its arguments
    #[arg(
        value_name = "COMMAND",
        trailing_var_arg = true,
        required_unless_present = "running",
        conflicts_with = "running"
    )]
    command: Vec<OsString>,
}

#[derive(Debug, Default, Args)]
#[group(multiple = false, conflicts_with = "running")]
struct WhenArguments {
    /// Decouple the command at its start, before main
    #[arg(long)]
    now: bool,
    /// Decouple the command when MPI_Init returns
    #[arg(long)]
    after_init: bool,
    /// The same by name; `steady` decouples only while the command computes, and once it is long enough to pay for that
    #[arg(long = "when", value_name = "now|init|steady", hide_possible_values = true)]
    moment: Option<Moment>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Moment {
    Now,
    Init,
    Steady,
}

impl Arguments {
    /// The arguments of `decouple COMMAND...` without options, as most ranks have them. clap would take 0.4 ms for these.
    pub fn without_options(command: &[OsString]) -> Option<Self> {
        let is_plain = !command.first()?.as_encoded_bytes().starts_with(b"-");
        let plain = Self { cores: "auto".into(), local: true, per_core: 1, ..Self::default() };
        is_plain.then(|| Self { command: command.into(), ..plain })
    }

    /// Whether this process is to become the command, and so perhaps a rank for which others wait.
    pub fn starts_command(&self) -> bool {
        !self.command.is_empty() && !self.dry_run
    }

    fn is_steady(&self) -> bool {
        self.when.moment == Some(Moment::Steady)
    }

    fn threads(&self) -> Result<Threads, Error> {
        self.threads.as_deref().unwrap_or("main").parse().map_err(|reason| Error::Usage(format!("--threads: {reason}")))
    }

    /// The options for the `decouple` of a rank that this command starts, without the policy.
    fn for_ranks(&self, request: &Request) -> Vec<String> {
        let flag = |is_set: bool, name: &str| is_set.then(|| format!("--{name}"));
        let WhenArguments { now, after_init, moment } = self.when;
        let options = [
            request.cores.as_ref().map(|cores| format!("--cores={cores}")),
            self.threads.as_ref().and(self.threads().ok()).map(|threads| format!("--threads={threads}")),
            flag(now || moment == Some(Moment::Now), "now"),
            flag(after_init || moment == Some(Moment::Init), "after-init"),
            flag(self.is_steady(), "when=steady"),
            self.reservation.map(|holder| format!("--reservation={holder}")),
            self.memory.map(|memory| format!("--memory={memory}")),
            flag(self.keep_heap, "keep-heap"),
            flag(!self.local, "local=off"),
            flag(self.remote_calls, "remote-calls"),
            (self.per_core > 1).then(|| format!("--per-core={}", self.per_core)),
            self.slice.map(|slice| format!("--slice={slice}")),
            flag(self.channels, "channels"),
            flag(self.verbose, "verbose"),
        ];
        options.into_iter().flatten().collect()
    }

    /// `starts_ranks`: the command is no rank itself. Its ranks run on Linux where cores lack, unless the user has
    /// chosen a policy. `listener`: see [`Relay`].
    fn relay(&self, policy: Policy, request: &Request, starts_ranks: bool, listener: u64) -> Result<Relay, Error> {
        let is_chosen = self.policy.is_some() || std::env::var_os(plan::POLICY_VARIABLE).is_some();
        Ok(Relay {
            starter: starts_ranks.then(|| rank::identity(rank::own_variable)),
            has_warned: false,
            listener,
            policy: if is_chosen { policy } else { Policy::Prefer },
            options: self.for_ranks(request),
            program: launch::own_path()?.to_string_lossy().into_owned(),
        })
    }

    fn manner(&self) -> Manner {
        let slice_us = self.slice.unwrap_or(SLICE_US);
        Manner { local_calls: self.local, remote_calls: self.remote_calls, per_core: self.per_core, slice_us }
    }
}

/// Runs the tool; returns the exit status unless this process becomes the command.
pub fn run(arguments: Arguments, host: &dyn Host) -> Result<u8, Error> {
    let policy = policy(arguments.policy)?;
    if arguments.slice.is_some() && arguments.per_core == 1 {
        return Err(Error::Usage("--slice is for threads that take turns: say --per-core N, too".into()));
    }
    let cores = match arguments.cores.as_str() {
        "auto" => None,
        list => Some(core_list(list)?),
    };
    let survey = host.device().ok().flatten().and_then(|device| device.survey(0, false).ok()?);
    let reservation = reservation_holder(arguments.reservation, host.sysfs(), survey.as_ref())?;
    let survey = survey.filter(|_| reservation.is_none()).into();
    let request = Request { cores, reservation, per_core: arguments.per_core, survey };
    if !arguments.command.is_empty() {
        return start(&arguments, policy, &request, host);
    }
    let order = running::Order {
        threads: arguments.threads.as_deref(),
        request,
        policy,
        manner: arguments.manner(),
        dry_run: arguments.dry_run,
        verbose: arguments.verbose,
    };
    match policy {
        Policy::Off => {}
        Policy::Require => running::decouple(&arguments.running, &order, host)?,
        Policy::Prefer => running::decouple(&arguments.running, &order, host)
            .unwrap_or_else(|error| warn(&arguments.running.describe(host.sysfs()), &error)),
    }
    Ok(0)
}

/// The policy from the option, or else from the environment.
pub fn policy(option: Option<Policy>) -> Result<Policy, Error> {
    match (option, std::env::var(plan::POLICY_VARIABLE)) {
        (Some(policy), _) => Ok(policy),
        (None, Ok(text)) => text.parse().map_err(|reason| Error::Usage(format!("{}: {reason}", plan::POLICY_VARIABLE))),
        (None, Err(_)) => Ok(Policy::Require),
    }
}

fn driver<'a>(arguments: &Arguments, request: &Request, host: &'a dyn Host) -> Result<Box<dyn Driver + 'a>, Error> {
    let mut driver = host.driver(request.reservation)?;
    driver.set_manner(arguments.manner());
    Ok(driver)
}

fn warn(what: &str, error: &Error) {
    eprintln!("decouple: warning: {what} runs undecoupled: {error}");
}

/// All decisions that are made before the command is executed.
struct Prepared {
    kind: program::Kind,
    when: When,
    threads: Threads,
    choice: Choice,
}

fn start(arguments: &Arguments, policy: Policy, request: &Request, host: &dyn Host) -> Result<u8, Error> {
    let search = std::env::var_os("PATH");
    let outer = Relay::inherited();
    // A rank that runs on Linux after all would otherwise come back here for ever.
    if std::env::var_os(relay::VARIABLE).is_some() {
        // SAFETY: this program has one thread.
        unsafe { std::env::remove_var(relay::VARIABLE) };
    }
    let path = program::find(
        arguments.file.as_ref().map_or(&arguments.command[0], |file| file.as_os_str()),
        search.as_deref(),
    )?;
    let kind = program::inspect(&path, search.as_deref())?;
    let name = crate::name::escape(arguments.command[0].as_encoded_bytes());
    let is_launcher = path.file_name().is_some_and(|name| launcher::is_command(&name.to_string_lossy()));
    if is_launcher && policy != Policy::Off {
        let command = Command { path, arguments: arguments.command.clone() };
        return start_launcher(arguments, policy, request, command, outer.map_or(0, |outer| outer.listener), host);
    }
    // From here on this command speaks for itself.
    outer.filter(|_| !arguments.dry_run).inspect(|outer| outer.report(Report::Rank));
    let (launch, ignored) = rank::detect(rank::own_variable);
    for reason in ignored.iter().filter(|_| policy != Policy::Off) {
        eprintln!("decouple: warning: a variable of the launcher is ignored: {reason}");
    }
    let prepared = match policy {
        Policy::Off => None,
        _ => match patiently(|| prepare(arguments, kind.clone(), &name, request, launch, host)) {
            Ok(prepared) => Some(prepared),
            Err(error) if policy == Policy::Prefer => {
                warn(&name, &error);
                None
            }
            Err(error) => return Err(error),
        },
    };
    if arguments.dry_run {
        println!("{}", describe(&path, &name, prepared.as_ref(), arguments.is_steady()));
        return Ok(0);
    }
    let command = Command { path, arguments: arguments.command.clone() };
    let Some(prepared) = prepared else { return Err(exec(&command, Vec::new())) };
    let follows_work = arguments.threads.as_deref() != Some("main") && request.per_core == 1;
    let starts_ranks = follows_work && launch.local.is_none();
    let listener = starts_ranks.then(Listener::open).flatten();
    let order = launch::Order {
        when: prepared.when,
        policy,
        threads: prepared.threads,
        cores: prepared.choice.cores,
        spare: prepared.choice.spare,
        reservation: request.reservation,
        memory: arguments.memory,
        keeps_heap: arguments.keep_heap || arguments.memory.is_some(),
        manner: arguments.manner(),
        channels: arguments.channels,
        verbose: arguments.verbose,
        auto: prepared.choice.auto,
        follows_work,
        relay: arguments.relay(policy, request, starts_ranks, listener.map_or(0, |own| own.number))?,
        listener,
        steady: arguments.is_steady(),
    };
    if let Some(holder) = request.reservation {
        reservation::leave_behind(host.sysfs(), holder);
    }
    match prepared.kind {
        program::Kind::Preload => match launch::preloaded(&command, &order) {
            Err(error) if policy == Policy::Prefer && error.status() == 125 => {
                warn(&name, &error);
                Err(exec(&command, Vec::new()))
            }
            other => other,
        },
        program::Kind::Outside(_) | program::Kind::Never(_) => {
            let driver = driver(arguments, request, host)?;
            launch::from_outside(&command, &order, driver.as_ref(), host.sysfs())
        }
    }
}

/// Becomes a launcher on Linux, whose ranks get their cores by the relay. In the script of another `decouple`, that
/// command's watcher with the `outer_listener` goes on watching.
fn start_launcher(
    arguments: &Arguments,
    policy: Policy,
    request: &Request,
    command: Command,
    outer_listener: u64,
    host: &dyn Host,
) -> Result<u8, Error> {
    arguments.threads()?;
    let name = crate::name::escape(command.arguments[0].as_encoded_bytes());
    let is_local = command.path.file_name().is_some_and(|name| launcher::is_local(&name.to_string_lossy()));
    // Under the policy `prefer` each rank names the reason itself.
    let has_driver = match host.driver(request.reservation) {
        Err(error) if policy == Policy::Require && is_local => return Err(error),
        driver => driver.is_ok(),
    };
    let mut relay = arguments.relay(policy, request, true, outer_listener)?;
    if let Some(warning) = reach::warning(&command.arguments, &relay.options, std::env::var_os("PATH").as_deref()) {
        eprintln!("decouple: warning: {warning}");
        relay.has_warned = true;
    }
    if arguments.dry_run {
        println!("would run {name} ({}) on Linux, and decouple each rank that it starts", command.path.display());
        return Ok(0);
    }
    if is_local && has_driver && outer_listener == 0 {
        let listener = Listener::open();
        relay.listener = listener.map_or(0, |own| own.number);
        watch::launcher::start(&name, listener).unwrap_or_else(|error| eprintln!("decouple: {name}: warning: {error}"));
    }
    launch::relayed(&command, &relay)
}

/// Slurm starts an urgent job at once, but gives the job that it suspends two seconds between SIGTSTP and SIGSTOP.
fn patiently(prepare: impl Fn() -> Result<Prepared, Error>) -> Result<Prepared, Error> {
    let patience = Duration::from_secs(if std::env::var_os("SLURM_JOB_ID").is_some() { 5 } else { 0 });
    let begin = Instant::now();
    loop {
        match prepare() {
            Err(Error::Busy { .. } | Error::AllBusy(_)) if begin.elapsed() < patience => {
                std::thread::sleep(Duration::from_millis(100));
            }
            result => return result,
        }
    }
}

fn prepare(
    arguments: &Arguments,
    kind: program::Kind,
    name: &str,
    request: &Request,
    launch: Launch,
    host: &dyn Host,
) -> Result<Prepared, Error> {
    let driver = host.driver(request.reservation)?;
    if request.per_core > 1 && !host.sysfs().mode().shares_cores() {
        return Err(Error::Usage("--per-core exists only in boot mode: start one thread for each compute core".into()));
    }
    if arguments.remote_calls && host.sysfs().is_module() {
        return Err(Error::Usage("--remote-calls exists only in boot mode: the module always works so".into()));
    }
    if arguments.is_steady() && !host.sysfs().is_module() {
        return Err(Error::Usage("--when steady exists only under the module: do without it".into()));
    }
    if let program::Kind::Never(reason) = kind {
        return Err(Error::Usage(format!("{name} cannot be decoupled, because {reason}")));
    }
    let when = when(&arguments.when, &launch);
    // Under a launcher the watcher finds the rank when it computes.
    let is_found = arguments.is_steady() || launch.mpi;
    if let (program::Kind::Outside(reason), When::AfterInit, false) = (&kind, when, is_found) {
        return Err(Error::Usage(format!(
            "cannot wait for MPI_Init in {name}, because {reason}; use --now to decouple it at its start"
        )));
    }
    if let (program::Kind::Outside(reason), Some(_)) = (&kind, arguments.memory) {
        return Err(Error::Usage(format!("--memory is not for {name}, because {reason}")));
    }
    arguments.memory.map_or(Ok(()), |memory| memory.check())?;
    let threads = arguments.threads()?;
    if let (program::Kind::Outside(reason), Threads::All | Threads::Count(_), 2..) = (&kind, threads, request.per_core)
    {
        return Err(Error::Usage(format!(
            "only the main thread of {name} can be decoupled, because {reason}; do without --threads, or use \
             decouple -p PID --threads all once its threads run"
        )));
    }
    let choice = choice::for_command(driver.as_ref(), host.sysfs(), Target::Caller, threads, request, launch)?;
    if let Some(warning) = &choice.warning {
        eprintln!("decouple: warning: {warning}");
    }
    Ok(Prepared { kind, when, threads, choice })
}

fn when(asked: &WhenArguments, launch: &Launch) -> When {
    match launch.mpi {
        _ if asked.now || asked.moment == Some(Moment::Now) => When::Now,
        _ if asked.after_init || asked.moment == Some(Moment::Init) => When::AfterInit,
        true => When::AfterInit,
        false => When::Now,
    }
}

fn describe(path: &Path, name: &str, prepared: Option<&Prepared>, steady: bool) -> String {
    let Some(Prepared { kind, when, threads, choice: Choice { cores, .. } }) = prepared else {
        return format!("would run {} undecoupled", path.display());
    };
    let moment = match (when, kind) {
        _ if steady => "while it computes steadily".to_string(),
        (When::AfterInit, program::Kind::Outside(reason)) => format!("when it computes, because {reason}"),
        (When::AfterInit, _) => "when MPI_Init returns".to_string(),
        (When::Now, program::Kind::Preload) => "before main".to_string(),
        (When::Now, program::Kind::Outside(reason) | program::Kind::Never(reason)) => {
            format!("right after its exec, from outside, because {reason}")
        }
    };
    let place = match cores.as_slice().len() {
        1 => format!("core {cores}"),
        _ => format!("the first free core of {cores}"),
    };
    let others = match threads {
        Threads::Main => String::new(),
        _ => format!("; each thread that it starts from then on gets another of {cores}"),
    };
    format!("would decouple the main thread of {name} ({}) onto {place}, {moment}{others}", path.display())
}

#[cfg(test)]
#[path = "run_tests.rs"]
mod tests;
