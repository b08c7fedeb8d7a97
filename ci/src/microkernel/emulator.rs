//! Tests of the kernel that fail because of an emulator's bug. They are left out in this emulator,
//! and `mk test` reports them.

use crate::harness::tally::Tally;
use anyhow::{Context, Result};
use mk_emulator::emulator::Emulator;
use mk_emulator::kvm;

/// Names of tests, each with the emulator's bug.
pub struct Wrong(Vec<Skip>);

type Skip = (&'static str, &'static str);

const FAR_RETURNS: &str =
    "QEMU before 10 makes the accesses of a user's IRETQ and RETFQ as the supervisor, which SMAP forbids";

/// Seen with 7.2.
const OLDER: &[Skip] = &[
    ("no_far_return_leads_out_of_user_mode", FAR_RETURNS),
    ("no_far_return_brings_privileged_flags", FAR_RETURNS),
    ("icebp_is_a_debug_exception_of_the_program", "QEMU before 10 has no INT1"),
];

/// Seen with 10.0.
const NEWER: &[Skip] = &[
    ("invd_and_wbinvd_fault", "QEMU 10 executes INVD and WBINVD in user mode"),
    ("into_and_vmxon_are_undefined", "QEMU 10 executes INTO in 64-bit mode, and VMXON"),
];

const UNDER_KVM: Skip = ("vmcall_and_vmrun_are_undefined", "KVM answers these instructions itself");
const MESSAGES: &str = "needs the emulator: its APIC, which takes a core's write for a device's message";
/// These tests exist only for a kernel that has booted the machine.
const BOOTED_UNDER_KVM: &[Skip] = &[
    ("a_message_interrupt_signals_its_target_with_its_badge", MESSAGES),
    ("vectors_without_a_handler_are_ignored", MESSAGES),
    ("a_storm_of_messages_neither_stops_a_core_nor_floods_its_target", MESSAGES),
    ("interrupts_in_a_row_are_held_back_and_none_is_lost", MESSAGES),
    ("pokes_are_no_storm", MESSAGES),
    ("nmis_at_any_instruction_and_with_any_gs_base_are_harmless", MESSAGES),
    ("of_its_own_cores_registers_one_reads_those_that_measure", "needs the emulator: its register of the temperature"),
];
const WITHOUT_UMIP: Skip = ("descriptor_tables_cannot_be_read", "this processor lacks UMIP");

impl Wrong {
    /// The tests that this emulator gets wrong. The command must have nothing to boot yet.
    pub fn of(emulator: &Emulator) -> Result<Self> {
        if kvm::is_chosen() {
            // Only QEMU 10 can run KVM.
            let of_emulator = if kvm::is_real() { &[] } else { NEWER };
            let of_processor: &[Skip] = if kvm::has_flag("umip") { &[] } else { &[WITHOUT_UMIP] };
            return Ok(Self([&[UNDER_KVM], of_emulator, of_processor].concat()));
        }
        let text = emulator.version()?;
        let version = text.split('.').next().and_then(|major| major.parse::<u32>().ok());
        let version = version.with_context(|| format!("QEMU tells no version: {text}"))?;
        Ok(Self(if version < 10 { OLDER } else { NEWER }.into()))
    }

    /// Adds the tests that a late start lacks.
    pub fn after_a_boot(mut self) -> Self {
        self.0.extend(BOOTED_UNDER_KVM.iter().filter(|_| kvm::is_chosen()));
        self
    }

    /// The word for the kernel tests' command line that leaves these tests out.
    pub fn skip(&self) -> String {
        let names: Vec<&str> = self.0.iter().map(|(name, _)| *name).collect();
        format!("skip={}", names.join(","))
    }

    /// Whether the emulator gets this test wrong.
    pub fn has(&self, test: &str) -> bool {
        self.0.iter().any(|(name, _)| *name == test)
    }

    /// Reports the wanted tests that are left out.
    pub fn tell(&self, suite: &str, wanted: impl Fn(&str) -> bool, tally: &mut Tally) {
        for (name, reason) in self.0.iter().filter(|(name, _)| wanted(name)) {
            tally.leave_out(&format!("{suite}: {name}"), reason);
        }
    }
}
