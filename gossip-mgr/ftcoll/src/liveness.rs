//! Which processes of this machine live.

use std::fs;

use gossip_core::collective::Rank;
use nix::errno::Errno;
use nix::sys::signal::kill;
use nix::unistd::Pid;
use procfs::FromRead;
use procfs::process::Stat;

/// Identifies a process among all others of its machine, as long as the machine is up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Machine and its pid namespace.
    machine: u64,
    pid: u32,
    /// When it was started, in ticks: another may get the same pid later.
    started: u64,
}

impl Identity {
    /// This process.
    pub fn own() -> Self {
        let pid = std::process::id();
        let machine = namespace("pid");
        Self { machine, pid, started: state(pid).map_or(0, |(_, started)| started) }
    }

    /// For the others.
    pub fn to_words(self) -> [u64; 3] {
        [self.machine, u64::from(self.pid), self.started]
    }

    /// From another.
    pub fn from_words([machine, pid, started]: [u64; 3]) -> Self {
        Self { machine, pid: pid as u32, started }
    }

    /// Whether the process lives; none if it is on another machine than `own`.
    pub fn lives(self, own: Self) -> Option<bool> {
        (self.machine == own.machine).then(|| match state(self.pid) {
            // One that is dead and not yet waited for says nothing any more.
            Some((lives, started)) => lives && started == self.started,
            // /proc may hide other users' processes.
            None => kill(Pid::from_raw(self.pid as i32), None) == Err(Errno::EPERM),
        })
    }
}

/// A number for this machine and this process's namespace of a kind.
pub fn namespace(kind: &str) -> u64 {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let namespace = fs::read_link(format!("/proc/self/ns/{kind}")).unwrap_or_default();
    // FNV-1a: equal texts give equal numbers on all nodes, whoever built the program.
    let bytes = boot.bytes().chain(namespace.to_string_lossy().into_owned().into_bytes());
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3))
}

/// Whether a process lives, and when it was started.
fn state(pid: u32) -> Option<(bool, u64)> {
    let stat = Stat::from_file(format!("/proc/{pid}/stat")).ok()?;
    // The first thread may end, or be killed, before the others.
    Some((!matches!(stat.state, 'Z' | 'X') || stat.num_threads > 1, stat.starttime))
}

/// All ranks' processes.
pub struct Liveness {
    own: Identity,
    all: Vec<Identity>,
}

impl Liveness {
    /// This process.
    pub fn own(&self) -> Identity {
        self.own
    }

    /// That of each rank.
    pub fn all(&self) -> &[Identity] {
        &self.all
    }

    /// With the identity that each rank has told.
    pub fn new(own: Identity, all: Vec<Identity>) -> Self {
        Self { own, all }
    }

    /// How many are on this machine.
    pub fn count_here(&self) -> usize {
        (0..self.all.len() as Rank).filter(|&rank| self.is_here(rank)).count()
    }

    /// Whether a rank is on this machine.
    pub fn is_here(&self, rank: Rank) -> bool {
        self.all.get(rank as usize).is_some_and(|known| known.machine == self.own.machine)
    }

    /// Whether all are on this machine.
    pub fn knows_all(&self) -> bool {
        self.all.iter().all(|known| known.machine == self.own.machine)
    }

    /// Whether a rank lives; none if it is on another machine.
    pub fn of(&self, rank: Rank) -> Option<bool> {
        self.all.get(rank as usize)?.lives(self.own)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_lives_until_it_is_killed_and_its_pid_alone_is_not_it() {
        let mut child = std::process::Command::new("sleep").arg("600").spawn().unwrap();
        let own = Identity::own();
        let (_, started) = state(child.id()).unwrap();
        let of_child = Identity { pid: child.id(), started, ..own };
        let other = Identity { started: started + 1, ..of_child };
        let far = Identity { machine: !own.machine, ..of_child };
        let all = [own, of_child, other, far].map(|identity| Identity::from_words(identity.to_words()));
        let liveness = Liveness::new(own, all.to_vec());
        assert_eq!([0, 1, 2, 3].map(|rank| liveness.of(rank)), [Some(true), Some(true), Some(false), None]);
        child.kill().unwrap();
        // It is a zombie until it is waited for, or soon will be.
        while liveness.of(1) == Some(true) {
            std::thread::yield_now();
        }
        child.wait().unwrap();
        assert_eq!(liveness.of(1), Some(false));
    }
}
