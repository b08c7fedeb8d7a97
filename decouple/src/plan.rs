//! The plan: instructions from `decouple` to the preload library, in one environment variable.

use crate::driver::Manner;
use crate::memory::Memory;
use cores::CoreList;
use std::fmt;
use std::str::FromStr;

/// The environment variable that carries a [`Plan`].
pub const VARIABLE: &str = "DECOUPLE_PLAN";

/// The environment variable that sets the policy if no option does.
pub const POLICY_VARIABLE: &str = "DECOUPLE";

/// A rank has a memory file of this name open while it is inside MPI_Init. The job's watcher leaves the rank alone then.
pub const IN_MPI_INIT: &std::ffi::CStr = c"decouple-in-mpi-init";

/// The reaction if a thread cannot be decoupled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Policy {
    /// An error: the command does not start, or is ended.
    #[default]
    Require,
    /// A warning: the command runs undecoupled.
    Prefer,
    /// Decoupling is not tried.
    Off,
}

/// Which threads of a command are decoupled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Threads {
    #[default]
    Main,
    /// All: the main thread, and the threads that it starts after it was decoupled. If there are
    /// more threads than cores, some run on Linux.
    All,
    /// So many, including the main thread. All others run on Linux.
    Count(u32),
}

impl Threads {
    /// The number of threads, if the user has given one.
    pub fn count(self) -> Option<usize> {
        if let Threads::Count(count) = self { Some(count as usize) } else { None }
    }
}

/// When the thread is decoupled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// Before `main`.
    Now,
    /// When MPI_Init returns.
    AfterInit,
}

/// The place where the preload library notes that one of the command's processes has reached the moment of the move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    Unneeded,
    /// An event of the module's job.
    Job,
    /// An inherited memory file. The inode identifies the file, since the descriptor may have been closed and reused.
    File {
        fd: i32,
        inode: u64,
    },
}

/// The instructions of one `decouple COMMAND`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The process that `decouple` became; its children inherit the variable.
    pub pid: i32,
    pub when: When,
    pub policy: Policy,
    pub threads: Threads,
    /// The cores to try, in this order.
    pub cores: CoreList,
    /// Without `auto`: the rest of the list, for a thread of a rank whose core another rank has taken.
    pub spare: CoreList,
    pub reservation: Option<i32>,
    /// Memory that the heap gets when the program is decoupled.
    pub memory: Option<Memory>,
    pub manner: Manner,
    pub mark: Mark,
    pub verbose: bool,
    /// The affinity at the moment of a move chooses the core, and `cores` only tells the block for threads.
    pub auto: bool,
    /// The core goes from a thread that waits to the one that does the work.
    pub follows_work: bool,
    /// The job's watcher moves the threads, when they have become calm.
    pub steady: bool,
    /// The heap keeps freed memory.
    pub keeps_heap: bool,
    /// With whole cores: the number of CPUs that are online between jobs.
    pub cpus: Option<usize>,
}

impl FromStr for Policy {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "require" => Ok(Policy::Require),
            "prefer" => Ok(Policy::Prefer),
            "off" => Ok(Policy::Off),
            other => Err(format!("'{other}' is not a policy: require, prefer or off")),
        }
    }
}

impl fmt::Display for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Policy::Require => "require",
            Policy::Prefer => "prefer",
            Policy::Off => "off",
        })
    }
}

impl FromStr for Threads {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match (text, text.parse()) {
            ("main", _) => Ok(Threads::Main),
            ("all", _) => Ok(Threads::All),
            (_, Ok(count)) if count > 0 => Ok(Threads::Count(count)),
            _ => Err(format!("'{text}' is not main, all, or a number of threads")),
        }
    }
}

impl fmt::Display for Threads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Threads::Main => f.write_str("main"),
            Threads::All => f.write_str("all"),
            Threads::Count(count) => write!(f, "{count}"),
        }
    }
}

impl Plan {
    /// Whether the command was given `core`, also as a spare one.
    pub fn has_core(&self, core: u32) -> bool {
        self.cores.contains(core) || self.spare.contains(core)
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let when = match self.when {
            When::Now => "now",
            When::AfterInit => "init",
        };
        write!(f, "pid={} when={when} policy={} threads={}", self.pid, self.policy, self.threads)?;
        let Manner { local_calls, remote_calls, per_core, slice_us } = self.manner;
        write!(f, " cores={} local={local_calls} remote={remote_calls}", self.cores)?;
        write!(f, " per-core={per_core} slice={slice_us}")?;
        match self.mark {
            Mark::Unneeded => {}
            Mark::Job => f.write_str(" mark=job")?,
            Mark::File { fd, inode } => write!(f, " mark={fd}:{inode}")?,
        }
        write!(f, " verbose={} heap={}", u8::from(self.verbose), self.keeps_heap)?;
        if !self.spare.is_empty() {
            write!(f, " spare={}", self.spare)?;
        }
        self.cpus.map_or(Ok(()), |cpus| write!(f, " cpus={cpus}"))?;
        write!(f, " auto={} follow={} steady={}", self.auto, self.follows_work, self.steady)?;
        self.reservation.map_or(Ok(()), |holder| write!(f, " reservation={holder}"))?;
        self.memory.map_or(Ok(()), |memory| write!(f, " memory={memory}"))
    }
}

impl FromStr for Plan {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        fn parse<T: FromStr>(value: Option<&str>, key: &str) -> Result<T, String> {
            let value = value.ok_or_else(|| format!("{key} is missing"))?;
            value.parse().map_err(|_| format!("{key}={value} is wrong"))
        }
        let items = Vec::from_iter(text.split(' ').filter_map(|item| item.split_once('=')));
        let get = |key: &str| items.iter().find(|(k, _)| *k == key).map(|&(_, value)| value);
        let mark = match get("mark") {
            None => Mark::Unneeded,
            Some("job") => Mark::Job,
            Some(mark) => {
                let (fd, inode) = mark.split_once(':').ok_or_else(|| format!("mark={mark} is wrong"))?;
                Mark::File { fd: parse(Some(fd), "mark")?, inode: parse(Some(inode), "mark")? }
            }
        };
        Ok(Plan {
            pid: parse(get("pid"), "pid")?,
            when: match get("when") {
                Some("now") => When::Now,
                Some("init") => When::AfterInit,
                other => return Err(format!("when={} is wrong", other.unwrap_or_default())),
            },
            policy: parse(get("policy"), "policy")?,
            threads: parse(get("threads"), "threads")?,
            cores: parse(get("cores"), "cores")?,
            spare: get("spare").map(|spare| parse(Some(spare), "spare")).transpose()?.unwrap_or_default(),
            reservation: get("reservation").map(|holder| parse(Some(holder), "reservation")).transpose()?,
            memory: get("memory").map(|memory| parse(Some(memory), "memory")).transpose()?,
            manner: Manner {
                local_calls: parse(get("local"), "local")?,
                remote_calls: parse(get("remote"), "remote")?,
                per_core: parse(get("per-core"), "per-core")?,
                slice_us: parse(get("slice"), "slice")?,
            },
            mark,
            keeps_heap: get("heap") == Some("true"),
            cpus: get("cpus").map(|cpus| parse(Some(cpus), "cpus")).transpose()?,
            verbose: get("verbose") == Some("1"),
            auto: get("auto") == Some("true"),
            follows_work: get("follow") == Some("true"),
            steady: get("steady") == Some("true"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan() -> Plan {
        Plan {
            pid: 12,
            when: When::AfterInit,
            policy: Policy::Prefer,
            threads: Threads::Count(2),
            cores: "2,1".parse().unwrap(),
            spare: "4,3".parse().unwrap(),
            reservation: Some(9),
            memory: Some(Memory { bytes: 1 << 30, node: Some(1) }),
            manner: Manner { local_calls: false, remote_calls: true, per_core: 4, slice_us: 500 },
            mark: Mark::File { fd: 5, inode: 1234 },
            keeps_heap: true,
            cpus: Some(8),
            verbose: true,
            auto: true,
            follows_work: false,
            steady: true,
        }
    }

    #[test]
    fn a_plan_survives_the_environment() {
        let other = Plan {
            when: When::Now,
            reservation: None,
            memory: None,
            manner: Manner::default(),
            verbose: false,
            mark: Mark::Unneeded,
            cpus: None,
            spare: CoreList::default(),
            threads: Threads::All,
            ..plan()
        };
        for plan in [plan(), other, Plan { mark: Mark::Job, ..plan() }] {
            assert_eq!(plan.to_string().parse::<Plan>().unwrap(), plan);
        }
    }

    #[test]
    fn a_damaged_plan_is_refused_with_the_reason() {
        let text = plan().to_string();
        assert_eq!(text.replace("pid=12", "").parse::<Plan>().unwrap_err(), "pid is missing");
        assert_eq!(text.replace("cores=2,1", "cores=x").parse::<Plan>().unwrap_err(), "cores=x is wrong");
        assert_eq!(text.replace("when=init", "when=later").parse::<Plan>().unwrap_err(), "when=later is wrong");
    }

    #[test]
    fn an_unknown_policy_names_the_known_ones() {
        assert_eq!("maybe".parse::<Policy>().unwrap_err(), "'maybe' is not a policy: require, prefer or off");
    }
}
