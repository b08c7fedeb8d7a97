//! The counts of a machine's meter for each run. Instructions in kernel mode are divided into two
//! kinds: the program's own (system calls and faults), and interrupts.

use anyhow::{Context, Result};
use fwq::meter::{Counts, Meter};
use fwq::stopwatch::WINDOW;

/// The distance between the microkernel's `trap_stubs`; each vector has one.
const STUB: u64 = 16;

/// Vectors below this are exceptions. All of them except the NMI count as the program's own.
const INTERRUPTS: u64 = 32;
const NMI: u64 = 2;

/// The entry points of a kernel, from its symbols.
pub struct Entries(Vec<(u64, String)>);

impl Entries {
    /// Reads symbols as `nm` and Linux's `kallsyms` write them, `ADDRESS KIND NAME`.
    pub fn parse(symbols: &str) -> Result<Self> {
        let symbol = |line: &str| {
            let mut words = line.split_whitespace();
            let address = u64::from_str_radix(words.next()?, 16).ok()?;
            Some((address, words.nth(1)?.to_owned()))
        };
        let symbol = |line| symbol(line).with_context(|| format!("'{line}' is no symbol"));
        let mut all = symbols.lines().map(symbol).collect::<Result<Vec<_>>>()?;
        all.sort();
        Ok(Self(all))
    }

    /// Whether the kernel's work from the entry at `address` on is done for the interrupted
    /// program.
    pub fn is_own(&self, address: u64) -> bool {
        let next = self.0.partition_point(|(start, _)| *start <= address);
        let Some((start, name)) = next.checked_sub(1).and_then(|last| self.0.get(last)) else { return false };
        match name.as_str() {
            "trap_stubs" => {
                let vector = (address - start) / STUB;
                vector < INTERRUPTS && vector != NMI
            }
            "syscall_entry" | "entry_SYSCALL_64" | "entry_SYSCALL_compat" | "asm_int80_emulation" => true,
            "asm_exc_nmi" | "asm_exc_machine_check" => false,
            name => name.starts_with("asm_exc_"),
        }
    }
}

/// The counts of one machine.
pub struct Counted {
    meter: Meter,
    entries: Entries,
    /// The meter's windows of the runs, in their order.
    runs: Vec<usize>,
}

impl Counted {
    pub fn new(meter: Meter, entries: Entries) -> Self {
        let mut runs: Vec<usize> =
            meter.windows.iter().filter(|window| window.id == WINDOW).map(|window| window.index).collect();
        runs.dedup();
        Self { meter, entries, runs }
    }

    /// A figure of one run, summed over the cores that `cores` selects.
    pub fn sum(&self, run: usize, cores: impl Fn(u32) -> bool, figure: fn(&Counts) -> u64) -> u64 {
        let windows = self.meter.windows.iter().filter(|window| Some(&window.index) == self.runs.get(run));
        windows.filter(|window| cores(window.vcpu)).map(|window| figure(&window.counts)).sum()
    }

    /// Instructions that the selected cores executed in kernel mode for the program.
    pub fn own_kernel(&self, run: usize, cores: impl Fn(u32) -> bool) -> u64 {
        let passages = self.meter.passages.iter().filter(|passage| Some(&passage.index) == self.runs.get(run));
        let own = passages.filter(|passage| cores(passage.vcpu) && self.entries.is_own(passage.address));
        own.map(|passage| passage.insns).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_run_has_its_window_and_the_kernels_work_is_split() {
        let text = "tacet-meter,2,2\nV,0,0,0,0,0,0,0\nV,1,0,0,0,0,0,0\n\
                    W,9,0,0,0,0,1,1,1,1,1,1\nW,9,0,0,0,1,1,1,1,1,1,1\n\
                    W,ID,1,0,0,0,5,0,0,0,0,0\nW,ID,1,0,0,1,70,100,2,1,0,20\nK,1,1,ffffffff80106000,60,1\nK,1,1,ffffffff80106500,40,1\nend,0,2\n";
        let meter = Meter::parse(&text.replace("ID", &WINDOW.to_string()), std::path::Path::new("m")).unwrap();
        let entries = Entries::parse("ffffffff80106000 T syscall_entry\nffffffff80106300 T trap_stubs").unwrap();
        let counted = Counted::new(meter, entries);
        let on_core_1 = |core| core == 1;
        assert_eq!((counted.sum(0, on_core_1, |c| c.kernel), counted.own_kernel(0, on_core_1)), (100, 60));
        assert_eq!(counted.sum(1, on_core_1, |c| c.kernel), 0);
    }

    #[test]
    fn calls_and_faults_are_the_programs_and_interrupts_are_not() {
        let microkernel = Entries::parse("ffffffff80106000 T syscall_entry\nffffffff80106300 T trap_stubs").unwrap();
        let vector = |n: u64| microkernel.is_own(0xffff_ffff_8010_6300 + STUB * n);
        assert!(microkernel.is_own(0xffff_ffff_8010_6000) && vector(14));
        assert!(!vector(2) && !vector(32) && !vector(255) && !microkernel.is_own(1));
        let linux = "ffffffff81001000 T asm_sysvec_apic_timer_interrupt\nffffffff81000300 T irq_entries_start\n\
                     ffffffff81000b00 T asm_exc_page_fault\nffffffff81000080 T entry_SYSCALL_64";
        let linux = Entries::parse(linux).unwrap();
        let own = [0x080, 0x300, 0x4f0, 0xb00, 0x1000].map(|at| linux.is_own(0xffff_ffff_8100_0000 + at));
        assert_eq!(own, [true, false, false, true, false]);
        assert!(Entries::parse("nonsense").is_err());
    }
}
