//! A disk that boots Tacet by GRUB, on BIOS and on UEFI: a GPT with the partitions below.

use crate::command_line::tacet_command_line;
use crate::debugfs;
use crate::iso::{self, check_command_line};
use crate::kernels::Kernels;
use crate::password::{self, Access};
use crate::split::Service;
use anyhow::{Context, Result, bail};
use fs_err as fs;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;

const SECTOR: u64 = 512;
const MIB: u64 = 1 << 20;
/// Start of the partition with the GRUB for BIOS: the gap behind the partition table is too small
/// for it.
const CORE: u64 = MIB;
/// Start of the EFI system partition. It holds GRUB for UEFI, GRUB's files, and has room for
/// several kernels (`mk/image/grub.cfg`).
const ESP: u64 = 2 * MIB;
const ESP_BYTES: u64 = 254 * MIB;
/// Start of the partition with Debian.
const ROOT: u64 = ESP + ESP_BYTES;

const ROOT_UUID: &str = "74616365-7400-4000-8000-726f6f740000";

/// The command line that ends in `words`. Linux finds its root by the partition's UUID, independent
/// of the disk's driver, and waits for it, because a USB stick takes a while to appear. Linux's log
/// goes to the screen, if there is one, and to the serial line. A crash leaves a dump.
pub fn command_line(service: Service, words: &str) -> String {
    let words = format!("root=PARTUUID={ROOT_UUID} rootwait=120 keep_bootcon tacet.crash=192M tacet_dhcp {words}");
    // tty0 comes before the other console: programs get the last console that exists.
    format!("console=tty0 {}", tacet_command_line(service, &words))
}

/// The modules that GRUB needs to read its configuration and start the microkernel; grub-mkimage
/// adds their dependencies.
const MODULES: &[&str] = &[
    "part_gpt",
    "fat",
    "normal",
    "configfile",
    "loadenv",
    "regexp",
    "test",
    "multiboot2",
    "serial",
    "terminal",
    "echo",
    "reboot",
    "halt",
];

/// GRUB's configuration; it works with any set of kernels on the disk.
const CONFIGURATION: &str = include_str!("../../image/grub.cfg");

/// Writes the disk with the kernels, the command line, and a copy of the root file system.
pub fn make(kernels: &Kernels, command_line: &str, root: &Path, access: &Access, disk: &Path) -> Result<()> {
    check_command_line(command_line)?;
    iso::check_platforms()?;
    let folder =
        tempfile::Builder::new().prefix("tacet-disk-").tempdir().context("cannot create a temporary folder")?;
    let inside = |name: &str| folder.path().join(name);
    let root_bytes = fs::metadata(root)?.len();
    // The last MiB holds the backup of the partition table.
    let file = fs::File::create(disk)?;
    file.set_len(ROOT + root_bytes.next_multiple_of(MIB) + MIB)?;
    partition(disk, root_bytes)?;
    install_for_bios(file.file(), &inside("core.img"))?;

    grub_image("x86_64-efi", "/boot/grub", &["efi_gop"], &inside("BOOTX64.EFI"))?;
    fs::write(inside("grub.cfg"), CONFIGURATION)?;
    fs::write(inside("words.cfg"), format!("set words={}\n", iso::quote(command_line)))?;
    fs::write(inside("grubenv"), environment(&kernels.name))?;
    let own = format!("::/boot/kernels/{}", kernels.name);
    let esp = format!("{}@@{ESP}", disk.display());
    let sectors = (ESP_BYTES / SECTOR).to_string();
    run(Command::new("mformat").args(["-i", &esp, "-F", "-T", &sectors, "-h", "255", "-s", "63", "-v", "TACET", "::"]))?;
    let folders = ["::/EFI", "::/EFI/BOOT", "::/boot", "::/boot/grub", "::/boot/kernels", &own];
    run(Command::new("mmd").args(["-i", &esp]).args(folders))?;
    for (from, to) in [
        (inside("BOOTX64.EFI").as_path(), "::/EFI/BOOT/BOOTX64.EFI"),
        (&inside("grub.cfg"), "::/boot/grub/grub.cfg"),
        (&inside("words.cfg"), "::/boot/grub/words.cfg"),
        (&inside("grubenv"), "::/boot/grub/grubenv"),
        (&kernels.microkernel, &format!("{own}/microkernel")),
        (&kernels.archive, &format!("{own}/tacet.cpio")),
    ] {
        run(Command::new("mcopy").args(["-i", &esp]).arg(from).arg(to))?;
    }
    run(Command::new("dd").arg(format!("if={}", root.display())).arg(format!("of={}", disk.display())).args([
        "bs=1M",
        &format!("seek={}", ROOT / MIB),
        "conv=notrunc,sparse",
        "status=none",
    ]))?;
    set_access(disk, access, folder.path())
}

/// GRUB's environment block: variables that survive a restart. GRUB overwrites the block in place,
/// so its size is fixed.
fn environment(kernel: &str) -> String {
    const BYTES: usize = 1024;
    format!("{:#<BYTES$}", format!("# GRUB Environment Block\ntacet_format=tacet-disk-1\nsaved_entry={kernel}\n"))
}

/// Sets root's ways in: the key for ssh, and the password for the machine's own screen.
fn set_access(disk: &Path, access: &Access, folder: &Path) -> Result<()> {
    let file_system = format!("{}?offset={ROOT}", disk.display());
    let shadow = folder.join("shadow");
    fs::write(&shadow, access.shadow(&file_system)?)?;
    let mut files = vec![(shadow.as_path(), "/etc/shadow", "0100640", password::GROUP)];
    let mut commands = String::new();
    if let Some(key) = access.key {
        files.push((key, "/root/.ssh/authorized_keys", "0100600", 0));
        commands = "mkdir /root/.ssh\nsif /root/.ssh mode 040700\nsif /root/.ssh uid 0\nsif /root/.ssh gid 0\n".into();
    }
    for (from, place, mode, group) in &files {
        commands += &format!(
            "rm {place}\nwrite \"{}\" {place}\nsif {place} mode {mode}\nsif {place} uid 0\nsif {place} gid {group}\n",
            from.display()
        );
    }
    let input = folder.join("commands");
    fs::write(&input, commands)?;
    run(Command::new("/sbin/debugfs").arg("-w").arg("-f").arg(&input).arg(&file_system))?;
    // debugfs continues after an error and still exits with 0, so the files are read back.
    for (from, place, ..) in files {
        if debugfs::read(&file_system, place)? != fs::read(from)? {
            bail!("debugfs did not put {place} into the disk");
        }
    }
    Ok(())
}

fn partition(disk: &Path, root_bytes: u64) -> Result<()> {
    let table = format!(
        "label: gpt\n\
         start={}, size={}, type=21686148-6449-6E6F-744E-656564454649, name=\"GRUB for a BIOS\"\n\
         start={}, size={}, type=C12A7328-F81F-11D2-BA4B-00A0C93EC93B, name=\"Tacet\"\n\
         start={}, size={}, type=4F68BCE3-E8CD-4DB1-96E7-FBCAF984B709, uuid={ROOT_UUID}, name=\"Debian\"\n",
        CORE / SECTOR,
        (ESP - CORE) / SECTOR,
        ESP / SECTOR,
        ESP_BYTES / SECTOR,
        ROOT / SECTOR,
        root_bytes / SECTOR
    );
    let input = tempfile::NamedTempFile::new()?;
    fs::write(input.path(), table)?;
    run(Command::new("/sbin/sfdisk").arg("--quiet").arg(disk).stdin(input.reopen()?))
}

/// Does the work of grub-bios-setup, which accepts only a disk and no file. The first sector loads
/// the first sector of the second stage, and that one loads the rest. Each has the number of the
/// next sector written into it.
fn install_for_bios(disk: &std::fs::File, core: &Path) -> Result<()> {
    /// In the first sector: the length of its program, the offset of the next sector's number, and
    /// the offset of a test of the drive's number that only floppies need.
    const PROGRAM: usize = 440;
    const NEXT: usize = 0x5c;
    const DRIVE_TEST: usize = 0x66;
    /// Offset in the second stage's first sector: the number of the sector where the rest begins.
    const REST: usize = 0x1f4;
    grub_image("i386-pc", "(,gpt2)/boot/grub", &["biosdisk", "vbe"], core)?;
    let mut boot = fs::read("/usr/lib/grub/i386-pc/boot.img")?;
    let mut core = fs::read(core)?;
    if boot.len() as u64 != SECTOR || core.len() as u64 > ESP - CORE {
        bail!("GRUB's images have {} and {} bytes, not one sector and at most {}", boot.len(), core.len(), ESP - CORE);
    }
    let sector = CORE / SECTOR;
    boot[NEXT..NEXT + 8].copy_from_slice(&sector.to_le_bytes());
    boot[DRIVE_TEST..DRIVE_TEST + 2].copy_from_slice(&[0x90, 0x90]);
    core[REST..REST + 8].copy_from_slice(&(sector + 1).to_le_bytes());
    disk.write_all_at(&boot[..PROGRAM], 0)?;
    Ok(disk.write_all_at(&core, CORE)?)
}

/// Makes a GRUB for a platform, with these modules and those that it needs to read its
/// configuration from `prefix`.
pub fn grub_image(platform: &str, prefix: &str, modules: &[&str], to: &Path) -> Result<()> {
    run(Command::new("grub-mkimage").args(["-O", platform, "-p", prefix, "-o"]).arg(to).args(modules).args(MODULES))
}

/// Runs one of the programs that write the disk.
fn run(command: &mut Command) -> Result<()> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.output().with_context(|| format!("cannot run {name}"))?;
    if !output.status.success() {
        bail!("{name} failed:\n{}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(())
}
