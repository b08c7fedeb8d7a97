//! The machine with parallel time: each core has a clock of its own, which an instruction advances by 1 ns. The host's
//! speed and load do not show there. mk/qemu has the emulator.

use super::devices::{Devices, Network};
use super::qemu::{Accelerator, Machine};

/// QEMU executes the string instructions of ERMS byte by byte. INVLPGB is not timed.
const CPU: &str = "max,-cx16,-erms,-la57,-pcid";

/// These words for Linux make a run repeat exactly, and spare the boot its calibrations.
pub const WORDS: &str = "nokaslr norandmaps cryptomgr.notests tsc=reliable tsc_early_khz=1000000 lpj=4000000";

/// Two hardware threads for each rank, and two more, must have APIC ids below 255.
pub const MAX_RANKS: u32 = 64;

/// The memory of a machine, in MiB.
pub fn memory_mib(ranks: u32) -> u64 {
    1024 + 64 * u64::from(ranks)
}

/// A network card would answer in the host's time, so that no two runs would be the same.
pub fn devices() -> Devices {
    Devices { network: Network::None, ..Devices::default() }
}

/// The CPUs of one core have adjacent numbers. `seed` decides the machine's random numbers.
pub fn machine(cores: u32, threads: u32, ranks: u32, seed: u32) -> Machine {
    let extra = format!(
        "-machine sata=off,smbus=off -cpu {CPU} -smp cores={cores},threads={threads} -seed {seed} -rtc base=2030-01-01,clock=vm \
         -global virtio-blk-pci.ioeventfd=off -global virtio-blk-pci.num-queues=1 -global virtio-serial-pci.ioeventfd=off"
    );
    Machine {
        accelerator: Accelerator::TcgRepeatable,
        extra: extra.split_whitespace().map(String::from).collect(),
        ..Machine::new(cores * threads, &format!("{}M", memory_mib(ranks)))
    }
}
