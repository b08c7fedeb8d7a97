//! Linux on Tacet with the disks and network cards of real machines; some boots start from such a
//! disk.

use crate::harness::script::{self, Script};
use crate::harness::tally::Tally;
use anyhow::{Context, Result, bail};
use fs_err as fs;
use mk_build::command_line::CONSENT;
use mk_build::split::Service;
use mk_build::{Access, Builder};
use mk_emulator::devices::{Devices, Disk, Network};
use mk_emulator::job::{self, Job};
use mk_emulator::qemu::{Firmware, Machine, Payload};
use std::io::Write;
use std::net::TcpListener;
use std::time::Duration;

/// Time limit for a boot and its script, also on a busy host.
pub const TIMEOUT: Duration = Duration::from_secs(600);

/// A machine, and the expected results in Linux: a part of the root disk's path in sysfs, and the
/// network card's driver.
struct Case {
    name: &'static str,
    memory: &'static str,
    /// The value of QEMU's `-machine`.
    board: &'static str,
    devices: Devices,
    /// If set, GRUB on the disk starts Tacet, by this firmware. Otherwise QEMU loads it.
    firmware: Option<Firmware>,
    disk: &'static str,
    driver: &'static str,
}

/// Newer machines may lack the old timer. Boots by GRUB keep it, because GRUB needs it.
const WITHOUT_PIT: &str = "pit=off";
/// QEMU's default chipset has no MCFG. Published logs of EC2 and of Google's cloud show the same one.
const RENTED: &str = "pc";

const CASES: &[Case] = &[
    Case {
        name: "root on NVMe, network by e1000e",
        memory: "1G",
        board: WITHOUT_PIT,
        devices: Devices { disk: Disk::Nvme, network: Network::E1000e, ports: false },
        firmware: None,
        disk: "/nvme/nvme0/nvme0n1",
        driver: "e1000e",
    },
    Case {
        name: "root on a RAID controller, network by igb, behind PCI Express ports",
        memory: "1G",
        board: WITHOUT_PIT,
        devices: Devices { disk: Disk::Megaraid, network: Network::Igb, ports: true },
        firmware: None,
        disk: "/0000:01:00.0/host",
        driver: "igb",
    },
    Case {
        name: "root and network by virtio as it was before version 1",
        memory: "1G",
        board: WITHOUT_PIT,
        devices: Devices { disk: Disk::VirtioLegacy, network: Network::VirtioLegacy, ports: false },
        firmware: None,
        disk: "/virtio0/block/vda",
        driver: "virtio_net",
    },
    Case {
        name: "root on a controller that reaches 32-bit addresses only, with memory above 4 GiB",
        memory: "5G",
        board: WITHOUT_PIT,
        devices: Devices { disk: Disk::Ehci, network: Network::E1000e, ports: false },
        firmware: None,
        disk: "/usb1/",
        driver: "e1000e",
    },
    Case {
        name: "from a disk on AHCI by a BIOS, network by e1000, which has no MSI",
        memory: "1G",
        board: "q35",
        devices: Devices { disk: Disk::Ahci, network: Network::E1000, ports: false },
        firmware: Some(Firmware::Bios),
        disk: "/ata",
        driver: "e1000",
    },
    Case {
        name: "from a disk on a rented machine like EC2's, with NVMe",
        memory: "4G",
        board: RENTED,
        devices: Devices { disk: Disk::Nvme, network: Network::Virtio, ports: false },
        firmware: Some(Firmware::Bios),
        disk: "/nvme/nvme0/nvme0n1",
        driver: "virtio_net",
    },
    Case {
        name: "from a disk on a rented machine like Google's, with SCSI by virtio",
        memory: "4G",
        board: RENTED,
        devices: Devices { disk: Disk::Scsi, network: Network::VirtioLegacy, ports: false },
        firmware: Some(Firmware::Uefi),
        disk: "/virtio0/host",
        driver: "virtio_net",
    },
    Case {
        name: "from a disk on a rented machine with QEMU's defaults, IDE and e1000",
        memory: "1G",
        board: RENTED,
        devices: Devices { disk: Disk::Ide, network: Network::E1000, ports: false },
        firmware: Some(Firmware::Bios),
        disk: "/0000:00:01.1/ata",
        driver: "e1000",
    },
];

/// Runs the tests whose name contains `filter`.
pub fn run(builder: &Builder, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    for case in CASES {
        let name = format!("boot: {}", case.name);
        if filter.is_none_or(|filter| name.contains(filter)) {
            tally.record(&name, check(builder, case));
        }
    }
    Ok(())
}

pub fn machine() -> Machine {
    Machine::new(2, "1G")
}

fn check(builder: &Builder, case: &Case) -> Result<()> {
    let (kernel, archive) = builder.tacet_archive()?;
    let mut image = builder.image()?;
    let folder = tempfile::tempdir()?;
    let service = Service::first(1);
    let mut system = Payload::Tacet { kernel: &kernel, archive: &archive, service };
    let machine = Machine { memory: case.memory.into(), ..machine() }.with(["-machine", case.board]);
    if let Some(firmware) = case.firmware {
        let disk = folder.path().join("disk");
        let words = mk_build::disk_command_line(service, &format!("{CONSENT} tacet_job"));
        let access = Access { key: None, password: "secret" };
        mk_build::make_disk(&builder.kernels()?, &words, &image, &access, &disk)?;
        (image, system) = (disk, Payload::Disk { firmware });
    }
    let data: Vec<u8> = (0..1_000_000u32).flat_map(u32::to_le_bytes).collect();
    let port = serve(data.clone())?;
    let script = Script::default().step("devices", &format!("bash devices.sh {port}"));
    let files = script.with_files(&[script::file(builder, "boot/devices.sh")?]);
    let machine = machine.with_devices(case.devices, builder)?;
    let job = Job::new(&machine, system, &image, &files, TIMEOUT);
    let outcome = job::run(&job, |_| {})?;
    script.verdict(&outcome)?;
    let result = |name: &str| fs::read(outcome.results().join(name));
    let (disk, driver) = (String::from_utf8(result("disk")?)?, String::from_utf8(result("driver")?)?);
    if !disk.contains(case.disk) || driver.trim_end() != case.driver {
        bail!("the root was {disk:?} and the card's driver {driver:?}");
    }
    if result("received")? != data {
        bail!("the network changed the data");
    }
    Ok(())
}

/// Sends the data to the first program that connects to the returned port. The machine reaches the
/// port at 10.0.2.2.
fn serve(data: Vec<u8>) -> Result<u16> {
    let listener = TcpListener::bind("127.0.0.1:0").context("no free TCP port")?;
    let port = listener.local_addr()?.port();
    // An error here needs no message: the guest gets too few bytes, and its test fails.
    std::thread::spawn(move || listener.accept().and_then(|(mut stream, _)| stream.write_all(&data)));
    Ok(port)
}
