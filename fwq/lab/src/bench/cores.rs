//! `mk bench cores`: the time that a boot, a derivation and `decouple status` take on machines with many cores.

use anyhow::{Context, Result};
use fs_err as fs;
use mk_build::split::Service;
use mk_build::support::child::Running;
use mk_build::support::progress::Step;
use mk_build::{Builder, newc_archive};
use mk_emulator::emulator::Emulator;
use mk_emulator::job::{self, BEGIN, Job};
use mk_emulator::kernel_log;
use mk_emulator::qemu::{Direct, Machine, Payload};
use std::process::{ExitCode, Stdio};
use std::time::Duration;

#[derive(clap::Args)]
pub struct Arguments {
    /// Cores of the machines; one of them is Linux's
    #[arg(value_delimiter = ',', default_value = "64,256,512", value_parser = clap::value_parser!(u32).range(2..=abi::MAX_CORES as i64))]
    cores: Vec<u32>,
}

const TIMEOUT: Duration = Duration::from_secs(3600);

/// QEMU starts more than 255 cores only with an IOMMU that can address them. By default each disk has a queue for each core,
/// and QEMU spends its time on polling them.
const MANY_CORES: [&str; 6] = [
    "-machine",
    "kernel-irqchip=split",
    "-device",
    "intel-iommu,intremap=on,eim=on",
    "-global",
    "virtio-blk-device.num-queues=1",
];

/// Measures and prints.
pub fn run(builder: &Builder, options: &Arguments) -> Result<ExitCode> {
    println!("cores  boot s  derivation ns  decouple status ms");
    for &cores in &options.cores {
        let machine = Machine { emulator: Emulator::newer(builder)?, ..Machine::new(cores, "2G").with(MANY_CORES) };
        let (kernel, archive) = builder.tacet_archive()?;
        let script =
            job::with_variables(&[("BEGIN", BEGIN), ("LAST", &(cores - 1).to_string())], include_str!("cores.sh"));
        let job = Job {
            machine: &machine,
            system: Payload::Tacet { kernel: &kernel, archive: &archive, service: Service::first(1) },
            image: &builder.image()?,
            keep_image: false,
            files: &[("job.sh".to_owned(), script.into_bytes())],
            words: "",
            meter: None,
            timeout: TIMEOUT,
        };
        let title = format!("{cores} cores");
        let step = Step::begin(builder.cache(), &title, 20 + cores / 2)?;
        let outcome = job::run(&job, |_| {})?;
        outcome.expect_success(&title)?;
        kernel_log::check(&outcome, &title)?;
        let boot = outcome.boot.context("the job's first line is missing")?.as_secs_f64();
        let status = fs::read_to_string(outcome.results().join("status"))?;
        let derivation = derivation(builder, &machine)?;
        step.done();
        println!("{cores:5} {boot:7.0} {derivation:14} {:>19}", status.trim());
    }
    Ok(ExitCode::SUCCESS)
}

/// The median nanoseconds in which the microkernel derives a capability and deletes it again.
fn derivation(builder: &Builder, machine: &Machine) -> Result<u64> {
    let (kernel, folder) = (builder.kernel()?, tempfile::tempdir()?);
    let (serial, archive) = (folder.path().join("log"), folder.path().join("bench.cpio"));
    fs::write(&archive, newc_archive(&[("root", &fs::read(&kernel.ktest)?)]))?;
    let mut command = machine.direct(&Direct::new(&kernel.microkernel, &archive, "kbench"), &serial);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    Running::start(&mut command, "QEMU")?.wait_within(TIMEOUT)?;
    let log = fs::read_to_string(&serial)?;
    let time = |line: &str| line.split_once("capability copy+delete: ")?.1.trim().strip_suffix(" ns")?.parse().ok();
    log.lines().find_map(time).with_context(|| format!("the kernel's bench has no derivation:\n{log}"))
}
