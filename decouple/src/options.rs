//! The options of `decouple`. clap reads them from the command line, and the [plan](crate::plan) carries them on.

use crate::choice::Threads;
use crate::driver::{Manner, abi};
use crate::error::Error;
use crate::memory::Memory;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Arg, ArgAction, ArgGroup, Args, ValueEnum, value_parser};
use cores::CoreList;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The environment variable that sets the policy if no option does.
pub const POLICY_VARIABLE: &str = "DECOUPLE";

/// Default time slice. Programs may wait for one another in loops without system calls, and without
/// a time slice could wait for ever.
const SLICE_US: u32 = 10_000;

// The group "running" has `-p` and `--job`.
#[derive(Clone, Debug, PartialEq, Eq, Args, Deserialize, Serialize)]
#[command(
    arg = short_for_when("now", "Decouple the command at its start, before main: the same as --when now"),
    arg = short_for_when("after-init", "Decouple the command when MPI_Init returns: the same as --when init"),
    group = ArgGroup::new("moment").args(["now", "after-init", "when"]).conflicts_with("running")
)]
pub struct Options {
    /// Cores to choose from: a list 1-3,5, a mask 0x2e, or auto (all compute cores)
    #[arg(short, long, value_name = "LIST", default_value = "auto", allow_hyphen_values = true, value_parser = cores)]
    #[serde(with = "list_as_text")]
    pub cores: CoreList,
    /// Which threads: main or all; of a command also a number, with -p TIDs [default: main, or the
    /// thread that computes while main waits]
    #[arg(short, long, value_name = "main|all|N|TID,...")]
    pub threads: Option<NamedThreads>,
    /// When the command is decoupled; `steady`: only while it computes, and once it is long enough to pay for that
    #[arg(long, value_name = "now|init|steady", hide_possible_values = true)]
    #[arg(default_value_ifs([("now", "true", "now"), ("after-init", "true", "init")]))]
    pub when: Option<Moment>,
    /// What to do if it cannot be decoupled: require (fail), prefer (warn, run on Linux), off (do not try)
    #[arg(long, value_name = "POLICY", hide_possible_values = true, overrides_with = "policy")]
    pub policy: Option<Policy>,
    /// Use cores that this process reserved (see corectl reserve)
    #[arg(long, value_name = "PID", value_parser = value_parser!(i32).range(1..))]
    pub reservation: Option<i32>,
    /// Memory that the program has from the start, free of faults: 512M, 2G, or 2G@1 from NUMA node 1
    #[arg(short, long, value_name = "SIZE[@NODE]", conflicts_with = "running")]
    pub memory: Option<Memory>,
    /// Let malloc keep freed memory: fewer system calls and faults, but more memory in use. --memory implies it
    #[arg(long, conflicts_with = "running")]
    keep_heap: bool,
    /// Whether the core answers getpid, sched_yield, futex wakes without waiters, idle polls and clock() itself: on or off
    #[arg(long, value_name = "on|off", default_value = "on", action = ArgAction::Set)]
    #[arg(value_parser = PossibleValuesParser::new(["on", "off"]).map(|word| word == "on"))]
    local: bool,
    /// Have a service core execute the system calls and faults. They take longer, but leave the caches to the program
    #[arg(long)]
    pub remote_calls: bool,
    /// Number of threads that take turns on a core: a thread that waits for Linux, or yields, lets
    /// the next one run
    #[arg(long, value_name = "N", default_value_t = 1, conflicts_with = "running")]
    #[arg(value_parser = value_parser!(u32).range(1..=abi::TURNS_MAX as i64))]
    pub per_core: u32,
    /// With --per-core: let the next one run after so many microseconds in any case [default: 10000]
    #[arg(long, value_name = "US", value_parser = value_parser!(u32).range(1..=i64::from(Manner::LONGEST_SLICE)))]
    pub slice: Option<u32>,
    /// Small messages through pipes and Unix sockets go straight to another program that has this option
    #[arg(long, conflicts_with = "running")]
    pub channels: bool,
    /// Tell where the job's time went, and keep a file for each rank in this folder. `fwq report` joins the files
    #[arg(long, value_name = "FOLDER", conflicts_with = "running")]
    pub account: Option<String>,
    /// Say what would be done, and do nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Say what is done
    #[arg(short, long)]
    pub verbose: bool,
}

fn short_for_when(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
}

/// `auto` is the empty list.
fn cores(text: &str) -> Result<CoreList, Error> {
    match text {
        "auto" => Ok(CoreList::default()),
        _ => text.parse().map_err(|reason| Error::List { text: text.into(), reason }),
    }
}

impl Options {
    pub fn policy(&self) -> Policy {
        self.policy.unwrap_or_default()
    }

    /// The threads of a command. With `-p` the numbers are TIDs instead.
    pub fn threads(&self) -> Threads {
        match &self.threads {
            None | Some(NamedThreads::Main) => Threads::Main,
            Some(NamedThreads::All) => Threads::All,
            Some(NamedThreads::Numbers(numbers)) => {
                numbers.first().map_or(Threads::All, |&count| Threads::Count(count))
            }
        }
    }

    /// Whether the affinity at the moment of a move chooses the core, and not the position in a list.
    pub fn is_by_affinity(&self) -> bool {
        self.cores.is_empty() && self.per_core == 1
    }

    /// Whether the core goes from a thread that waits to the one that does the work.
    pub fn follows_work(&self) -> bool {
        self.threads != Some(NamedThreads::Main) && self.per_core == 1
    }

    /// Whether the job's watcher moves the threads, when they have become calm.
    pub fn is_steady(&self) -> bool {
        self.when == Some(Moment::Steady)
    }

    /// Whether the heap keeps freed memory.
    pub fn keeps_heap(&self) -> bool {
        self.keep_heap || self.memory.is_some()
    }

    pub fn manner(&self) -> Manner {
        let slice_us = self.slice.unwrap_or(SLICE_US);
        Manner { local_calls: self.local, remote_calls: self.remote_calls, per_core: self.per_core, slice_us }
    }
}

/// The reaction if a thread cannot be decoupled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Deserialize, Serialize)]
pub enum Policy {
    /// An error: the command does not start, or is ended
    #[default]
    Require,
    /// A warning: the command runs undecoupled
    Prefer,
    /// Decoupling is not tried
    Off,
}

impl Policy {
    /// The policy that the user has chosen by the `option`, or else by the environment.
    pub fn chosen(option: Option<Self>) -> Result<Option<Self>, Error> {
        let (None, Ok(text)) = (option, std::env::var(POLICY_VARIABLE)) else { return Ok(option) };
        let wrong = |_| Error::Usage(format!("{POLICY_VARIABLE}: '{text}' is not a policy: require, prefer or off"));
        ValueEnum::from_str(&text, false).map(Some).map_err(wrong)
    }
}

impl fmt::Display for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Deserialize, Serialize)]
pub enum Moment {
    Now,
    Init,
    Steady,
}

/// The value of `--threads`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub enum NamedThreads {
    Main,
    All,
    /// One number of threads, or with `-p` their TIDs.
    Numbers(Vec<u32>),
}

impl FromStr for NamedThreads {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = |word: &str| {
            let number = word.parse::<i32>().ok().filter(|&number| number > 0).map(i32::cast_unsigned);
            number.ok_or_else(|| format!("'{word}' is not main, all, a number of threads, or a TID"))
        };
        match text {
            "main" => Ok(Self::Main),
            "all" => Ok(Self::All),
            _ => text.split(',').map(number).collect::<Result<_, _>>().map(Self::Numbers),
        }
    }
}

/// Keeps a long list short in the environment: `1-255`.
pub(crate) mod list_as_text {
    use cores::CoreList;
    use serde::{Deserialize, Deserializer, Serializer, de};

    pub fn serialize<S: Serializer>(list: &CoreList, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(list)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<CoreList, D::Error> {
        CoreList::from_sysfs(&String::deserialize(from)?).map_err(de::Error::custom)
    }
}
