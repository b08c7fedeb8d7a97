//! Tests of the kernel that fail because of an emulator's bug. They are left out in this emulator,
//! and `mk test` reports them.

use super::tally::Tally;
use crate::machine::kvm;
use anyhow::{Context, Result};
use std::process::Command;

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
const WITHOUT_UMIP: Skip = ("descriptor_tables_cannot_be_read", "this processor lacks UMIP");

impl Wrong {
    /// The tests that this emulator gets wrong. The command must have nothing to boot yet.
    pub fn of(mut qemu: Command) -> Result<Self> {
        if kvm::is_chosen() {
            // Only QEMU 10 can run KVM.
            let of_emulator = if kvm::is_real() { &[] } else { NEWER };
            let of_processor: &[Skip] = if kvm::has_flag("umip") { &[] } else { &[WITHOUT_UMIP] };
            return Ok(Self([&[UNDER_KVM], of_emulator, of_processor].concat()));
        }
        let output = qemu.arg("--version").output().context("cannot run QEMU")?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let version = major(&text).with_context(|| format!("QEMU tells no version: {text}"))?;
        Ok(Self(if version < 10 { OLDER } else { NEWER }.into()))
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

fn major(text: &str) -> Option<u32> {
    text.split_once("version ")?.1.split('.').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::major;

    #[test]
    fn the_version_is_read() {
        assert_eq!(major("QEMU emulator version 7.2.22 (Debian 1:7.2)\nCopyright"), Some(7));
        assert_eq!(major("QEMU emulator version 10.0.2 (Debian 1:10.0)"), Some(10));
        assert_eq!(major("no such thing"), None);
    }
}
