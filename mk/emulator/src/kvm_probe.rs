//! Tries whether this host's KVM is fit for a machine.

use crate::kvm::is_inside_emulator;
use crate::qemu::{Accelerator, Direct, Machine};
use anyhow::{Result, anyhow};
use mk_build::Builder;
use mk_build::support::child::Running;
use std::process::Stdio;
use std::time::{Duration, Instant};

/// Time limit for the few quanta of the bare-metal floor under KVM. Natively they take some 10 ms,
/// and QEMU's start less than a second. A KVM that emulates ring 0 at 0.6 µs per instruction needs
/// half a minute.
const KVM_PATIENCE: Duration = Duration::from_secs(8);

/// Refuses a KVM in which a machine would take hours to boot.
pub fn require(builder: &Builder) -> Result<()> {
    time(builder)?
        .map(drop)
        .map_err(|reason| anyhow!("--accel kvm: {reason}; without that option mk uses the emulator"))
}

/// Tests whether KVM can be used, by running ring-0 code in it: on some machines /dev/kvm exists
/// but emulates such code. Returns the time that the code took, or the reason against KVM.
pub fn time(builder: &Builder) -> Result<Result<Duration, String>> {
    if let Err(error) = std::fs::File::options().read(true).write(true).open("/dev/kvm") {
        return Ok(Err(format!("not usable: /dev/kvm: {error}")));
    }
    let meter = builder.meter()?;
    let log = tempfile::NamedTempFile::new()?;
    let machine = Machine { accelerator: Accelerator::Kvm, ..Machine::new(2, "256M") };
    let words = "mode=start samples=20 work=15 warmup=0 run=0";
    let mut command = machine.direct(&Direct { kernel: &meter.bare, archive: None, words, meter: None }, log.path());
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let started = Instant::now();
    let running = Running::start(&mut command, "QEMU with KVM")?;
    let patience = if is_inside_emulator() { 30 * KVM_PATIENCE } else { KVM_PATIENCE };
    Ok(match running.wait_until(started + patience, || {})? {
        Some(status) if status.code() == Some(1) => Ok(started.elapsed()),
        Some(status) => Err(format!("not usable: QEMU with KVM ended with {status}")),
        None => {
            let seconds = patience.as_secs();
            Err(format!("not usable: the probe took more than {seconds} s, so this KVM emulates ring 0"))
        }
    })
}
