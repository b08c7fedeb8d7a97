//! From a crash of Linux until the second Linux takes over the devices, the IOMMU must keep them
//! away from all memory. In place of both Linuxes runs a program of one instruction, which crashes
//! at once. QEMU's traces show the commands that its IOMMU got.

use super::machine::to_the_end;
use anyhow::{Result, bail};
use fs_err as fs;
use mk_build::command_line::CONSENT;
use mk_build::{Kernel, newc_archive};
use mk_emulator::qemu::{Direct, Machine};

/// The events of an IOMMU, in the order of the trace.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Told {
    Translate,
    Pass,
}

struct Maker {
    device: &'static str,
    /// The trace events that show whether the unit translates.
    events: &'static str,
    read: fn(&str) -> Option<Told>,
}

const MAKERS: [Maker; 2] = [
    Maker {
        device: "intel-iommu,intremap=on",
        events: "vtd_dmar_enable",
        read: |line| {
            let state = line.split_once("vtd_dmar_enable enable ")?.1;
            Some(if state == "0" { Told::Pass } else { Told::Translate })
        },
    },
    Maker {
        device: "amd-iommu,intremap=on",
        events: "amdvi_control_status",
        read: |line| {
            let state = line.split_once("amdvi_control_status MMIO_STATUS state 0x")?.1;
            let state = u64::from_str_radix(state.trim(), 16).ok()?;
            Some(if state & 1 == 0 { Told::Pass } else { Told::Translate })
        },
    },
];

/// An executable whose only instruction is UD2.
fn crashing() -> Vec<u8> {
    const ENTRY: u64 = abi::LINUX_BASE + 0x1000;
    const HEADERS: u64 = 64 + 56;
    let mut image = Vec::new();
    let mut put = |value: u64, bytes: usize| image.extend_from_slice(&value.to_le_bytes()[..bytes]);
    put(u64::from_le_bytes(*b"\x7fELF\x02\x01\x01\0"), 8);
    put(0, 8);
    // An executable for x86-64, version 1; entry, program headers, no sections; sizes, and one program header.
    [(2, 2), (62, 2), (1, 4), (ENTRY, 8), (64, 8), (0, 8), (0, 4), (64, 2), (56, 2), (1, 2), (64, 2), (0, 2), (0, 2)]
        .into_iter()
        .for_each(|(value, bytes)| put(value, bytes));
    // A segment to load, readable, writable and executable: offset, addresses, bytes in the file
    // and in memory, alignment.
    [(1, 4), (7, 4), (HEADERS, 8), (ENTRY, 8), (ENTRY, 8), (2, 8), (2, 8), (4096, 8)]
        .into_iter()
        .for_each(|(value, bytes)| put(value, bytes));
    put(0x0b0f, 2);
    image
}

/// Checks that Intel's and AMD's units translate from their first table on, also while the tables
/// change hands.
pub fn devices_are_kept_away(kernel: &Kernel) -> Result<()> {
    MAKERS.iter().try_for_each(|maker| check(kernel, maker))
}

fn check(kernel: &Kernel, maker: &Maker) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let [serial, archive, trace] = ["log", "archive.cpio", "trace"].map(|name| folder.path().join(name));
    fs::write(&archive, newc_archive(&[("root", &fs::read(&kernel.root)?), ("vmlinux", &crashing())]))?;
    let machine =
        Machine::new(1, "1G").with(["-device", maker.device, "-trace", maker.events, "-D", &trace.to_string_lossy()]);
    let words = format!("{CONSENT} tacet.crash=128M");
    let command = machine.direct(&Direct::new(&kernel.microkernel, &archive, &words), &serial);
    let (code, log) = to_the_end(command, &serial)?;
    let seen = fs::read_to_string(&trace).unwrap_or_default();
    let starts = log.matches("devices are confined to Linux's memory and interrupts").count();
    if starts != 2 || log.matches("Linux crashed: exception 6").count() != 2 {
        bail!("{}: two Linuxes did not start and crash; QEMU ended with {code:?}; log:\n{log}", maker.device);
    }
    let mut told = seen.lines().filter_map(maker.read).skip_while(|told| *told == Told::Pass);
    if told.next().is_none() || told.any(|told| told == Told::Pass) {
        bail!("{}: devices reached all memory between two Linuxes:\n{seen}", maker.device);
    }
    Ok(())
}
