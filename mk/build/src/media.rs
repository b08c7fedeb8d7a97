//! `mk image`: disks, ISOs and folders from which other machines boot.

use crate::command_line::tacet_command_line;
use crate::split::Service;
use crate::{Access, Builder, Packages};
use anyhow::{Context, Result, bail};
use clap::builder::NonEmptyStringValueParser;
use fs_err as fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

const PASSWORD: &str = "root's password on the machine's screen, told here only";

#[derive(clap::Args)]
#[command(mut_arg("install", |install| install.conflicts_with_all(["iso", "kernels"])))]
#[command(mut_arg("service", |service| service.requires("output")))]
#[command(after_help = "\
Without an output it builds the root file system (Debian 12 with Tacet's programs, raw ext4) and prints where it is. \
Disk and ISO boot by BIOS and by UEFI. The disk has all: GRUB, the microkernel, Linux, and the root file system, which Linux finds \
whatever drives the disk. The ISO, for a disc or a USB stick, has no root file system: Linux takes /dev/vda, unless --append \
names another. The microkernel's log goes to the screen and the serial ports. --key is the way in. A machine that was started \
from such a disk puts itself on another by `tacet-install`, and takes newer kernels by `tacet-upgrade`. --pxe has all, too, for \
machines without a disk: what they write stays in memory (tried with 2 GiB). An older processor needs \
--append tacet.accept-cpu-flaws, and `tacet check --boot-mode` tells.

Examples:
  mk image
  mk image --disk tacet.disk --key ~/.ssh/id_ed25519.pub
  mk image --kernels tacet.kernels       then: scp tacet.kernels root@node: && ssh root@node 'tacet-upgrade tacet.kernels && reboot'
  mk image --pxe nodes --key ~/.ssh/id_ed25519.pub --install slurmctld,slurmd
  mk image --iso tacet.iso --service 2 --append root=/dev/vdb
  mk shell --loader uefi          boots such an ISO in QEMU")]
pub struct Arguments {
    /// Write a bootable ISO to this file
    #[arg(long, value_name = "FILE", group = "output")]
    iso: Option<PathBuf>,
    /// Write a bootable disk to this file
    #[arg(long, value_name = "FILE", group = "output")]
    disk: Option<PathBuf>,
    /// Write microkernel, root task, and Linux with its modules to this file, for `tacet-upgrade`
    #[arg(long, value_name = "FILE", group = "output", conflicts_with_all = ["service", "append"])]
    kernels: Option<PathBuf>,
    /// Write the headers of Linux to this file, with which a node builds modules
    #[arg(long, value_name = "FILE", group = "output", conflicts_with_all = ["service", "append", "install", "key"])]
    headers: Option<PathBuf>,
    /// Write a folder for a TFTP server, from which machines start by PXE
    #[arg(long, value_name = "FOLDER", group = "output")]
    pxe: Option<PathBuf>,
    /// With --disk and --pxe: public key that lets its owner log in as root by ssh
    #[arg(long, value_name = "FILE", requires = "output", conflicts_with_all = ["iso", "kernels"])]
    key: Option<PathBuf>,
    /// With --pxe: the machines are nodes of the cluster that this folder describes; tacet-cluster makes it
    #[arg(long, value_name = "FOLDER", requires = "pxe")]
    cluster: Option<PathBuf>,
    /// With --cluster: send the cluster's keys by TFTP, so that everybody who reaches the server is root on all nodes
    #[arg(long, requires = "cluster")]
    keys_by_tftp: bool,
    #[command(flatten)]
    packages: Packages,
    #[command(flatten)]
    service: Service,
    /// Words to add to the command line; they override earlier words for the same setting
    #[arg(long, value_name = "WORDS", requires = "output", value_parser = NonEmptyStringValueParser::new())]
    append: Option<String>,
    /// Load the processors' microcode at each start, from intel-ucode and amd-ucode in this folder, such as /lib/firmware
    #[arg(long, value_name = "FOLDER", requires = "output")]
    microcode: Option<PathBuf>,
}

impl Arguments {
    /// Refuses options that are wrong, before anything is built.
    pub fn check(&self) -> Result<()> {
        if let Some((option, file)) = self.output() {
            let folder = folder_of(file);
            // A disk may have been booted, and then has a machine's data.
            if (self.pxe.is_some() || self.disk.is_some()) && file.exists() {
                bail!("{option} {}: it is there already; remove it, or give another name", file.display());
            }
            if file.is_dir() || file.file_name().is_none() {
                bail!("{option} {}: a file to write is needed, this is a folder", file.display());
            }
            if !folder.is_dir() {
                bail!("{option} {}: there is no folder {}", file.display(), folder.display());
            }
        }
        if let Some(key) = &self.key {
            let text = fs::read_to_string(key).context("--key")?;
            if !text.starts_with("ssh-") && !text.starts_with("ecdsa-") && !text.starts_with("sk-") {
                bail!("--key {}: this is no public key of ssh's", key.display());
            }
        }
        if self.cluster.is_some() && !self.keys_by_tftp {
            bail!(
                "--cluster: TFTP would give the cluster's keys to everybody who asks. Leave the option out, and copy the folder to \
                 the nodes by ssh (docs/boot/hardware.md). On a network and a server without other users, add --keys-by-tftp"
            );
        }
        if let Some(cluster) = self.cluster.as_ref().filter(|cluster| !cluster.join("nodes").is_file()) {
            bail!("--cluster {}: this is no folder that tacet-cluster has made", cluster.display());
        }
        self.packages.check()?;
        self.microcode.as_deref().map(crate::microcode::read).transpose().context("--microcode")?;
        crate::check_command_line(&self.command_line()).context("--append")?;
        Ok(())
    }

    /// Whether GRUB's packages are needed.
    pub fn wants_iso(&self) -> bool {
        self.iso.is_some() || self.disk.is_some() || self.pxe.is_some()
    }

    /// The file to write, with the option that named it.
    fn output(&self) -> Option<(&'static str, &Path)> {
        let iso = self.iso.as_deref().map(|file| ("--iso", file));
        let disk = self.disk.as_deref().map(|file| ("--disk", file));
        let pxe = self.pxe.as_deref().map(|folder| ("--pxe", folder));
        let headers = self.headers.as_deref().map(|file| ("--headers", file));
        iso.or(disk).or(pxe).or(headers).or(self.kernels.as_deref().map(|file| ("--kernels", file)))
    }

    fn command_line(&self) -> String {
        let way_in = self.key.as_ref().map(|_| "tacet_ssh=key");
        let words: Vec<&str> = way_in.into_iter().chain(self.append.as_deref()).collect();
        match (&self.disk, &self.pxe) {
            (Some(_), _) => crate::disk_command_line(self.service, &words.join(" ")),
            (_, Some(_)) => crate::netboot_command_line(self.service, &words.join(" ")),
            _ => tacet_command_line(self.service, &words.join(" ")),
        }
    }
}

fn folder_of(file: &Path) -> &Path {
    file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Builds the image and the requested file, and prints their paths.
pub fn run(builder: &Builder, options: &Arguments) -> Result<()> {
    let builder = &Builder { microcode: options.microcode.as_deref(), ..builder.clone() };
    let Some((_, file)) = options.output() else {
        println!("root file system: {}", builder.image_with(&options.packages.install)?.display());
        return Ok(());
    };
    if options.pxe.is_some() {
        return make_netboot(builder, options, file);
    }
    if options.headers.is_some() {
        return fwq::earlier::replace(file, || builder.linux()?.pack_headers(builder.tree(), file));
    }
    // The new file is written beside its final place, so that one rename makes it appear complete.
    let folder = folder_of(file);
    let new = tempfile::Builder::new().prefix(".tacet-").tempfile_in(folder);
    let new = new.with_context(|| format!("cannot write to {}", folder.display()))?;
    let command_line = options.command_line();
    let kernels = builder.kernels()?;
    let password = crate::choose_password()?;
    let access = Access { key: options.key.as_deref(), password: &password };
    if options.disk.is_some() {
        let image = builder.image_with(&options.packages.install)?;
        crate::make_disk(&kernels, &command_line, &image, &access, new.path())?;
    } else if options.kernels.is_some() {
        kernels.pack(new.path())?;
    } else {
        println!("root file system: {}", builder.image()?.display());
        let (kernel, archive) = builder.tacet_archive()?;
        crate::make_iso(&kernel, &[&archive], &command_line, new.path())?;
    }
    // A disk has the hash of root's password, so it keeps the mode 600 of a temporary file.
    if options.disk.is_none() {
        fs::set_permissions(new.path(), PermissionsExt::from_mode(0o644))?;
    }
    fwq::earlier::replace(file, || {
        new.persist(file).map(drop).with_context(|| format!("cannot write {}", file.display()))
    })?;
    println!("{}: {} MiB", file.display(), fs::metadata(file)?.len() >> 20);
    if options.disk.is_some() {
        println!("{PASSWORD}: {password}");
    }
    match options.kernels {
        Some(_) => println!("kernel: {}", kernels.name),
        None => println!("command line: {command_line}"),
    }
    Ok(())
}

fn private_folder_in(folder: &Path) -> std::io::Result<tempfile::TempDir> {
    tempfile::Builder::new().prefix(".tacet-").permissions(PermissionsExt::from_mode(0o700)).tempdir_in(folder)
}

fn make_netboot(builder: &Builder, options: &Arguments, place: &Path) -> Result<()> {
    let folder = fs::canonicalize(folder_of(place))?;
    // The folder has the hash of root's password, and perhaps a cluster's keys.
    let new = private_folder_in(&folder);
    let new = new.with_context(|| format!("cannot write to {}", folder.display()))?;
    let place = folder.join(place.file_name().context("a folder has a name")?);
    let command_line = options.command_line();
    let password = crate::choose_password()?;
    let access = Access { key: options.key.as_deref(), password: &password };
    let image = builder.image_with(&options.packages.install)?;
    crate::make_netboot(builder, &command_line, &image, &access, options.cluster.as_deref(), [new.path(), &place])?;
    fs::rename(new.keep(), &place)?;
    println!("{}: for a TFTP server; dnsmasq.conf there says how the machines find it", place.display());
    println!("{PASSWORD}: {password}");
    println!("command line: {command_line}");
    Ok(())
}

#[test]
fn other_users_cannot_enter_the_folder_for_pxe() {
    let folder = private_folder_in(&std::env::temp_dir()).unwrap();
    assert_eq!(fs::metadata(folder.path()).unwrap().permissions().mode() & 0o077, 0);
}
