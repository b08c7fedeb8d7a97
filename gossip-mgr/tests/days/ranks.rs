//! The program in mpirun's place, and the one that it starts: ranks that are threads, with sessions as libscr has them.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use gossip_checkpoint::choice::Wish;
use gossip_checkpoint::comm::Comm;
use gossip_checkpoint::comm::threads::Thread;
use gossip_checkpoint::identity::Identity;
use gossip_checkpoint::session::{Belongs, Kind, Options, Session};

/// The ranks' computation: INPUT, STEPS, and the file for the result.
#[derive(Clone, Debug)]
pub struct Work {
    pub input: u64,
    pub steps: u32,
    pub result: PathBuf,
}

impl Work {
    /// The program's arguments.
    pub fn arguments(&self) -> [String; 4] {
        ["solver".into(), self.input.to_string(), self.steps.to_string(), self.result.display().to_string()]
    }

    fn parse(arguments: &[String]) -> Option<Self> {
        let [_, input, steps, result] = arguments else { return None };
        Some(Self { input: input.parse().ok()?, steps: steps.parse().ok()?, result: result.into() })
    }

    /// The result of an undisturbed run.
    pub fn expected(&self, ranks: u32) -> String {
        let mut states: Vec<u64> = (0..ranks).map(|rank| begin(self.input, rank)).collect();
        for step in 0..self.steps {
            let sum = states.iter().fold(0, |sum: u64, state| sum.wrapping_add(*state));
            states.iter_mut().for_each(|state| *state = next(*state, sum, step));
        }
        format!("{states:x?}")
    }
}

fn begin(input: u64, rank: u32) -> u64 {
    next(input, u64::from(rank), 0)
}

/// A step depends on all earlier ones and on all ranks.
fn next(state: u64, sum: u64, step: u32) -> u64 {
    (state ^ sum.rotate_left(17)).wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(u64::from(step)).rotate_left(23)
}

/// A rank's part of the command line: its environment.
type Environment = BTreeMap<String, String>;

/// Takes mpirun's command line, `-n COUNT sh -c 'export NAME=VALUE ... && exec PROGRAM ARGUMENTS' : ...`, and runs all ranks here.
pub fn launch(arguments: &[String]) -> ExitCode {
    // A rank that fails must not leave the others waiting for it.
    let tell = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        tell(panic);
        std::process::exit(101);
    }));
    let mut ranks: Vec<Environment> = Vec::new();
    let mut work = None;
    for part in arguments.split(|argument| argument == ":") {
        let at = part.iter().position(|argument| argument == "-n").expect("a part says how many ranks it has");
        let count: usize = part[at + 1].parse().expect("a number of ranks");
        let rest = &shlex::split(&part[at + 4]).expect("a script")[1..];
        let settings = rest.iter().take_while(|argument| argument.contains('=')).count();
        let pairs = rest[..settings].iter().filter_map(|setting| setting.split_once('='));
        let environment: Environment = pairs.map(|(name, value)| (name.into(), value.into())).collect();
        ranks.extend(std::iter::repeat_n(environment, count));
        work = Work::parse(&rest[settings + 2..]);
    }
    let work = work.expect("the program's arguments");
    // The library talks on a group of its own, as libscr does with a duplicate of MPI_COMM_WORLD.
    let group = || Thread::group(ranks.len() as u32).into_iter();
    let threads: Vec<_> = group()
        .zip(group())
        .zip(&ranks)
        .map(|((comm, world), environment)| {
            let (work, environment) = (work.clone(), environment.clone());
            std::thread::spawn(move || compute(comm, &world, &environment, &work))
        })
        .collect();
    let ended: Vec<Result<(), String>> = threads.into_iter().map(|rank| rank.join().expect("a rank")).collect();
    match ended.into_iter().collect::<Result<(), String>>() {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("solver: {why}");
            ExitCode::FAILURE
        }
    }
}

/// As libscr has it from the environment.
fn options(environment: &Environment, work: &Work, ranks: u32, directory: &Path) -> Options {
    let get = |name: &str| environment.get(name).map(String::as_str);
    let is_set = |name: &str| get(name).is_some_and(|value| value != "0");
    let nodes = |name: &str| get(name).unwrap_or_default().split_whitespace().map(|n| n.parse().unwrap()).collect();
    let arguments = work.arguments();
    let arguments: Vec<&OsStr> = arguments[1..].iter().map(OsStr::new).collect();
    let identity = Identity::new(Path::new("solver"), &arguments, ranks, directory, false);
    let belongs = match get("GOSSIP_JOB_RUN") {
        Some(run) => Belongs::To { run: run.parse().expect("a run"), may_differ: false },
        None => Belongs::Sought(Box::new(identity), Wish::of_variables(|name| std::env::var(name).ok()).unwrap()),
    };
    Options {
        job: get("SCR_JOB_NAME").unwrap_or("solver").parse().expect("a name"),
        program: "solver".into(),
        socket: get("GOSSIP_CHECKPOINT_SOCKET").expect("a node's agent").into(),
        prefix: directory.into(),
        belongs,
        directory: Some(directory.into()),
        saves: true,
        ends_run: !is_set("GOSSIP_JOB_KEEP"),
        lost: nodes("GOSSIP_LOST_NODES"),
        passed_over: nodes("GOSSIP_JOB_PASSED_OVER"),
        waits: |waiting| eprintln!("solver: {waiting}"),
        patience: Duration::from_secs(600),
        is_restarted: is_set("GOSSIP_JOB_RESTARTED"),
        is_synchronous: false,
    }
}

fn compute(comm: Thread, world: &Thread, environment: &Environment, work: &Work) -> Result<(), String> {
    let (rank, folder) = (comm.rank(), work.result.parent().expect("a folder"));
    let options = options(environment, work, comm.size(), folder);
    let mut session = Session::start(comm, options).map_err(|trouble| trouble.to_string())?;
    let say = |text: String| {
        if rank == 0 {
            eprintln!("solver: {text}");
        }
    };
    let (mut step, mut state) = (0, begin(work.input, rank));
    while session.have_restart().is_some() {
        session.start_restart().map_err(|trouble| trouble.to_string())?;
        let found =
            session.route("state").ok().and_then(|path| fs::read_to_string(path).ok()).as_deref().and_then(read);
        if session.complete_restart(found.is_some()).is_err() {
            continue;
        }
        let (input, found_step, found_state) = found.expect("it was valid");
        assert_eq!(input, work.input, "MIXED: a run of input {} is given the data of input {input}", work.input);
        (step, state) = (found_step, found_state);
        break;
    }
    session.notes().iter().for_each(|note| eprintln!("solver: {note}"));
    say(format!("input {} begins at step {step}", work.input));
    while step < work.steps {
        state = next(state, exchange(world, state).into_iter().fold(0, u64::wrapping_add), step);
        step += 1;
        std::thread::sleep(Duration::from_millis(3));
        if session.need_checkpoint() || step % 4 == 0 {
            let written = session.start_output(None, Kind::Checkpoint).and_then(|()| {
                let text = format!("{} {step} {state} {}", work.input, "x".repeat(3_000 + 100 * rank as usize));
                let written = session.route("state").and_then(|path| fs::write(path, text));
                session.complete_output(written.is_ok())
            });
            say(match written {
                Ok(()) => format!("has checkpoint {step}"),
                Err(trouble) => trouble.to_string(),
            });
        }
        session.notes().iter().for_each(|note| eprintln!("solver: {note}"));
    }
    let states = exchange(world, state);
    if rank == 0 {
        let unfinished = work.result.with_extension("unfinished");
        let written =
            fs::write(&unfinished, format!("{states:x?}")).and_then(|()| fs::rename(&unfinished, &work.result));
        written.map_err(|error| error.to_string())?;
    }
    say(format!("ends at step {step}"));
    let (notes, saved) = session.finish();
    notes.iter().for_each(|note| eprintln!("solver: {note}"));
    saved.map_err(|trouble| trouble.to_string())
}

/// All ranks' states.
fn exchange(world: &Thread, state: u64) -> Vec<u64> {
    let all = world.gather(state.to_le_bytes().to_vec());
    all.iter().map(|bytes| u64::from_le_bytes(bytes[..8].try_into().expect("eight bytes"))).collect()
}

/// Input, step and state of a checkpoint.
fn read(text: &str) -> Option<(u64, u32, u64)> {
    let mut words = text.split(' ');
    Some((words.next()?.parse().ok()?, words.next()?.parse().ok()?, words.next()?.parse().ok()?))
}
