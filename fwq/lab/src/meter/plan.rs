//! The plan of a measurement: the checked options, and the script that a system runs.

use crate::MPIRUN_IN_STORM;
use crate::name;
use crate::report::Activity;
use anyhow::{Result, bail};
use fwq::engine::Mode;
use mk_build::split::Split;
use mk_emulator::job::with_variables;
use mk_emulator::place::{LOCK_LIBRARY, Place};
use mk_emulator::system::System;

/// One call of mpi-fwq within a boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Single {
    /// Its number in the meter's records and its files' names.
    pub id: u8,
    pub mode: Mode,
    pub activity: Activity,
}

impl Single {
    /// The options of mpi-fwq for this call.
    pub fn options(&self) -> String {
        let free = if self.activity == Activity::Free { " --free 16" } else { "" };
        format!("--mode {} --run-id {}{free}", name(self.mode), self.id)
    }
}

/// The measurement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub split: Split,
    pub ranks: u32,
    /// Threads of each rank.
    pub threads: u32,
    pub samples: u32,
    /// The least length of a run under the storm, if each activity must run within the quanta.
    pub storm_seconds: Option<u32>,
    pub work: u32,
    pub warmup: u32,
    pub modes: Vec<Mode>,
    pub activities: Vec<Activity>,
    /// Whether Linux's events on the ranks' cores are kept.
    pub events: bool,
    /// Whether libftcoll has the barriers, in memory that the nodes share.
    pub shared_memory: bool,
    /// Whether the module hides the memory of compute cores from Linux.
    pub guarded: bool,
}

/// Linux's trace events on the ranks' cores. `irq_vectors` is left out: to trace it, Linux patches
/// the entry of the interrupts by which it announces patches to other cores, and QEMU 7.2 fails at
/// that.
const EVENTS: &str = "timer/hrtimer_expire_entry timer/hrtimer_expire_exit irq sched/sched_switch raw_syscalls";

/// The cgroup of the isolated partition, which set-up.sh makes.
const PARTITION: &str = "/sys/fs/cgroup/ranks";

impl Plan {
    /// Refuses what cannot be measured, before anything is built.
    pub fn check(&self) -> Result<()> {
        if !(10..=2_000_000).contains(&self.samples) {
            bail!("--samples {}: 10 to 2000000", self.samples);
        }
        if !(3..=30).contains(&self.work) {
            bail!("--work {}: 3 to 30 (the quantum is 2^WORK turns of the loop)", self.work);
        }
        Ok(())
    }

    /// How many threads all ranks have.
    pub fn all_threads(&self) -> usize {
        self.ranks as usize * self.threads as usize
    }

    /// Whether gossip-mgr or one of its libraries takes part.
    pub fn needs_manager(&self) -> bool {
        self.shared_memory || self.activities.contains(&Activity::Gossip)
    }

    /// The same measurement in parts of one mode and one activity each.
    pub fn parts(&self) -> impl Iterator<Item = Plan> + '_ {
        self.singles().into_iter().map(|Single { mode, activity, .. }| Plan {
            modes: vec![mode],
            activities: vec![activity],
            ..self.clone()
        })
    }

    /// All calls of mpi-fwq in one boot.
    pub fn singles(&self) -> Vec<Single> {
        let mut singles = Vec::new();
        for activity in &self.activities {
            for mode in &self.modes {
                singles.push(Single { id: singles.len() as u8, mode: *mode, activity: *activity });
            }
        }
        singles
    }

    pub fn place(&self, system: System) -> Place {
        Place { is_guarded: self.guarded && system == System::WholeCores, ..Place::new(system, self.split) }
    }

    /// The command that measures with the ranks on `nodes` machines; options that say which run it is follow.
    pub fn command(&self, system: System, nodes: u32) -> String {
        // 0 avoids system calls between the quanta (docs/meter.md). But a rank that waits for
        // another node must look for its connection, and with 0 it does so only once a minute.
        let tick = if nodes > 1 { 100_000 } else { 0 };
        let mpirun = if self.activities.contains(&Activity::Storm) { MPIRUN_IN_STORM } else { "mpirun" };
        let mut mpirun =
            format!("{mpirun} --mca mpi_yield_when_idle 0 --mca mpi_event_tick_rate {tick} -n {}", self.ranks * nodes);
        if self.shared_memory {
            // A long time limit: a rank may be silent only because the host is busy or its node's
            // storm is late.
            mpirun.push_str(" -x LD_PRELOAD=libftcoll.so -x FTCOLL_TIMEOUT_MS=3600000");
        }
        let place = self.place(system);
        let (service, cpus) = (
            place.cpus(self.split.service.cores()),
            place.cpus(self.split.compute().into_iter().take(self.all_threads())),
        );
        let lock = if system.is_confined() {
            format!("env LD_PRELOAD={LOCK_LIBRARY}{}", if self.shared_memory { ":libftcoll.so" } else { "" })
        } else {
            String::new()
        };
        let launcher = match system {
            _ if system.decouples() => format!("{mpirun} decouple -t {} mpi-fwq", self.threads),
            System::Partition => format!(
                r#"taskset -c {service} {mpirun} --host localhost:{} --bind-to none sh -c 'echo $$ >{PARTITION}/cgroup.procs && exec "$@"' sh mpi-fwq --cpus {cpus}"#,
                self.ranks
            ),
            // The launcher stays on the service cores, as where ranks are decoupled; mpi-fwq binds the threads that measure.
            _ => {
                let cpus = vec![cpus; nodes as usize].join(",");
                format!("taskset -c {service} {mpirun} --bind-to none {lock} mpi-fwq --cpus {cpus}")
            }
        };
        let (samples, work, warmup, threads) = (self.samples, self.work, self.warmup, self.threads);
        format!("{launcher} --threads {threads} --samples {samples} --work {work} --warmup {warmup}")
    }

    /// The script for a system that runs under Linux.
    pub fn script(&self, system: System) -> String {
        let command = self.command(system, 1);
        // On Tacet, a core that no rank needs changes hands all the time during the storm.
        let spare = match self.split.compute().get(self.all_threads()..) {
            Some([.., last]) if system == System::BootMode => format!("--spare {last}"),
            _ => String::new(),
        };
        // A slow activity may end only one operation, so that one must begin within the quanta.
        let storm = if self.storm_seconds.is_some() { spare + " --hold --hurry" } else { spare };
        let (events, traces) = match system {
            _ if !self.events => ("", String::new()),
            // Events of decoupled threads come from Linux's CPUs.
            System::BootMode => ("decouple", "trace".to_owned()),
            _ => {
                let ranks = &self.split.compute()[..self.all_threads()];
                (EVENTS, Vec::from_iter(ranks.iter().map(|core| format!("per_cpu/cpu{core}/trace"))).join(" "))
            }
        };
        let variables = [("EVENTS", events), ("TRACES", &traces), ("STORM", &storm), ("COMMAND", &command)];
        let mut script = with_variables(&variables, include_str!("job.sh"));
        for single in self.singles() {
            let (Single { id, mode, activity }, mut options) = (&single, single.options());
            if *activity == Activity::Storm {
                options.push_str(&format!(" --meet /run/meet-{id}"));
                options.extend(self.storm_seconds.map(|seconds| format!(" --min-seconds {seconds}")));
            }
            script.push_str(&format!("measure {id} {} {} '{options}'\n", name(*mode), activity.title()));
        }
        script + "finish\n"
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use mk_build::split::Service;

    pub fn plan() -> Plan {
        Plan {
            split: Split { cores: 3, service: Service::first(1) },
            ranks: 2,
            threads: 1,
            samples: 1000,
            storm_seconds: None,
            work: 16,
            warmup: 10,
            modes: vec![Mode::Step, Mode::Start],
            activities: vec![Activity::Quiet, Activity::Storm],
            events: false,
            shared_memory: false,
            guarded: false,
        }
    }

    #[test]
    fn absurd_values_are_refused() {
        assert!(plan().check().is_ok());
        assert!(Plan { samples: 0, ..plan() }.check().is_err());
        assert!(Plan { work: 31, ..plan() }.check().is_err());
    }

    #[test]
    fn each_call_has_a_number_of_its_own() {
        let numbers: Vec<u8> = plan().singles().iter().map(|single| single.id).collect();
        assert_eq!(numbers, [0, 1, 2, 3]);
        let script = plan().script(System::Stock);
        assert!(script.contains("measure 3 start storm") && script.contains("--cpus 1-2"));
        assert!(!script.contains("--spare"));
    }

    #[test]
    fn a_core_that_no_rank_needs_is_moved_to_and_fro_in_the_storm() {
        let four = Split { cores: 4, service: Service::first(1) };
        assert!(Plan { split: four, ..plan() }.script(System::BootMode).contains("--spare 3"));
        assert!(!plan().script(System::BootMode).contains("--spare"));
    }

    #[test]
    fn the_shell_understands_the_script_with_and_without_events() {
        for events in [false, true] {
            for system in [System::Tuned, System::BootMode] {
                let script = Plan { events, ..plan() }.script(system);
                let status = std::process::Command::new("sh").args(["-n", "-c", &script]).status().unwrap();
                assert!(status.success(), "{script}");
                assert_ne!(script.starts_with("EVENTS=''\n"), events);
            }
        }
        let script = Plan { events: true, ..plan() }.script(System::Stock);
        assert!(script.contains("TRACES='per_cpu/cpu1/trace per_cpu/cpu2/trace'"), "{script}");
    }

    #[test]
    fn only_the_storm_excuses_an_mpi_finalize_that_mpirun_has_not_seen() {
        let excused = |plan: Plan| plan.script(System::WholeCores).contains(MPIRUN_IN_STORM);
        assert!(excused(plan()) && !excused(Plan { activities: vec![Activity::Quiet], ..plan() }));
    }

    #[test]
    fn mpirun_survives_sigpipe_under_the_storm_and_keeps_its_status() {
        let stand_in = MPIRUN_IN_STORM.replace("mpirun", "sh -c 'kill -PIPE $$; exit 7'");
        assert_eq!(std::process::Command::new("sh").args(["-c", &stand_in]).status().unwrap().code(), Some(7));
    }

    #[test]
    fn parts_are_one_run_each() {
        let parts: Vec<Plan> = plan().parts().collect();
        assert!(parts.len() == 4 && parts.iter().all(|part| part.singles().len() == 1));
    }
}
