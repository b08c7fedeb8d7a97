//! The disk and the network card of an emulated machine: virtio's, or what real machines have.

use std::path::Path;
use std::process::Command;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::ValueEnum)]
pub enum Disk {
    #[default]
    Virtio,
    /// virtio before version 1, which ignores an IOMMU
    VirtioLegacy,
    Nvme,
    /// SATA
    Ahci,
    /// SCSI by virtio, as in Google's cloud
    Scsi,
    /// IDE of QEMU's default chipset
    #[value(skip)]
    Ide,
    /// SAS on a RAID controller, LSI's MegaRAID 2108
    Megaraid,
    /// A USB stick on an xHCI controller
    Usb,
    /// A USB stick on an EHCI controller, which has no MSI
    Ehci,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::ValueEnum)]
pub enum Network {
    #[default]
    Virtio,
    /// virtio before version 1, which ignores an IOMMU
    VirtioLegacy,
    /// Intel 82540EM, which has no MSI
    E1000,
    /// Intel 82574L
    E1000e,
    /// Intel 82576
    Igb,
    /// VMware's network card
    Vmxnet3,
    /// No card
    #[value(skip)]
    None,
}

/// The disk and the network card of a machine.
#[derive(clap::Args, Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Devices {
    /// Controller of the disk
    #[arg(long, value_enum, default_value_t)]
    pub disk: Disk,
    /// Model of the network card
    #[arg(long, value_enum, default_value_t)]
    pub network: Network,
    /// Both behind PCI Express ports, as in servers
    #[arg(long)]
    pub ports: bool,
}

impl Devices {
    /// Words for Linux's command line that name the first disk, if it is not /dev/vda.
    pub fn words(&self) -> &'static str {
        match self.disk {
            Disk::Virtio | Disk::VirtioLegacy => "",
            Disk::Nvme => "root=/dev/nvme0n1",
            Disk::Ahci => "root=/dev/sda",
            Disk::Scsi | Disk::Ide | Disk::Megaraid | Disk::Usb | Disk::Ehci => "root=/dev/sda rootwait",
        }
    }

    /// Adds the first disk; the firmware starts from it if there is no other. `options` are further
    /// options of QEMU's -drive, each after a comma.
    pub fn add_disk(&self, command: &mut Command, file: &Path, options: &str) {
        command.args(["-drive", &format!("file={},if=none,id=d0,format=raw{options}", option_path(file))]);
        match self.disk {
            Disk::Virtio => {
                self.add(command, "virtio-blk-pci,drive=d0,bootindex=1,iommu_platform=on,disable-legacy=on")
            }
            Disk::VirtioLegacy => {
                self.add(command, "virtio-blk-pci,drive=d0,bootindex=1,disable-modern=on,disable-legacy=off")
            }
            Disk::Nvme => self.add(command, "nvme,drive=d0,bootindex=1,serial=tacet"),
            Disk::Ahci => {
                self.add(command, "ahci,id=sata");
                command.args(["-device", "ide-hd,drive=d0,bootindex=1,bus=sata.0"]);
            }
            Disk::Ide => self.add(command, "ide-hd,drive=d0,bootindex=1"),
            Disk::Scsi | Disk::Megaraid => {
                self.add(command, if self.disk == Disk::Scsi { "virtio-scsi,id=raid" } else { "megasas-gen2,id=raid" });
                command.args(["-device", "scsi-hd,drive=d0,bootindex=1,bus=raid.0"]);
            }
            Disk::Usb | Disk::Ehci => {
                self.add(command, if self.disk == Disk::Usb { "qemu-xhci,id=usb" } else { "usb-ehci,id=usb" });
                command.args(["-device", "usb-storage,drive=d0,bootindex=1,bus=usb.0"]);
            }
        }
    }

    /// Adds the network card. If `port` is given, this port of the host's loopback address leads to
    /// the guest's sshd.
    pub fn add_network(&self, command: &mut Command, port: Option<u16>) {
        let card = match self.network {
            Network::None => return,
            Network::Virtio => "virtio-net-pci,iommu_platform=on,disable-legacy=on",
            Network::VirtioLegacy => "virtio-net-pci,disable-modern=on,disable-legacy=off",
            Network::E1000 => "e1000",
            Network::E1000e => "e1000e",
            Network::Igb => "igb",
            Network::Vmxnet3 => "vmxnet3",
        };
        let forward = port.map(|port| format!(",hostfwd=tcp:127.0.0.1:{port}-:22")).unwrap_or_default();
        command.args(["-netdev", &format!("user,id=n0{forward}")]);
        self.add(command, &format!("{card},netdev=n0,romfile="));
    }

    fn add(&self, command: &mut Command, device: &str) {
        if !self.ports {
            command.args(["-device", device]);
            return;
        }
        let number =
            command.get_args().filter(|word| word.as_encoded_bytes().starts_with(b"pcie-root-port")).count() + 1;
        command.args(["-device", &format!("pcie-root-port,id=port{number},chassis={number}")]);
        command.args(["-device", &format!("{device},bus=port{number}")]);
    }
}

/// A path inside an option: a comma ends an option unless it is doubled.
pub fn option_path(file: &Path) -> String {
    file.display().to_string().replace(',', ",,")
}
