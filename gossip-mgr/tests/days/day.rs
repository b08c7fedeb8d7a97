//! The events of a day, and the conditions that must hold in the evening.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::chown;
use std::path::PathBuf;
use std::process::Child;
use std::time::Duration;

use gossip_core::rng::Rng;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::common::wait_for;
use crate::ranks::Work;
use crate::site::{Machine, NODES, Site};

/// The second user, where this process may become one.
const OTHER_USER: u32 = 4711;
/// Starts of a job on one day. Each fault ends a few at most.
const MOST_STARTS: u32 = 200;

/// A job of today.
struct Job {
    site: usize,
    /// Under `gossip-mgr job run` if it has a name; else a case of a study, which the user starts and starts again.
    name: Option<&'static str>,
    folder: PathBuf,
    /// The nodes of a case's ranks.
    on: Vec<usize>,
    ranks: u32,
    work: Work,
    child: Option<Child>,
    starts: u32,
    is_done: bool,
}

impl Drop for Job {
    fn drop(&mut self) {
        self.kill();
        if let Some(child) = &mut self.child {
            let _ = child.wait();
        }
    }
}

impl Job {
    fn log(&self) -> PathBuf {
        self.folder.join("log")
    }

    fn start(&mut self, site: &Site) {
        self.starts += 1;
        let text = || fs::read_to_string(self.log()).unwrap_or_default();
        assert!(self.starts < MOST_STARTS, "{:?} does not come to its end:\n{}", self.folder, text());
        let arguments = self.work.arguments();
        let mut command = match self.name {
            Some(name) => {
                let mut command = site.command("gossip-mgr");
                command.args(["job", "run", "--name", name, "-r", &self.ranks.to_string(), "--config"]);
                command.arg(site.config(0)).arg("--").args(arguments);
                command
            }
            None => {
                let mut command = site.command("mpirun");
                for (at, &node) in self.on.iter().enumerate() {
                    let socket = format!("GOSSIP_CHECKPOINT_SOCKET={}", site.agent(node).display());
                    let script = format!("export {socket} && exec {}", arguments.join(" "));
                    command.args((at > 0).then_some(":")).args(["-n", "1", "sh", "-c", &script]);
                }
                command
            }
        };
        // A kill may hit a job that has written its result, or has ended in order. Its user then says that it goes on.
        if text().contains("ends at step") {
            command.env("GOSSIP_CONTINUE", "1");
        }
        let log = File::options().create(true).append(true).open(self.log()).unwrap();
        self.child = Some(command.current_dir(&self.folder).stderr(log).spawn().unwrap());
    }

    /// The processes that a kill may hit: the one that was started, and what it started.
    fn pids(&self) -> Vec<i32> {
        let Some(child) = &self.child else { return Vec::new() };
        let children = format!("/proc/{0}/task/{0}/children", child.id());
        let below = fs::read_to_string(children).unwrap_or_default();
        std::iter::once(child.id() as i32).chain(below.split_whitespace().filter_map(|pid| pid.parse().ok())).collect()
    }

    /// Ends all of it at once.
    fn kill(&self) {
        for pid in self.pids().into_iter().rev() {
            // It may have ended by itself.
            let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        }
    }

    /// Whether it is done; if it has ended without being done it is started again.
    fn look(&mut self, site: &Site) -> bool {
        if let Some(child) = &mut self.child
            && let Some(status) = child.try_wait().unwrap()
        {
            self.child = None;
            self.is_done = status.success();
        }
        if !self.is_done && self.child.is_none() {
            self.start(site);
        }
        self.is_done
    }

    fn check(&self, was_wiped: bool) {
        let text = fs::read_to_string(self.log()).unwrap_or_default();
        let result = fs::read_to_string(&self.work.result).unwrap_or_default();
        assert!(!text.contains("MIXED"), "{:?} saw another run's data:\n{text}", self.folder);
        assert_eq!(result, self.work.expected(self.ranks), "{:?}:\n{text}", self.folder);
        // Nothing that was complete is lost without a word.
        let mut has_checkpoint = false;
        for line in text.lines() {
            let is_new = line.ends_with("begins at step 0");
            assert!(!(is_new && has_checkpoint) || was_wiped, "{:?} starts over without a word:\n{text}", self.folder);
            has_checkpoint |= line.contains("has checkpoint");
        }
    }
}

/// Lives so many days, one after the other, with the same nodes.
pub fn live(days: u64, seed: u64) {
    let machine = Machine::new();
    let is_root = nix::unistd::geteuid().is_root();
    let mut sites = vec![Site::new(&machine, "a", None)];
    sites.extend(is_root.then(|| Site::new(&machine, "b", Some(OTHER_USER))));
    let mut faults = 0;
    for day in 0..days {
        let mut rng = Rng::new(seed, day);
        faults += one(&machine, &mut sites, &mut rng, day);
        if (day + 1) % 10 == 0 || day + 1 == days {
            println!("seed {seed}: {} days, {faults} faults, every result as undisturbed", day + 1);
        }
    }
}

fn jobs(machine: &Machine, sites: &[Site], rng: &mut Rng, day: u64) -> Vec<Job> {
    let mut jobs = Vec::new();
    for (at, site) in sites.iter().enumerate() {
        // Each day has new input under the same names, in the same folders.
        for (name, folder) in [(Some("same"), "named"), (None, "case1"), (None, "case2")] {
            let folder = site.folder.join(folder);
            let _ = fs::remove_dir_all(&folder);
            fs::create_dir(&folder).unwrap();
            if at > 0 {
                chown(&folder, Some(OTHER_USER), Some(OTHER_USER)).unwrap();
            }
            let first = rng.below(NODES as u64) as usize;
            let on = vec![first, (first + 1) % NODES];
            let work = Work { input: rng.next(), steps: 20 + rng.below(60) as u32, result: folder.join("result") };
            let ranks = if name.is_some() { 2 + rng.below(3) as u32 } else { 2 };
            let (child, starts) = (None, 0);
            jobs.push(Job { site: at, name, folder, on, ranks, work, child, starts, is_done: false });
        }
    }
    assert!(machine.at("bin").exists(), "day {day}");
    jobs
}

/// A day; how many faults it had.
fn one(machine: &Machine, sites: &mut [Site], rng: &mut Rng, day: u64) -> u64 {
    let mut jobs = jobs(machine, sites, rng, day);
    let mut wiped = vec![BTreeSet::new(); sites.len()];
    let pause = |rng: &mut Rng| std::thread::sleep(Duration::from_millis(rng.below(120)));
    // Nodes boot in any order, and users do not wait for all of them.
    let mut morning: Vec<(usize, usize)> =
        (0..sites.len()).flat_map(|site| (0..NODES).map(move |node| (site, node))).collect();
    rng.shuffle(&mut morning);
    let early = rng.below(morning.len() as u64) as usize;
    for (at, &(site, node)) in morning.iter().enumerate() {
        if at == early {
            jobs.iter_mut().for_each(|job| job.start(&sites[job.site]));
        }
        sites[site].start(node);
        pause(rng);
    }
    let faults = 2 + rng.below(6);
    for _ in 0..faults {
        pause(rng);
        let site = rng.below(sites.len() as u64) as usize;
        let node = rng.below(NODES as u64) as usize;
        match rng.below(9) {
            0..=2 => {
                let at = rng.below(jobs.len() as u64) as usize;
                let pids = jobs[at].pids();
                let hit = rng.below(pids.len().max(1) as u64) as usize;
                if let Some(&pid) = pids.get(hit) {
                    let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
                }
            }
            3 | 4 => {
                let signal = if rng.below(2) == 0 { Signal::SIGTERM } else { Signal::SIGKILL };
                sites[site].stop(node, signal);
                pause(rng);
                sites[site].start(node);
            }
            // A power cut: the ranks are gone with the nodes, which boot one after the other.
            5 => {
                for job in jobs.iter().filter(|job| job.site == site) {
                    job.kill();
                }
                (0..NODES).for_each(|node| sites[site].stop(node, Signal::SIGKILL));
                for job in jobs.iter_mut().filter(|job| job.site == site && !job.is_done) {
                    job.look(&sites[site]);
                }
                for step in 0..NODES {
                    pause(rng);
                    sites[site].start((node + step) % NODES);
                }
            }
            // One node's store is gone for good. Not all on one day: some node must know which runs have ended.
            6 if wiped[site].contains(&node) || wiped[site].len() + 1 < NODES => {
                sites[site].stop(node, Signal::SIGKILL);
                sites[site].wipe(node);
                wiped[site].insert(node);
                pause(rng);
                sites[site].start(node);
            }
            7 => machine.mount(rng.below(2) == 0),
            _ => sites[site].fill(node, rng.below(2) == 0),
        }
        for job in &mut jobs {
            job.look(&sites[job.site]);
        }
    }
    machine.mount(true);
    for site in &*sites {
        (0..NODES).for_each(|node| site.fill(node, false));
    }
    wait_for("the end of all jobs", || {
        sites.iter_mut().for_each(Site::check);
        // Each job is looked at, also behind one that still runs.
        let running = jobs.iter_mut().map(|job| job.look(&sites[job.site])).filter(|ended| !ended).count();
        (running == 0).then_some(())
    });
    jobs.iter().for_each(|job| job.check(!wiped[job.site].is_empty()));
    // Some nodes are shut down in order, some are switched off.
    for &(site, node) in &morning {
        sites[site].stop(node, if rng.below(2) == 0 { Signal::SIGTERM } else { Signal::SIGKILL });
    }
    faults
}
