//! Devices that try to access forbidden memory, with the emulated machine's IOMMU on and with it
//! off.

use crate::harness::script::{self, Script};
use anyhow::{Context, Result, bail};
use fs_err as fs;
use mk_build::Builder;
use mk_build::split::Service;
use mk_emulator::job::{self, Job, Outcome};
use mk_emulator::qemu::{Iommu, Machine, Payload, option_path};
use std::io::{Read, Seek, SeekFrom};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(600);

/// The address of the microkernel's first words. Only its loader reads them, so a successful write
/// by the device breaks nothing.
const KERNEL: u64 = 0x10_0000;
/// The value that the device writes.
const VALUE: u32 = 0x6b63_6174;

/// The evidence of an attack.
struct Attacked {
    outcome: Outcome,
    /// The final content of the device's target in the kernel.
    kernel: u32,
    /// QEMU's trace of each message interrupt: the message that a device wrote and, if it was let
    /// through, the resulting interrupt.
    interrupts: String,
}

/// Boots with this IOMMU and with these words for the root task, and runs the attack.
fn attack(builder: &Builder, iommu: Iommu, words: &str, confined: bool) -> Result<Attacked> {
    let (kernel, archive) = builder.tacet_archive()?;
    let image = builder.image()?;
    let programs = builder.tree().root().join("linux-guest-patches/tests");
    let program = |name: &str| Ok::<_, std::io::Error>((name.into(), fs::read(programs.join(name))?));
    // The machine's memory is a file, so that it can be read from outside.
    let folder = tempfile::tempdir()?;
    let (memory, trace) = (folder.path().join("memory"), folder.path().join("trace"));
    let backend = format!("memory-backend-file,id=m,size=1G,share=on,mem-path={}", option_path(&memory));
    let own = ["-machine", "memory-backend=m", "-object", &backend, "-device", "edu,dma_mask=0xffffffffffffffff"];
    let event = match iommu {
        Iommu::Intel => "vtd_ir_remap_msi*",
        Iommu::Amd => "amdvi_ir_remap_msi*",
    };
    let traced = ["-trace", event, "-D", trace.to_str().context("the temporary folder is not UTF-8")?];
    let extra = iommu.arguments().into_iter().chain(own).chain(traced).map(Into::into).collect();
    let level = if confined { "confined" } else { "open" };
    let script = Script::default().step("iommu", &format!("sh iommu.sh {KERNEL:#x} {VALUE:#x} {level}"));
    let files = [script::file(builder, "boot/iommu.sh")?, program("vfio.py")?, program("interrupts.py")?];
    let machine = Machine { extra, ..Machine::new(3, "1G") };
    let system = Payload::Tacet { kernel: &kernel, archive: &archive, service: Service::first(1) };
    let files = script.with_files(&files);
    let outcome = job::run(&Job { words, ..Job::new(&machine, system, &image, &files, TIMEOUT) }, |_| {})?;
    script.verdict(&outcome)?;
    let mut word = [0; 4];
    let mut file = fs::File::open(&memory)?;
    file.seek(SeekFrom::Start(KERNEL))?;
    file.read_exact(&mut word)?;
    Ok(Attacked { outcome, kernel: u32::from_le_bytes(word), interrupts: fs::read_to_string(&trace)? })
}

/// The address and the value that the device read there, for each try.
fn found(outcome: &Outcome) -> Result<Vec<(u64, u32)>> {
    let text = fs::read_to_string(outcome.results().join("found"))?;
    let number = |word: &str| u64::from_str_radix(word.trim_start_matches("0x"), 16);
    text.lines()
        .map(|line| {
            let (place, word) = line.split_once(' ').context("two numbers in each line")?;
            Ok((number(place)?, number(word)? as u32))
        })
        .collect()
}

/// With the IOMMU the device's accesses are refused, the log names the device, and memory is
/// unchanged. (Debian 12's QEMU refuses them with AMD's unit too, but never writes the event log: a
/// shift by 64 bits made the compiler remove that code.)
pub fn refused(builder: &Builder, iommu: Iommu) -> Result<()> {
    let Attacked { outcome, kernel, interrupts } = attack(builder, iommu, "", true)?;
    let device = fs::read_to_string(outcome.results().join("device"))?;
    let device = device.trim().trim_start_matches("0000:");
    let tries = found(&outcome)?;
    for (place, word) in &tries {
        let line = format!("device {device} was refused a write to {place:#x} ");
        if *word == VALUE || iommu == Iommu::Intel && !outcome.log.contains(&line) {
            bail!("expected `{line}`; the device read {word:#x} there; log:\n{}", outcome.log);
        }
    }
    let status = fs::read_to_string(outcome.results().join("status"))?;
    if tries.len() != 2 || kernel == VALUE || status.contains("DMA is not confined") {
        bail!("{} tries, the kernel begins with {kernel:#x}; decouple status:\n{status}", tries.len());
    }
    // A line has the data that the device wrote and the data that arrived, which is a vector. If
    // both are equal, the device wrote the vector itself, and its message did not go through the
    // table. (At its reset the machine writes a message of zeroes, which is no interrupt.)
    let by_number = |line: &&str| {
        let data: Vec<&str> = line.split("data ").skip(1).filter_map(|rest| rest.split(')').next()).collect();
        data.len() == 2 && (data[0] != data[1] || data[1] == "0x0")
    };
    let (written, arrived): (Vec<&str>, Vec<&str>) = interrupts.lines().partition(|line| line.contains("_msi_req "));
    // The last of Linux's interrupts, 39, which belongs to no device.
    let last = match iommu {
        Iommu::Intel => "addr 0xfee004f0 ",
        Iommu::Amd => "addr 0xfee00000 data 0x27 ",
    };
    let tries = written.iter().filter(|line| line.contains(last)).count();
    if tries < 200 {
        bail!("the device wrote the last interrupt's number {tries} times only: that none arrived shows nothing");
    }
    let others: Vec<&str> = arrived.iter().copied().filter(|line| !by_number(line)).collect();
    if arrived.len() < 10 || !others.is_empty() {
        bail!("interrupts that did not go through the root task's table: {others:?} of\n{interrupts}");
    }
    Ok(())
}

/// With the IOMMU off, the same device writes into the kernel, and the log warns that it can.
pub fn open(builder: &Builder) -> Result<()> {
    let Attacked { outcome, kernel, .. } = attack(builder, Iommu::Intel, "tacet.iommu=off", false)?;
    let status = fs::read_to_string(outcome.results().join("status"))?;
    if kernel != VALUE || found(&outcome)? != [(KERNEL, VALUE)] {
        bail!("the device did not reach the kernel, which begins with {kernel:#x}: the other test shows nothing");
    }
    if !status.contains("DMA is not confined") || !outcome.log.contains("DMA is not confined: tacet.iommu=off") {
        bail!("status or log do not warn that DMA is not confined; decouple status:\n{status}\nlog:\n{}", outcome.log);
    }
    Ok(())
}
