//! `mk shell`: a system on this terminal.

use crate::devices::Devices;
use crate::failure::{Failure, VENDOR_BOOTS};
use crate::kernels::Kernels;
use crate::kvm_probe;
use crate::place::Place;
use crate::qemu::{self, Accelerator, Firmware, Iommu, Machine, Payload, Root};
use crate::ssh::Key;
use crate::system::{SYSTEMS, System};
use crate::{job, kvm};
use anyhow::{Context, Result, bail, ensure};
use fs_err as fs;
use mk_build::split::Split;
use mk_build::support::cache::Held;
use mk_build::support::child::{Running, interrupted};
use mk_build::support::disk;
use mk_build::{Builder, Flavor};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::termios::{SetArg, Termios, cfmakeraw, tcgetattr, tcsetattr};
use std::io::{IsTerminal, Read, Write, stdin, stdout};
use std::net::TcpListener;
use std::os::fd::AsFd;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// Ctrl-] ends the machine, as it ends telnet and `virsh console`.
const ESCAPE: u8 = 0x1d;

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Loader {
    /// QEMU loads the microkernel
    Direct,
    /// GRUB loads it from an ISO, on a BIOS
    Bios,
    /// GRUB loads it from an ISO, on UEFI
    Uefi,
}

impl Loader {
    fn firmware(self) -> Option<Firmware> {
        match self {
            Self::Direct => None,
            Self::Bios => Some(Firmware::Bios),
            Self::Uefi => Some(Firmware::Uefi),
        }
    }
}

#[derive(clap::Args)]
#[command(after_help = "\
The disk stays from one time to the next (boot mode, --small and Debian's kernel have one each); --fresh begins with a new one. `exit` or Ctrl-D powers off in order, Ctrl-] \
switches off at once. The printed ssh command logs in, too. Exit status: 0 orderly \
power-off, 1 the system crashed, 2 any other error.

Examples:
  mk shell                       then: mpirun -n 2 decouple mpi-fwq --mode step --samples 1000 --out . --json a.json
  mk shell --small               the same with the guest Linux of `mk fwq`
  mk shell --small --copy solver --copy input/
  mk shell --fresh
  mk shell --system siblings     Debian's kernel with the module, on a machine with SMT
  mk shell --fresh --install gcc,libopenmpi-dev
  mk shell --loader uefi          from an ISO, as a real machine would
  mk shell --disk nvme --network e1000e --ports    the devices of a server
  mk shell --cores 5 -- -m 4G    four compute cores, more memory")]
pub struct Arguments {
    #[command(flatten)]
    split: Split,
    /// System to boot
    #[arg(long, default_value = "boot-mode")]
    system: System,
    /// Boot a small image and the guest Linux of `mk fwq`, which lack the node manager and real devices' drivers
    #[arg(long)]
    small: bool,
    /// How Tacet is loaded
    #[arg(long, value_enum, default_value_t = Loader::Direct)]
    loader: Loader,
    #[command(flatten)]
    devices: Devices,
    /// Begin with a new disk
    #[arg(long)]
    fresh: bool,
    #[command(flatten)]
    packages: mk_build::Packages,
    /// File or folder to copy into root's home, where it replaces files of the same names; can be given several times
    #[arg(long, value_name = "PATH", value_parser = mk_build::support::root::visible_path)]
    copy: Vec<PathBuf>,
    /// How QEMU executes
    #[arg(long, value_enum, default_value_t = Accelerator::Tcg)]
    accel: Accelerator,
    /// Memory of the emulated machine
    #[arg(long, default_value = "1G", value_parser = crate::qemu::memory_size)]
    memory: String,
    /// An IOMMU in the emulated machine; without a value, Intel's
    #[arg(long, value_enum, value_name = "MAKER", num_args = 0..=1, require_equals = true, default_missing_value = "intel")]
    iommu: Option<Iommu>,
    /// Passed to QEMU unchanged
    #[arg(last = true)]
    qemu: Vec<String>,
}

impl Arguments {
    /// Refuses options that are wrong, before anything is built.
    pub fn check(&self) -> Result<()> {
        let booted = Vec::from_iter(SYSTEMS.iter().map(|row| row.system).filter(|&system| system != System::Bare));
        self.system.expect_among(&booted, "mk shell")?;
        match self.system {
            System::Stock | System::BootModeLinux | System::BootMode => self.split.check()?,
            _ => self.split.check_compute()?,
        }
        if self.accel == Accelerator::Kvm {
            kvm::check_access()?;
        }
        self.packages.check()?;
        for path in &self.copy {
            std::fs::metadata(path).with_context(|| format!("--copy {}", path.display()))?;
        }
        if !self.system.is_boot_mode() && self.wants_iso() {
            bail!("--loader is for boot mode: Debian's kernel is loaded by QEMU");
        }
        if !self.system.is_boot_mode() && self.devices != Devices::default() {
            bail!(
                "--disk, --network and --ports are for boot mode: Debian's kernel is booted with drivers for virtio only"
            );
        }
        if self.small && self.devices != Devices::default() {
            bail!("--disk, --network and --ports need the full guest Linux: leave out --small");
        }
        Ok(())
    }

    /// Whether the disk has the modules of the full guest Linux. The small one needs none.
    fn has_modules(&self) -> bool {
        self.system.is_boot_mode() && !self.small
    }

    /// Whether the guest Linux is to be built.
    pub fn compiles_linux(&self) -> bool {
        self.system.is_boot_mode()
    }

    /// Whether an ISO is to be made.
    pub fn wants_iso(&self) -> bool {
        self.loader != Loader::Direct
    }
}

/// Boots and gives the console until the machine ends.
pub fn run(builder: &Builder, options: &Arguments) -> Result<ExitCode> {
    options.check()?;
    if options.accel == Accelerator::Kvm {
        kvm_probe::require(builder)?;
    }
    if options.small && builder.tree().is_packaged() {
        bail!("--small saves a build in a checkout, and the packages have the full guest Linux: leave out --small");
    }
    let small = builder.for_fwq().with_flavor(Flavor::Small);
    let builder = if options.small { &small } else { builder };
    // Linux for Tacet, whose modules are in Tacet's image, takes long to build.
    let image = match options.has_modules() {
        true => builder.image_with(&options.packages.install)?,
        false => builder.vendor_image_with(&options.packages.install)?,
    };
    let (disk, _lock) = disk(builder, &image, options)?;
    let iommu = options.iommu.iter().flat_map(|iommu| iommu.arguments());
    let machine = Machine { accelerator: options.accel, ..Machine::new(options.split.cores, &options.memory) };
    let machine = machine.with_devices(options.devices, builder)?.with(iommu).with(&options.qemu);
    let log = builder.cache().work("logs")?.join("shell-serial.log");
    // The port is free now. If another program takes it before QEMU does, QEMU reports it.
    let port =
        TcpListener::bind("127.0.0.1:0").and_then(|socket| socket.local_addr()).context("no free TCP port")?.port();
    let folder =
        tempfile::Builder::new().prefix("tacet-shell-").tempdir().context("cannot create a temporary folder")?;
    let (kernels, key) = (Kernels::build(builder, &[options.system])?, Key::of(builder.cache())?);
    let (place, set_up) = (Place::new(options.system, options.split), folder.path().join("set-up.tar"));
    let (machine, arguments) = place.for_any_program(&machine);
    let mut files = kernels.job(&place, "[ ! -d copied ] || { cp -r copied/. /root && rm -r copied; }\n")?;
    job::add_copies(&options.copy, "copied", &mut files)?;
    let word = job::pack_set_up(&files, &set_up)?;
    let payload = match (kernels.payload(&place, &arguments)?, options.loader.firmware()) {
        (Payload::Tacet { kernel, archive, service }, Some(firmware)) => {
            Payload::TacetIso { kernel, archive, service, firmware }
        }
        (payload, _) => payload,
    };
    let root = Root {
        payload,
        words: &format!("{word} {} {}", key.word(), terminal_words()),
        image: &disk,
        keep_image: true,
        disks: &[("set-up", &set_up, ",readonly=on")],
        console: None,
        ssh_port: Some(port),
        meter: None,
        folder: folder.path(),
    };
    let mut command = machine.with_root(&root, &log)?;
    eprintln!("mk: booting; `exit` powers off, Ctrl-] switches off. From another terminal: {}", key.login(port));
    let (mut typed, mut boots) = (Vec::new(), 1);
    let status = loop {
        fs::write(&log, "")?;
        let Some((status, has_begun)) = attach(&mut command, &mut typed)? else { return Ok(ExitCode::SUCCESS) };
        let serial = String::from_utf8_lossy(&fs::read(&log)?).into_owned();
        let has_crashed_early = status.signal() == Some(libc::SIGSEGV) && !serial.contains(job::INITRAMFS_BEGUN);
        let is_qemus = has_crashed_early || Failure::in_output(&[&serial]) == Some(Failure::StaleCode);
        if has_begun || !is_qemus || options.system.is_boot_mode() {
            break status;
        }
        ensure!(boots < VENDOR_BOOTS, "a fault of QEMU has ended {boots} boots (log: {})", log.display());
        eprintln!("mk: a fault of QEMU has ended the boot, booted again");
        boots += 1;
    };
    match (options.system, status.code()) {
        (_, Some(0 | 1)) => Ok(ExitCode::SUCCESS),
        (system, code) if system.is_boot_mode() => {
            eprintln!("mk: {} (log: {})", qemu::describe_exit(code), log.display());
            Ok(ExitCode::from(1))
        }
        (_, code) => {
            eprintln!("mk: QEMU ended with status {code:?} (log: {})", log.display());
            Ok(ExitCode::from(1))
        }
    }
}

/// The disk of the shell: a copy of the image, which keeps its changes from one boot to the next.
/// Only one mk at a time may use it.
fn disk(builder: &Builder, image: &Path, options: &Arguments) -> Result<(PathBuf, Held)> {
    let lock = builder.cache().lock("shell")?;
    let folder = builder.cache().private_work("shell")?;
    let (disk, origin) = match options.system {
        system if options.small && system.is_boot_mode() => ("small-disk.ext4", "small-image"),
        _ if options.small => ("small-vendor-disk.ext4", "small-vendor-image"),
        system if system.is_boot_mode() => ("disk.ext4", "image"),
        _ => ("vendor-disk.ext4", "vendor-image"),
    };
    let (disk, origin) = (folder.join(disk), folder.join(origin));
    let name = image.display().to_string();
    if options.fresh || !disk.is_file() {
        // Release 6faa96f had one disk for all systems: what a user has there goes along.
        let shared =
            Some(folder.join("disk.ext4")).filter(|shared| !options.fresh && !options.small && shared.is_file());
        let new = folder.join("disk.new");
        disk::copy(shared.as_deref().unwrap_or(image), &new)?;
        fs::rename(&new, &disk)?;
        fs::write(&origin, if shared.is_some() { "" } else { &name })?;
    }
    if fs::read_to_string(&origin).unwrap_or_default() != name {
        if !options.packages.install.is_empty() {
            bail!(
                "--install: the shell's disk is there already, from another image (an older build, or other packages); --fresh begins with a new one"
            );
        }
        eprintln!(
            "mk: the shell's disk is from another image (an older build, or other packages): it keeps its data and gets this \
             build's programs; --fresh begins with a new one"
        );
        builder.renew(&disk, options.has_modules())?;
        fs::write(&origin, &name)?;
    }
    Ok((disk, lock))
}

/// Words for the guest's command line that describe this terminal.
fn terminal_words() -> String {
    let mut words = String::new();
    if let Ok(term) = std::env::var("TERM")
        && term.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    {
        words.push_str(&format!("tacet_term={term} "));
    }
    let mut size = libc::winsize { ws_row: 0, ws_col: 0, ws_xpixel: 0, ws_ypixel: 0 };
    // SAFETY: TIOCGWINSZ writes one winsize to the address, and `size` is one.
    let known = unsafe { libc::ioctl(libc::STDOUT_FILENO, libc::TIOCGWINSZ, &raw mut size) } == 0;
    if known && size.ws_row > 0 && size.ws_col > 0 {
        words.push_str(&format!("tacet_size={}x{}", size.ws_row, size.ws_col));
    }
    words
}

/// A terminal in raw mode until dropped.
struct Raw {
    before: Option<Termios>,
}

impl Raw {
    fn enter() -> Self {
        if !stdin().is_terminal() {
            return Self { before: None };
        }
        let Ok(before) = tcgetattr(stdin()) else { return Self { before: None } };
        let mut raw = before.clone();
        cfmakeraw(&mut raw);
        // If the terminal refuses raw mode it stays as it is, which is usable.
        let _ = tcsetattr(stdin(), SetArg::TCSANOW, &raw);
        Self { before: Some(before) }
    }
}

impl Drop for Raw {
    fn drop(&mut self) {
        if let Some(before) = &self.before {
            let _ = tcsetattr(stdin(), SetArg::TCSADRAIN, before);
        }
    }
}

/// Connects this terminal with QEMU's console until QEMU ends. QEMU cannot read the terminal itself, because it has a process
/// group of its own. Returns QEMU's status and whether the console has shown anything, or `None` after Ctrl-].
/// Until the console shows something, keys wait in `typed`, so a repeated boot gets them.
fn attach(command: &mut Command, typed: &mut Vec<u8>) -> Result<Option<(ExitStatus, bool)>> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut running = Running::start(command, "QEMU")?;
    let mut keys = running.pipes().stdin.take().context("QEMU's input is a pipe")?;
    let mut screen = running.pipes().stdout.take().context("QEMU's output is a pipe")?;
    let _raw = Raw::enter();
    let mut buffer = [0; 4096];
    let (mut typing, mut has_begun) = (true, false);
    loop {
        if interrupted() {
            bail!("interrupted");
        }
        let (from_screen, from_keys) = {
            let screen_fd = screen.as_fd();
            let terminal = stdin();
            let mut files = vec![PollFd::new(screen_fd, PollFlags::POLLIN)];
            if typing {
                files.push(PollFd::new(terminal.as_fd(), PollFlags::POLLIN));
            }
            match poll(&mut files, PollTimeout::from(500u16)) {
                Ok(_) => {}
                Err(nix::errno::Errno::EINTR) => continue,
                Err(error) => return Err(error).context("cannot wait for the console"),
            }
            let ready = |index: usize| {
                files.get(index).and_then(|file| file.revents()).is_some_and(|events| !events.is_empty())
            };
            (ready(0), ready(1))
        };
        if from_screen {
            let count = screen.read(&mut buffer).context("cannot read the console")?;
            if count == 0 {
                break;
            }
            has_begun = true;
            stdout()
                .write_all(&buffer[..count])
                .and_then(|()| stdout().flush())
                .context("cannot write to the terminal")?;
        }
        if from_keys {
            let count = stdin().lock().read(&mut buffer).unwrap_or(0);
            if count == 0 {
                typing = false;
            } else if stdin().is_terminal() && buffer[..count].contains(&ESCAPE) {
                running.terminate();
                return Ok(None);
            }
            typed.extend(&buffer[..count]);
        }
        if has_begun && keys.write_all(&std::mem::take(typed)).is_err() {
            typing = false;
        }
    }
    match running.wait_until(Instant::now() + Duration::from_secs(20), || {})? {
        Some(status) => Ok(Some((status, has_begun))),
        None => bail!("QEMU closed its console but did not end"),
    }
}
