//! Boot mode and the firmware's AML: nodes, pins, the power button, the sleep of cores, errors, and AML that does harm.

use super::devices::TIMEOUT;
use crate::harness::script::{self, Script};
use crate::harness::tally::Tally;
use crate::microkernel::monitor::{self, Monitor, PROMPT};
use anyhow::{Result, ensure};
use fs_err as fs;
use mk_build::Builder;
use mk_build::split::Service;
use mk_emulator::job::Job;
use mk_emulator::qemu::{Iommu, Machine, Payload, option_path};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

/// One machine.
struct Case {
    name: &'static str,
    /// The argument of firmware.sh.
    scene: &'static str,
    /// The file of ci/tests/firmware with a further table.
    table: Option<&'static str>,
    iommu: Option<Iommu>,
    arguments: &'static str,
    /// Whether it needs the full guest Linux, or takes long.
    is_only_whole: bool,
}

const PLAIN: Case = Case { name: "", scene: "", table: None, iommu: None, arguments: "", is_only_whole: false };
const PINS: Case = Case {
    scene: "pins",
    arguments: "-blockdev null-co,node-name=null,read-zeroes=on \
                -device virtio-blk-pci,drive=null,vectors=0,addr=0x10,iommu_platform=on,disable-legacy=on",
    ..PLAIN
};
const EDUS: &str = "-device edu,dma_mask=0xffffffffffffffff -device edu";

const CASES: &[Case] = &[
    Case {
        name: "AML tells the node of a root bus, and cards keep their names",
        scene: "nodes",
        table: Some("nodes.asl"),
        arguments: "-smp 2,sockets=2 -object memory-backend-ram,id=m0,size=512M -numa node,cpus=0,memdev=m0 \
                    -object memory-backend-ram,id=m1,size=512M -numa node,cpus=1,memdev=m1 \
                    -device virtio-net-pci,romfile=,addr=0x10 \
                    -device pxb-pcie,id=near,bus_nr=64,bus=pcie.0 -device pcie-root-port,id=p1,bus=near,chassis=1 \
                    -device pxb-pcie,id=far,bus_nr=128,bus=pcie.0 -device pcie-root-port,id=p2,bus=far,chassis=2 \
                    -device virtio-net-pci,romfile=,bus=p1 -device virtio-net-pci,romfile=,bus=p2",
        ..PLAIN
    },
    Case { name: "pins and the power button work", ..PINS },
    Case { name: "pins and the power button work behind Intel's IOMMU", iommu: Some(Iommu::Intel), ..PINS },
    Case { name: "pins and the power button work behind AMD's IOMMU", iommu: Some(Iommu::Amd), ..PINS },
    Case {
        name: "pins and the power button work on the chipset of the clouds",
        arguments: "-M pc -blockdev null-co,node-name=null,read-zeroes=on \
                    -device virtio-blk-pci,drive=null,vectors=0,addr=0x10",
        ..PINS
    },
    Case {
        name: "AML that fails, or touches the microkernel, an APIC or an IOMMU, costs a line",
        scene: "harmful",
        table: Some("harmful.asl"),
        iommu: Some(Iommu::Intel),
        ..PLAIN
    },
    Case {
        name: "AML that loops is ended",
        scene: "endless",
        table: Some("endless.asl"),
        is_only_whole: true,
        ..PLAIN
    },
    Case { name: "the machine starts with acpi=off", scene: "off", ..PLAIN },
    Case { name: "idle cores sleep by a port", scene: "sleep", table: Some("sleep-port.asl"), ..PLAIN },
    Case { name: "idle cores sleep by MWAIT", scene: "sleep", table: Some("sleep-mwait.asl"), ..PLAIN },
    Case { name: "a device reaches another one", scene: "peers", arguments: EDUS, ..PLAIN },
    Case {
        name: "behind an IOMMU the way to another device is refused",
        scene: "confined-peers",
        iommu: Some(Iommu::Intel),
        arguments: EDUS,
        ..PLAIN
    },
    Case {
        name: "the firmware's report of an error is read",
        scene: "errors",
        table: Some("errors.asl"),
        arguments: EDUS,
        is_only_whole: true,
        ..PLAIN
    },
    Case { name: "DKMS builds a module that calls AML", scene: "dkms", is_only_whole: true, ..PLAIN },
    Case {
        name: "a card is plugged in",
        scene: "plug",
        arguments: "-device pcie-root-port,id=spare,chassis=1",
        is_only_whole: true,
        ..PLAIN
    },
];

/// Runs the tests whose name contains `filter`.
pub fn run(builder: &Builder, is_whole: bool, filter: Option<&str>, tally: &mut Tally) {
    for case in CASES.iter().filter(|case| is_whole || !case.is_only_whole) {
        let name = format!("firmware: {}", case.name);
        if filter.is_none_or(|filter| name.contains(filter)) {
            tally.record(&name, check(builder, case));
        }
    }
}

fn check(builder: &Builder, case: &Case) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let iommu = case.iommu.into_iter().flat_map(Iommu::arguments);
    let cores = if case.scene == "sleep" { 3 } else { 2 };
    let mut machine = Machine::new(cores, "1G").with(iommu.chain(case.arguments.split_whitespace()));
    if let Some(table) = case.table {
        let source = builder.tree().root().join("ci/tests/firmware").join(table);
        machine = machine.with(["-acpitable", &compile(&source, folder.path())?]);
    }
    if case.scene == "errors" {
        machine = machine.with(["-acpitable", &error_sources(folder.path())?]);
    }
    let (kernel, archive) = builder.tacet_archive()?;
    let system = Payload::Tacet { kernel: &kernel, archive: &archive, service: Service::first(1) };
    let script = Script::default().step("firmware", &format!("sh firmware.sh {}", case.scene));
    let (mut image, mut files) =
        (builder.image()?, script.with_files(&[script::file(builder, "firmware/firmware.sh")?]));
    if case.scene == "dkms" {
        let headers = folder.path().join("tacet.headers");
        builder.linux()?.pack_headers(builder.tree(), &headers)?;
        files.push(("tacet.headers".into(), fs::read(headers)?));
        image = builder.image_with(&["acpi-call-dkms".into()])?;
    }
    let words = if case.scene == "off" { "acpi=off" } else { "" };
    script.verdict(&monitor::run_job(&Job { words, ..Job::new(&machine, system, &image, &files, TIMEOUT) }, answer)?)
}

/// Returns the value of QEMU's `-acpitable`.
fn compile(source: &Path, folder: &Path) -> Result<String> {
    let output = Command::new("iasl").arg("-p").arg(folder.join("table")).arg(source).output()?;
    ensure!(output.status.success(), "iasl: {}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
    Ok(format!("file={}", option_path(&folder.join("table.aml"))))
}

/// A HEST with one generic source, which sends an NMI and has its report where errors.asl puts it (ACPI 6.5, 18.3.2.7).
fn error_sources(folder: &Path) -> Result<String> {
    let [one, bytes] = [1u32, 1024].map(u32::to_le_bytes);
    let head = [&[9, 0, 0, 0, 0xff, 0xff, 0, 1][..], &one, &one, &bytes].concat();
    let place = [&[0, 64, 0, 4][..], &0x9f000u64.to_le_bytes()].concat();
    let notification = [&[4, 28][..], &[0; 26]].concat();
    fs::write(folder.join("hest"), [&one[..], &head, &place, &notification, &bytes].concat())?;
    Ok(format!("sig=HEST,data={}", option_path(&folder.join("hest"))))
}

fn answer(monitor: &mut Monitor, line: &str) -> Result<()> {
    let command = match line.split_once(' ').unwrap_or((line, "")) {
        ("plug", _) => "device_add virtio-net-pci,romfile=,bus=spare",
        ("press", _) => "system_powerdown",
        ("halted", cores) => await_halted(monitor, cores).map(|()| "system_powerdown")?,
        _ => return Ok(()),
    };
    monitor.ask(command, PROMPT).map(drop)
}

/// QEMU returns at once from a deep sleep, so a core in that state is never seen halted.
fn await_halted(monitor: &mut Monitor, wanted: &str) -> Result<()> {
    const LOOKS_IN_A_ROW: u32 = 5;
    let (end, mut looks) = (Instant::now() + Duration::from_secs(60), 0);
    while looks < LOOKS_IN_A_ROW {
        std::thread::sleep(Duration::from_millis(20));
        let lines = monitor.ask_lines("info registers -a\ninfo status", "VM status")?;
        let states = lines.iter().filter(|line| line.contains("HLT=")).enumerate();
        let halted =
            Vec::from_iter(states.filter(|(_, line)| line.contains("HLT=1")).map(|(core, _)| core.to_string()));
        looks = if halted.join(" ") == wanted { looks + 1 } else { 0 };
        ensure!(Instant::now() < end, "the cores {halted:?} halt, and not {wanted}");
    }
    Ok(())
}
