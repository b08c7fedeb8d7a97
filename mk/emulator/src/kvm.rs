//! `--accel kvm`: machines whose instructions the host's processor executes.

use anyhow::{Result, bail};
use std::io::ErrorKind;
use std::sync::atomic::{AtomicBool, Ordering};

static IS_CHOSEN: AtomicBool = AtomicBool::new(false);

/// From now on `Machine::new` uses KVM.
pub fn choose() {
    IS_CHOSEN.store(true, Ordering::Relaxed);
}

pub fn is_chosen() -> bool {
    IS_CHOSEN.load(Ordering::Relaxed)
}

fn of_processor(key: &str) -> String {
    let all = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let field = all.lines().filter_map(|line| line.split_once(':')).find(|(name, _)| name.trim() == key);
    field.map_or("unknown", |(_, value)| value.trim()).to_owned()
}

pub fn has_flag(flag: &str) -> bool {
    of_processor("flags").split(' ').any(|other| other == flag)
}

/// The host's processor.
fn processor() -> String {
    let [name, family, model] = ["model name", "cpu family", "model"].map(of_processor);
    format!("{name} (family {family}, model {model})")
}

/// Whether mk itself runs in QEMU. A guest of KVM then has that emulator's faults and speed.
pub fn is_inside_emulator() -> bool {
    processor().starts_with("QEMU TCG")
}

/// Whether a real processor executes the machines of `Machine::new`.
pub fn is_real() -> bool {
    is_chosen() && !is_inside_emulator()
}

/// A line for the summary of the tests.
pub fn describe() -> String {
    let accelerator = match (is_chosen(), is_real()) {
        (false, _) => "tcg, an emulator",
        (true, false) => "kvm inside an emulator",
        (true, true) => "kvm",
    };
    format!("processor: {}; accelerator: {accelerator}", processor())
}

/// The value of QEMU's `-cpu`. A guest on AMD's processors learns its hardware threads only from TOPOEXT.
pub fn cpu() -> &'static str {
    if of_processor("vendor_id") == "AuthenticAMD" { "host,topoext=on" } else { "host" }
}

/// Refuses before anything is installed or built.
pub fn check_access() -> Result<()> {
    let Err(error) = std::fs::File::options().read(true).write(true).open("/dev/kvm") else { return Ok(()) };
    let remedy = match error.kind() {
        ErrorKind::PermissionDenied => "join the group kvm, and log in again",
        _ => "switch virtualisation on in the firmware, and load kvm_intel or kvm_amd",
    };
    bail!("--accel kvm: cannot open /dev/kvm: {error}; {remedy}")
}
