//! The emulated machine. Only [`Machine`] puts QEMU's command line together, so it is the same for every system that is
//! compared: [`Machine::direct`] for a kernel without a disk, and [`Machine::with_root`] for a Linux with its root file system.

pub use crate::devices::option_path;
use crate::devices::{Devices, Network};
use crate::emulator::Emulator;
use crate::kvm;
use anyhow::{Context, Result};
use mk_build::command_line::{COMMON, CONSENT, tacet_command_line};
use mk_build::split::Service;
use mk_build::{Builder, Kernel, SignedLoaders, Vendor};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The emulated processor. `cx16` is off, because with it Debian's Linux 6.12 panics at boot when
/// QEMU 7.2 has a plugin: the flags after cmpxchg16b are wrong.
pub const CPU: &str = "max,-cx16";

/// A size as QEMU's -m takes it, in MiB.
pub(crate) fn mebibytes(size: &str) -> Option<f64> {
    let (number, unit) = match size.strip_suffix(['M', 'm']) {
        Some(number) => (number, 1.0),
        None => size.strip_suffix(['G', 'g']).map_or((size, 1.0), |number| (number, 1024.0)),
    };
    Some(number.parse::<f64>().ok()? * unit).filter(|size| size.is_finite() && *size >= 1.0)
}

/// The value of `--memory`. QEMU would refuse a wrong one only after all builds.
pub fn memory_size(size: &str) -> Result<String, &'static str> {
    mebibytes(size).map(|_| size.into()).ok_or("a size is needed, such as 768M or 2G")
}

/// An IOMMU, with interrupt remapping.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Iommu {
    /// VT-d
    Intel,
    /// AMD-Vi
    Amd,
}

impl Iommu {
    /// QEMU's arguments that add the IOMMU to the machine.
    pub fn arguments(self) -> [&'static str; 4] {
        let device = match self {
            Self::Intel => "intel-iommu,intremap=on,caching-mode=on",
            // With pt=on, the default, QEMU 10.0 translates nothing.
            Self::Amd => "amd-iommu,intremap=on,pt=off",
        };
        ["-machine", "kernel-irqchip=split", "-device", device]
    }
}

/// How QEMU executes the guest's instructions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Accelerator {
    /// By translation: works on every host, and the noise meter can count instructions
    Tcg,
    /// By the host's CPU; without the meter, time is the only measure
    Kvm,
    /// By translation, one core only, with a clock that counts instructions: runs repeat exactly
    #[value(skip)]
    TcgRepeatable,
    /// By translation, with a clock that advances with the machine's own instructions. Machines
    /// that share a host's cores then get no more timer ticks per instruction than a machine alone
    #[value(skip)]
    TcgOwnTime,
    /// By translation, with the cores in turn. No core then translates code that another one patches
    #[value(skip)]
    TcgInTurn,
}

impl Accelerator {
    /// Its name on QEMU's command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Tcg | Self::TcgRepeatable | Self::TcgOwnTime | Self::TcgInTurn => "tcg",
            Self::Kvm => "kvm",
        }
    }
}

/// The emulated machine.
#[derive(Clone, Debug)]
pub struct Machine {
    pub emulator: Emulator,
    pub cores: u32,
    /// In the form of QEMU's option -m.
    pub memory: String,
    pub accelerator: Accelerator,
    pub devices: Devices,
    /// Further arguments for QEMU. They come last, so they override the machine's own.
    pub extra: Vec<String>,
}

/// A kernel that QEMU loads itself, on a machine without a disk.
pub struct Direct<'a> {
    pub kernel: &'a Path,
    pub archive: Option<&'a Path>,
    pub words: &'a str,
    pub meter: Option<Plugin<'a>>,
}

impl<'a> Direct<'a> {
    pub fn new(kernel: &'a Path, archive: &'a Path, words: &'a str) -> Self {
        Self { kernel, archive: Some(archive), words, meter: None }
    }
}

/// The noise meter's file, and its options that name files to write.
pub type Plugin<'a> = (&'a Path, &'a [(&'a str, &'a Path)]);

/// A Linux with its root file system.
pub struct Root<'a> {
    pub payload: Payload<'a>,
    /// Words for the kernel's command line.
    pub words: &'a str,
    pub image: &'a Path,
    /// Whether changes to the image are kept.
    pub keep_image: bool,
    /// Further disks: each one's serial number, file, and options of QEMU's -drive.
    pub disks: &'a [(&'a str, &'a Path, &'a str)],
    /// The file for the console's output. Without one the console is QEMU's standard input and output.
    pub console: Option<&'a Path>,
    /// The port of the host's loopback address that leads to sshd.
    pub ssh_port: Option<u16>,
    pub meter: Option<Plugin<'a>>,
    /// The folder for the files of firmware and loader, which must exist while QEMU runs.
    pub folder: &'a Path,
}

impl Machine {
    /// A machine whose instructions are translated, unless `mk test` has `--accel kvm`.
    pub fn new(cores: u32, memory: &str) -> Self {
        let accelerator = if kvm::is_chosen() { Accelerator::Kvm } else { Accelerator::Tcg };
        let (emulator, devices) = Default::default();
        Self { emulator, cores, memory: memory.to_owned(), accelerator, devices, extra: Vec::new() }
    }

    /// This machine with further arguments for QEMU.
    pub fn with(&self, arguments: impl IntoIterator<Item: ToString>) -> Self {
        let extra = self.extra.iter().cloned().chain(arguments.into_iter().map(|word| word.to_string())).collect();
        Self { extra, ..self.clone() }
    }

    /// This machine with the disk that guest/site.sh mounts.
    pub fn with_software(&self, software: &mk_build::SiteSoftware) -> Self {
        let file = option_path(&software.folder.join("software.ext4"));
        let drive = format!("file={file},if=none,id=software,format=raw,readonly=on");
        self.with(["-drive", &drive, "-device", "virtio-blk-pci,drive=software,serial=software"])
    }

    /// This machine with other devices, in an emulator that has them. Debian 12's own QEMU has no igb.
    pub fn with_devices(self, devices: Devices, builder: &Builder) -> Result<Self> {
        let emulator = if devices.network == Network::Igb { Emulator::newer(builder)? } else { self.emulator };
        Ok(Self { emulator, devices, ..self })
    }

    /// This machine with a clock that counts its instructions, if the meter bears that. By the host's
    /// clock, long work would have more ticks in it whenever the host is slow.
    pub fn with_own_time(self) -> Result<Self> {
        if meters_one_thread()? {
            return Ok(Self { accelerator: Accelerator::TcgOwnTime, ..self });
        }
        eprintln!("mk: this QEMU needs the host's clock, so the counts of long work vary with the host's load");
        Ok(self)
    }

    /// QEMU's command for a kernel without a disk. `serial` receives the output of the first serial port.
    pub fn direct(&self, direct: &Direct, serial: &Path) -> Command {
        let mut command = self.empty(serial);
        command.arg("-kernel").arg(direct.kernel).args(["-append", direct.words]);
        if let Some(archive) = direct.archive {
            command.arg("-initrd").arg(archive);
        }
        self.finish(command, direct.meter)
    }

    /// QEMU's command for a Linux with its root file system.
    pub fn with_root(&self, root: &Root, serial: &Path) -> Result<Command> {
        let mut command = self.empty(serial);
        self.devices.add_disk(&mut command, root.image, if root.keep_image { "" } else { ",snapshot=on" });
        for (name, file, options) in root.disks {
            disk(&mut command, name, file, options);
        }
        console(&mut command, root.console);
        self.devices.add_network(&mut command, root.ssh_port);
        root.payload.boot(&mut command, &format!("{} {}", self.devices.words(), root.words), root.folder)?;
        Ok(self.finish(command, root.meter))
    }

    fn finish(&self, mut command: Command, meter: Option<Plugin>) -> Command {
        if let Some((file, options)) = meter {
            plugin(&mut command, file, options);
        }
        command.args(&self.extra);
        command
    }

    /// QEMU's command for this machine without devices, kernel and `extra`. The tests of boot media add their own.
    pub fn empty(&self, serial: &Path) -> Command {
        let mut command = self.emulator.command();
        let (accelerator, cpu) = match self.accelerator {
            // Each core gets 2 MiB of QEMU's 1 GiB for translated code, and more only if some is left. Without
            // more, a core that runs Linux has all code thrown away several times a second.
            Accelerator::Tcg if self.cores > 256 => ("tcg,thread=multi,tb-size=2048", CPU),
            Accelerator::Tcg => ("tcg,thread=multi", CPU),
            Accelerator::TcgRepeatable | Accelerator::TcgOwnTime | Accelerator::TcgInTurn => ("tcg,thread=single", CPU),
            Accelerator::Kvm => ("kvm", kvm::cpu()),
        };
        match self.accelerator {
            Accelerator::TcgRepeatable => command.args(["-icount", "shift=0,sleep=off"]),
            // With `sleep=on`, the default, idle time passes in real time, so a wait for the
            // network takes the host's time.
            Accelerator::TcgOwnTime => command.args(["-icount", "shift=0"]),
            Accelerator::Tcg | Accelerator::TcgInTurn | Accelerator::Kvm => &mut command,
        };
        command
            .args(["-M", "q35", "-cpu", cpu, "-accel", accelerator])
            .args(["-smp", &self.cores.to_string(), "-m", &self.memory])
            .args(["-nodefaults", "-display", "none", "-no-reboot"])
            .args(["-device", "isa-debug-exit,iobase=0xf4,iosize=4"])
            .arg("-serial")
            .arg(format!("file:{}", serial.display()));
        command
    }

    /// The common part of the command line, for the report.
    pub fn line(&self) -> String {
        let command = self.finish(self.empty(Path::new("LOG")), None);
        let words = [command.get_program()].into_iter().chain(command.get_args());
        Vec::from_iter(words.map(|word| word.to_string_lossy())).join(" ")
    }
}

/// Adds a plugin with options whose values are paths.
fn plugin(command: &mut Command, file: &Path, options: &[(&str, &Path)]) {
    let options = options.iter().map(|(name, path)| format!(",{name}={}", option_path(path))).collect::<String>();
    command.arg("-plugin").arg(option_path(file) + &options);
}

/// Adds a disk of virtio's, which Linux sees as vda, vdb ... in the order of the calls, with its name as its serial number.
fn disk(command: &mut Command, name: &str, file: &Path, options: &str) {
    let path = option_path(file);
    command
        .args(["-drive", &format!("file={path},if=none,id={name},format=raw{options}")])
        .args(["-device", &format!("virtio-blk-pci,drive={name},serial={name},iommu_platform=on,disable-legacy=on")]);
}

/// Adds the console hvc0, on a file or else on QEMU's standard input and output.
fn console(command: &mut Command, file: Option<&Path>) {
    let end = file.map_or("stdio,id=c0,signal=off".into(), |file| format!("file,id=c0,path={}", option_path(file)));
    command.args(["-device", "virtio-serial-pci,iommu_platform=on,disable-legacy=on"]);
    command.args(["-chardev", &end, "-device", "virtconsole,chardev=c0"]);
}

/// The arguments for a further network card, which is plugged into the switch at `socket`.
pub fn private_network(socket: &Path, number: u8) -> [String; 4] {
    let card = format!("mac=52:54:00:74:61:{number:02x},iommu_platform=on,disable-legacy=on,romfile=");
    let network = format!("stream,id=n1,server=off,addr.type=unix,addr.path={}", option_path(socket));
    ["-netdev".into(), network, "-device".into(), format!("virtio-net-pci,netdev=n1,{card}")]
}

/// The arguments for memory that machines with the same `file` share, as a PCI device. `size` is a power of two.
pub fn shared_memory(file: &Path, size: &str) -> [String; 4] {
    let memory = format!("memory-backend-file,id=shared,share=on,mem-path={},size={size}", option_path(file));
    ["-object".into(), memory, "-device".into(), "ivshmem-plain,memdev=shared".into()]
}

/// The firmware that starts GRUB.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Firmware {
    /// SeaBIOS, QEMU's own.
    Bios,
    /// Debian's OVMF.
    Uefi,
}

/// The files of UEFI's code and of its initial variables.
const OVMF: [&str; 2] = ["/usr/share/OVMF/OVMF_CODE_4M.fd", "/usr/share/OVMF/OVMF_VARS_4M.fd"];
/// The same with Secure Boot switched on, and with the keys that machines are sold with.
const SECURE_OVMF: [&str; 2] = ["/usr/share/OVMF/OVMF_CODE_4M.ms.fd", "/usr/share/OVMF/OVMF_VARS_4M.ms.fd"];

fn copy_variables(initial: &str, folder: &Path) -> Result<PathBuf> {
    let variables = folder.join("uefi-variables");
    std::fs::copy(initial, &variables).with_context(|| format!("cannot copy {initial} (package ovmf)"))?;
    Ok(variables)
}

/// The firmware's variables of a new machine with Secure Boot, as a file in `folder`.
pub fn secure_variables(folder: &Path) -> Result<PathBuf> {
    copy_variables(SECURE_OVMF[1], folder)
}

fn add_uefi(command: &mut Command, code: &str, variables: &Path) {
    command.args(["-drive", &format!("if=pflash,format=raw,readonly=on,file={code}")]);
    command.args(["-drive", &format!("if=pflash,format=raw,file={}", option_path(variables))]);
}

impl Firmware {
    /// Adds the firmware. UEFI's variables lie in `folder`, which must stay while QEMU runs.
    pub fn add(self, command: &mut Command, folder: &Path) -> Result<()> {
        if self == Self::Uefi {
            add_uefi(command, OVMF[0], &copy_variables(OVMF[1], folder)?);
        }
        Ok(())
    }

    /// Adds the firmware and a disc to start from.
    pub fn boot(self, command: &mut Command, iso: &Path, folder: &Path) -> Result<()> {
        self.add(command, folder)?;
        command
            .args(["-drive", &format!("file={},if=none,id=disc,media=cdrom,readonly=on", option_path(iso))])
            .args(["-device", "ide-cd,drive=disc,bus=ide.0,bootindex=0"]);
        Ok(())
    }
}

/// The kernel that a machine boots, and the way in which it is loaded.
#[derive(Clone, Copy)]
pub enum Payload<'a> {
    /// Debian's kernel; `arguments` are added to its command line.
    Vendor { kernel: &'a Vendor, arguments: &'a str },
    /// Debian's kernel under Secure Boot, loaded by shim and GRUB. The firmware keeps its keys in `variables`.
    SignedVendor { kernel: &'a Vendor, loaders: &'a SignedLoaders, variables: &'a Path },
    /// Tacet, loaded by QEMU itself.
    Tacet { kernel: &'a Kernel, archive: &'a Path, service: Service },
    /// Tacet, loaded by GRUB from an ISO.
    TacetIso { kernel: &'a Kernel, archive: &'a Path, service: Service, firmware: Firmware },
    /// The system on the first disk. The disk contains GRUB with its configuration, and so also the
    /// kernel's command line.
    Disk { firmware: Firmware },
}

impl Payload<'_> {
    /// Adds the kernel with a command line that ends in `words`. Further files for QEMU are created
    /// in `folder`, which must exist while QEMU runs.
    fn boot(&self, command: &mut Command, words: &str, folder: &Path) -> Result<()> {
        match self {
            Self::Vendor { kernel, arguments } => {
                command.arg("-kernel").arg(&kernel.vmlinuz).arg("-initrd").arg(&kernel.initramfs);
                // With earlyprintk the serial log also shows a panic before the console exists.
                command.arg("-append").arg(format!("{COMMON} quiet earlyprintk=ttyS0 {arguments} {words}"));
            }
            Self::SignedVendor { kernel, loaders, variables } => {
                let partition = folder.join("partition");
                loaders.fill(&partition, kernel, &format!("{COMMON} quiet earlyprintk=ttyS0 {words}"))?;
                add_uefi(command, SECURE_OVMF[0], variables);
                // Only the firmware's system management mode may write the keys.
                command.args(["-machine", "smm=on", "-global", "driver=cfi.pflash01,property=secure,value=on"]);
                let drive = format!("file=fat:{},format=raw,if=none,id=efi,snapshot=on", option_path(&partition));
                command.args(["-drive", &drive, "-device", "ide-hd,drive=efi,bus=ide.0,bootindex=0"]);
            }
            Self::Tacet { kernel, archive, service } => {
                command.arg("-kernel").arg(&kernel.microkernel).arg("-initrd").arg(archive);
                command.arg("-append").arg(command_line(*service, words));
            }
            Self::TacetIso { kernel, archive, service, firmware } => {
                let iso = folder.join("tacet.iso");
                mk_build::make_iso(kernel, &[archive], &command_line(*service, words), &iso)?;
                firmware.boot(command, &iso, folder)?;
            }
            Self::Disk { firmware } => firmware.add(command, folder)?,
        }
        Ok(())
    }
}

/// The meaning of QEMU's exit status. Tacet ends QEMU by writing a status S, and QEMU exits with 2
/// S + 1. The status is 0 if the machine was switched off or restarted.
pub fn describe_exit(status: Option<i32>) -> &'static str {
    match status {
        Some(0) => "the machine switched off, or started anew as after a panic",
        Some(1) => "orderly power-off",
        Some(3) => "Linux panicked",
        Some(5) => "Linux crashed",
        Some(7) => "Linux asked for a restart",
        Some(9) => "Linux could not be started; the log tells the reason",
        Some(11) => "Linux hung, and its watchdog ended it",
        Some(201) => "the microkernel panicked",
        Some(203) => "the root task panicked",
        Some(_) => "QEMU ended with an unknown status",
        None => "QEMU was ended by a signal",
    }
}

/// Whether the noise meter counts correctly when one thread of QEMU executes all cores. It does
/// with QEMU 7.2. QEMU 10.0 names the core for which a block was translated instead of the one that
/// executes it.
pub fn meters_one_thread() -> Result<bool> {
    Ok(Emulator::default().version()?.starts_with("7."))
}

/// An emulated machine has one user, who may run it on any processor.
fn command_line(service: Service, words: &str) -> String {
    tacet_command_line(service, &format!("{CONSENT} {words}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_told_as_to_qemu() {
        let all = ["512", "512M", "1.5G", "2g", "much", "0"].map(mebibytes);
        assert_eq!(all, [Some(512.0), Some(512.0), Some(1536.0), Some(2048.0), None, None]);
    }

    /// QEMU itself parses the options here: its error message contains the whole path.
    #[test]
    #[cfg_attr(not(feature = "tool-tests"), ignore = "needs QEMU")]
    fn a_comma_in_a_plugins_path_is_part_of_the_path() {
        let folder = tempfile::Builder::new().prefix("a,b").tempdir().unwrap();
        let file = folder.path().join("no,such,plugin.so");
        let mut command = Emulator::default().command();
        command.args(["-M", "none", "-display", "none"]);
        plugin(&mut command, &file, &[("out", &folder.path().join("c,d"))]);
        let output = command.output().expect("qemu-system-x86_64 (package qemu-system-x86)");
        let message = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!output.status.success() && message.contains(&*file.to_string_lossy()), "{message}");
    }
}
