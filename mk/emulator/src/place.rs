//! A system on a machine: the CPUs of its ranks, the arguments of its kernel, and its set-up. Every verb that boots takes
//! them from here, so a system is the same wherever it is measured.

use crate::parallel::HIDE_CX16;
use crate::qemu::{Accelerator, CPU, Machine};
use crate::system::System;
use mk_build::split::{Service, Split};

/// The scripts that carry out [`Place::set_up`].
pub const SCRIPTS: [(&str, &str); 2] =
    [("set-up.sh", include_str!("../guest/set-up.sh")), ("confine.sh", include_str!("../guest/confine.sh"))];

/// The library with which the ranks of MPI-FWQ lock their memory on a confined Linux.
pub const LOCK_LIBRARY: &str = "/usr/local/lib/libfwq-lock.so";

/// On a busy host Linux would give up the TSC, or panic because its first ticks come late.
pub const ON_A_BUSY_HOST: &str = "tsc=reliable no_timer_check";

/// The emulator of parallel time has no x2APIC.
const APIC_IDS: u32 = 255;

#[derive(Clone, Copy, Debug)]
pub struct Place {
    pub system: System,
    pub split: Split,
    /// The hardware threads of each core. The CPUs of one core have adjacent numbers.
    pub threads: u32,
    /// The CPU to which a confined Linux keeps its other work.
    pub spare_cpu: u32,
    /// Whether the module gets only the compute cores of `split`. Otherwise it has the default of `tacet on`.
    pub names_cores: bool,
    /// Whether the module hides the memory of compute cores from Linux.
    pub is_guarded: bool,
}

impl Place {
    /// In the ordinary emulator a machine has SMT only if the system uses it.
    pub fn new(system: System, split: Split) -> Self {
        let threads = if system.row().shares_cores { 2 } else { 1 };
        Self { system, split, threads, spare_cpu: 0, names_cores: true, is_guarded: false }
    }

    /// In parallel time all systems have the same machine. It has SMT, unless the APIC ids are too few for that.
    pub fn parallel(system: System, cores: u32) -> Self {
        let split = Split { cores, service: Service::first(1) };
        Self { threads: if 2 * cores <= APIC_IDS { 2 } else { 1 }, names_cores: false, ..Self::new(system, split) }
    }

    /// The first CPU of each of these cores, as a list.
    pub fn cpus(&self, cores: impl IntoIterator<Item = u32>) -> String {
        cores::list(&Vec::from_iter(cores.into_iter().map(|core| core * self.threads)))
    }

    /// Whether a CPU belongs to a compute core.
    pub fn computes(&self, cpu: u32) -> bool {
        !self.split.service.cores().any(|core| core == cpu / self.threads)
    }

    /// The machine of the ordinary emulator, with this system's hardware threads.
    pub fn machine(&self, machine: &Machine) -> Machine {
        let (cores, threads) = (self.split.cores, self.threads);
        let topology = ["-smp".into(), format!("cores={cores},threads={threads}")];
        Machine { cores: cores * threads, ..machine.with(topology.iter().filter(|_| threads > 1)) }
    }

    /// [`Self::machine`] and [`Self::kernel_arguments`] for a user's own programs, which may need CMPXCHG16B: Open MPI does
    /// if a program asks for threads. This machine cannot have the meter.
    pub fn for_any_program(&self, machine: &Machine) -> (Machine, String) {
        let (mut machine, arguments) = (self.machine(machine), self.kernel_arguments());
        if machine.accelerator == Accelerator::Kvm {
            return (machine, arguments);
        }
        // A -cpu of the user's comes later, and so overrides this one.
        machine.extra.splice(..0, ["-cpu".into(), CPU.replace(",-cx16", "")]);
        (machine, format!("{arguments} {HIDE_CX16}"))
    }

    /// The cores on which the guest Linux runs.
    pub fn service(&self) -> Service {
        if self.system.decouples() { self.split.service } else { Service::first(self.split.cores * self.threads) }
    }

    /// The arguments of Debian's kernel.
    pub fn kernel_arguments(&self) -> String {
        let smt = if self.threads > 1 && !self.system.row().shares_cores { "nosmt " } else { "" };
        if self.system != System::Tuned {
            return format!("{smt}{ON_A_BUSY_HOST}");
        }
        let cpus = cores::list(&Vec::from_iter((0..self.split.cores * self.threads).filter(|&cpu| self.computes(cpu))));
        let isolation = format!("isolcpus=nohz,domain,managed_irq,{cpus} nohz_full={cpus} rcu_nocbs={cpus}");
        format!("{smt}{isolation} irqaffinity={} {ON_A_BUSY_HOST}", self.cpus(self.split.service.cores()))
    }

    /// The line of a job that sets the system up. The job has [`SCRIPTS`], and the module's file if the system needs it.
    pub fn set_up(&self) -> String {
        let (name, compute) = (self.system.row().name, self.cpus(self.split.compute()));
        let cores = if self.names_cores { format!(" --cores {compute}") } else { String::new() };
        let guard = if self.is_guarded { " --guarded" } else { "" };
        format!("bash set-up.sh {name} {} '{compute}'{cores}{guard} || exit\n", self.spare_cpu)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::SYSTEMS;

    #[test]
    fn tuned_linux_isolates_the_ranks_cores_in_both_emulators() {
        let split = Split { cores: 4, service: "0,2".parse().unwrap() };
        assert!(
            Place::new(System::Tuned, split).kernel_arguments().contains("nohz_full=1,3 rcu_nocbs=1,3 irqaffinity=0,2")
        );
        assert!(
            Place::parallel(System::Tuned, 3)
                .kernel_arguments()
                .starts_with("nosmt isolcpus=nohz,domain,managed_irq,2-5 ")
        );
    }

    #[test]
    fn the_module_gets_the_compute_cores_by_their_cpus() {
        let place = Place::new(System::Siblings, Split { cores: 3, service: Service::first(1) });
        assert!(place.set_up().contains("--cores 2,4") && place.machine(&Machine::new(3, "1G")).cores == 6);
    }

    #[test]
    fn all_systems_have_the_same_machine_in_parallel_time() {
        assert!(SYSTEMS.iter().all(|row| Place::parallel(row.system, 9).threads == 2));
    }

    #[test]
    fn the_script_knows_each_system() {
        for row in SYSTEMS.iter().filter(|row| row.system != System::Bare) {
            assert!(SCRIPTS[0].1.split([' ', ')', '\n']).any(|word| word == row.name), "{}", row.name);
        }
    }
}
