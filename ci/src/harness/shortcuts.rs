//! Settings that spare the emulator most of its work in tests that start many programs.

use mk_build::package::Compression;
use mk_emulator::qemu::Machine;

/// For the command line of a machine that reboots or calls kexec, also without shortcuts. QEMU 7.2 keeps a translation
/// of the C library for each random address. The next kernel stalls for up to minutes when it clears those pages.
pub const FOR_A_SECOND_KERNEL: &str = "norandmaps";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Shortcuts {
    On,
    Off,
}

impl Shortcuts {
    /// Adds to a kernel's command line. QEMU 7.2 translates code again for each address at which it runs, so with
    /// random addresses it translates the C library for each process. On a busy host the timer can miss Linux's check
    /// at the boot, which ends in a panic.
    pub fn words(self, words: &str) -> String {
        match self {
            Self::On => format!("{words} norandmaps cryptomgr.notests no_timer_check"),
            Self::Off => words.to_owned(),
        }
    }

    /// With ERMS Linux clears and copies pages by instructions that QEMU executes byte by byte.
    pub fn machine(self, machine: &Machine) -> Machine {
        let mut machine = machine.clone();
        if self == Self::On {
            machine.extra.extend(["-global", "max-x86_64-cpu.erms=off"].map(String::from));
        }
        machine
    }

    pub fn compression(self) -> Compression {
        if self == Self::On { Compression::Quick } else { Compression::Usual }
    }
}
