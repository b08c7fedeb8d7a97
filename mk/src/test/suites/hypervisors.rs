//! The module on other APICs than that of QEMU 7.2: KVM's, which clouds have, and the x2APIC of QEMU 10.

use super::{nested, trial};
use crate::machine::devices::Devices;
use crate::machine::job::{self, Job};
use crate::machine::kvm;
use crate::machine::qemu::{Machine, System};
use crate::test::guest;
use crate::test::harness::script::Script;
use crate::test::harness::suite::Run;
use crate::test::tally::Tally;
use anyhow::Result;
use fs_err as fs;
use fwq::engine::Moment;
use std::process::Command;
use std::time::Duration;

/// The argument of guest.sh, and the properties of the guest's processor.
const GUESTS: [(&str, &str); 3] = [
    ("kvm", "kvm=on"),
    (
        "hyper-v",
        "kvm=off,hv-relaxed,hv-vapic,hv-time,hv-vpindex,hv-synic,hv-stimer,hv-stimer-direct,hv-tlbflush,hv-ipi,hv-frequencies",
    ),
    ("plain", "kvm=off"),
];

/// Without a known hypervisor Linux uses an x2APIC only beside the remapping of interrupts.
const REMAPPING: &str = "-machine kernel-irqchip=split -device intel-iommu,intremap=on,eim=on";

pub fn run(run: &Run, tally: &mut Tally) -> Result<()> {
    if !kvm::is_chosen() {
        let is_guest = |name: &str| GUESTS.iter().any(|(guest, _)| *guest == name);
        let lines = match run.filter {
            Some(suite) if !is_guest(suite) => vec![suite.to_owned()],
            filter => {
                let guests = GUESTS.iter().filter(|(guest, _)| run.wants(guest));
                let kernel = (filter.is_none() && run.is_whole).then(|| "module kernel".to_owned());
                kernel.into_iter().chain(guests.map(|(guest, _)| format!("hypervisors {guest}"))).collect()
            }
        };
        return nested::run(&run.builder, &lines, tally);
    }
    for (guest, properties) in GUESTS.into_iter().filter(|(guest, _)| run.wants(guest)) {
        let options = format!("-cpu {},pmu=off,{properties}", kvm::cpu());
        boot(run, guest, &options, &|| Command::new("qemu-system-x86_64"), tally)?;
    }
    Ok(())
}

pub fn x2apic(run: &Run, tally: &mut Tally) -> Result<()> {
    let qemu = run.builder.newer_qemu()?;
    boot(run, "x2apic", &format!("-cpu {} {REMAPPING}", nested::CPU), &|| qemu.command(), tally)
}

/// The rate of the host's time-stamp counter, which a guest of KVM shares.
fn tsc_khz() -> u64 {
    let begin = Moment::now();
    std::thread::sleep(Duration::from_secs(1));
    let end = Moment::now();
    (end.ticks - begin.ticks) * 1000 / ((end.nanoseconds - begin.nanoseconds) / 1000)
}

fn boot(run: &Run, guest: &str, options: &str, qemu: &dyn Fn() -> Command, tally: &mut Tally) -> Result<()> {
    let title = &format!("hypervisors, {guest}");
    let extra = format!("-smp cores=3,threads=2 {options}").split(' ').map(String::from).collect();
    let machine = Machine { extra, ..Machine::new(6, "1G") };
    let mut files = trial::files(run, "hypervisors/guest.sh")?;
    files.push(("mpi_upcalls".into(), fs::read(guest::compile(&run.builder)?.join("bin/mpi_upcalls"))?));
    let script = Script::default().step("guest", &format!("bash guest.sh {guest}"));
    // Tell the rate to the guest that no hypervisor tells it. Linux's own calibration fails if exits are slow.
    let rate = if guest == "plain" { format!("tsc_early_khz={}", tsc_khz()) } else { String::new() };
    let arguments = &run.shortcuts().words(&format!("oops=panic {rate}"));
    let system = System::Vendor { kernel: &run.builder.vendor_with_workaround()?, arguments };
    let (image, files) = (run.builder.vendor_image_with(&[])?, script.with_files(&files));
    let job = Job::new(&machine, system, &image, &files, Duration::from_secs(3600));
    let outcome =
        job::despite_stale_code(title, || job::run_on(&job, &Devices::default(), qemu(), job::show_progress(title)))?;
    outcome.expect_success(title)?;
    script.read(&outcome, title, &|_| true, tally);
    Ok(())
}
