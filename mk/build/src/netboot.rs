//! A folder for a TFTP server, from which machines start by PXE, on BIOS and on UEFI. They need no
//! disk: Debian comes packed in Linux's initramfs, and written files stay in memory.

use crate::archive::{self, Entry};
use crate::command_line::tacet_command_line;
use crate::disk::grub_image;
use crate::kernels::Kernels;
use crate::password::Access;
use crate::split::Service;
use crate::support::cache::{Cache, Key, sorted_names};
use crate::support::progress::Step;
use crate::{Builder, initramfs, iso};
use anyhow::{Context, Result};
use fs_err as fs;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Packs the root file system $IMAGE with the modules of this Linux alone. Under fakeroot the files keep their owners.
const PACK: &str = include_str!("pack-root.sh");

/// dnsmasq's configuration: the answers of the DHCP server to the machines. FOLDER stands for the
/// folder's path, and OWNER for its owner.
const DNSMASQ: &str = include_str!("../../image/dnsmasq.conf");

/// The command line that ends in `words`. Linux's log is on the screen, where there is one, and stays on the serial line.
pub fn command_line(service: Service, words: &str) -> String {
    // tty0 comes before the other console: programs get the last console that exists.
    format!("console=tty0 {}", tacet_command_line(service, &format!("keep_bootcon tacet_dhcp {words}")))
}

/// Fills an empty `folder` with the files that start the root file system `image`. The folder will
/// later have the path `place`. `cluster` is a folder that tacet-cluster has made.
pub fn make(
    builder: &Builder,
    command_line: &str,
    image: &Path,
    access: &Access,
    cluster: Option<&Path>,
    [folder, place]: [&Path; 2],
) -> Result<()> {
    iso::check_platforms()?;
    let kernels = builder.kernels()?;
    let shadow = access.shadow(&image.to_string_lossy())?;
    let mut changes = vec![Entry::file("etc/shadow", 0o640, shadow.into_bytes())];
    if let Some(key) = access.key {
        changes.push(Entry::file("root/.ssh/authorized_keys", 0o600, fs::read(key)?));
    }
    if let Some(cluster) = cluster {
        below(cluster, "etc/tacet/cluster", &mut changes)?;
    }

    let boot = folder.join("boot");
    fs::create_dir_all(boot.join("grub"))?;
    fs::copy(&kernels.microkernel, boot.join("microkernel"))?;
    fs::write(boot.join("tacet0.cpio"), archive(builder, &kernels, image, changes)?)?;
    fs::write(boot.join("grub/grub.cfg"), iso::configuration(1, command_line))?;
    grub_image("i386-pc-pxe", "/boot/grub", &["pxe", "tftp", "vbe"], &folder.join("bios.0"))?;
    grub_image("x86_64-efi", "/boot/grub", &["efinet", "tftp", "efi_gop"], &folder.join("uefi.efi"))?;
    // mk/root/enter has asked the host, on which dnsmasq will run.
    let owner = std::env::var("TACET_USER").context("this user has no name, which dnsmasq needs")?;
    Ok(fs::write(
        folder.join("dnsmasq.conf"),
        DNSMASQ.replace("OWNER", &owner).replace("FOLDER", &place.to_string_lossy()),
    )?)
}

/// The kernels' archive with the root file system `image`, which runs in memory. The files of
/// `changes` are added to it or replace its own.
pub fn archive(builder: &Builder, kernels: &Kernels, image: &Path, changes: Vec<Entry>) -> Result<Vec<u8>> {
    let packed = pack(builder.cache(), kernels, image)?;
    let mut files = vec![Entry::file("root.squashfs", 0o644, fs::read(packed)?)];
    let mut folders = BTreeSet::new();
    for mut change in changes {
        change.name.insert_str(0, "changes/");
        for (end, _) in change.name.match_indices('/') {
            if folders.insert(change.name[..end].to_owned()) {
                files.push(Entry::folder(&change.name[..end]));
            }
        }
        files.push(change);
    }
    let init = builder.tree().root().join("mk/image/initramfs");
    with_initramfs(&kernels.archive, initramfs::make(&kernels.modules, &["squashfs"], &[], &init, files)?)
}

/// The kernels' archive with an initramfs for Linux.
pub fn with_initramfs(archive: &Path, initramfs: Vec<u8>) -> Result<Vec<u8>> {
    let mut archive = fs::read(archive)?;
    archive::add(&mut archive, &[Entry::file("initramfs", 0o644, initramfs)]);
    Ok(archive)
}

/// Adds all files of a folder under the name `name`, readable by root only.
fn below(folder: &Path, name: &str, files: &mut Vec<Entry>) -> Result<()> {
    for inside in sorted_names(folder)? {
        let (path, name) = (folder.join(&inside), format!("{name}/{inside}"));
        if path.is_dir() {
            below(&path, &name, files)?;
        } else {
            files.push(Entry::file(&name, 0o600, fs::read(path)?));
        }
    }
    Ok(())
}

fn pack(cache: &Cache, kernels: &Kernels, image: &Path) -> Result<PathBuf> {
    let modules = kernels.modules.file_name().context("modules have a folder")?;
    let key = Key::new("packed 1").text(PACK).text(&image.to_string_lossy()).text(&modules.to_string_lossy());
    let folder = cache.stage("packed", &key.finish(), |out| {
        let mut step = Step::begin(cache, "packed file system", 60)?;
        let mut command = Command::new("fakeroot");
        command.args(["sh", "-c", PACK]).current_dir(out).env("IMAGE", image).env("MODULES", modules);
        step.run(&mut command, "the packing of the file system")?;
        step.done();
        Ok(())
    })?;
    Ok(folder.join("root.squashfs"))
}
