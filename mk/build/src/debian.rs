//! The base of the image: Debian 12, and the modules of vendor
//! Linux. The project's own programs are not in it, so a change of them does not fetch Debian anew.

use crate::support::cache::{Cache, Key};
use crate::support::progress::Step;
use crate::vendor::Vendor;
use crate::{apt, mmdebstrap};
use anyhow::Result;
use std::path::PathBuf;
use std::process::Command;

const SUITE: &str = "bookworm";

/// The packages of the image beyond Debian's essential ones.
const PACKAGES: &str = "apt,bash,ca-certificates,gdb,strace,python3,openmpi-bin,openssh-server,openssh-client,iproute2,\
                        iputils-ping,procps,kmod,less,nano,netbase,util-linux,login,passwd,mount,\
                        systemd,fdisk,dosfstools,hwloc-nox,numactl,criu,chrony,nfs-kernel-server,libgomp1,libomp5-14,libtbb12";

/// Documentation and translations: the image leaves them out.
const LEFT_OUT: &[&str] = &["/usr/share/man/*", "/usr/share/doc/*", "/usr/share/locale/*"];

/// Changes to the installed Debian; mmdebstrap gives its folder as $1.
const CHANGES: &[&str] = &[
    // Root without a password: it logs in on the console and through the host's loopback address only.
    "chroot \"$1\" passwd -q -d root",
    // A boot that offers ssh makes its own host keys.
    "rm -f \"$1\"/etc/ssh/ssh_host_*",
    // The nodes of a cluster start the services that they need (tacet-cluster).
    "chroot \"$1\" systemctl -q disable nfs-server rpcbind.service rpcbind.socket nfs-client.target",
    // In this folder the linker finds the library without a new run of ldconfig.
    "ln -s /usr/local/lib/libdecouple.so \"$1\"/usr/lib/x86_64-linux-gnu/libdecouple.so",
];

/// Makes base.ext4 from $ARCHIVE and the modules. All of the file system is initialised here, so
/// that no kernel does it later while it is being measured.
const MAKE_FILE_SYSTEM: &str = include_str!("make-file-system.sh");

/// Size of the file system, bytes. The file is sparse.
const SIZE: &str = "1536M";
/// Size with additional packages.
const LARGE_SIZE: &str = "6G";

/// Makes the base with additional packages, or finds it made.
pub fn build(cache: &Cache, vendor: &Vendor, packages: &[String]) -> Result<PathBuf> {
    let archive = archive(cache, packages)?;
    let size = if packages.is_empty() { SIZE } else { LARGE_SIZE };
    let key =
        Key::new("base 1").text(MAKE_FILE_SYSTEM).text(size).text(&archive.to_string_lossy()).text(&vendor.identity());
    let folder = cache.stage("base", &key.finish(), |out| {
        let mut step = Step::begin(cache, "Debian's file system", 30)?;
        // Under fakeroot the files belong to root, even if an ordinary user runs mk.
        let mut command = Command::new("fakeroot");
        command.args(["sh", "-c", MAKE_FILE_SYSTEM]).current_dir(out);
        command.env("ARCHIVE", &archive).env("MODULES", &vendor.modules).env("SIZE", size);
        step.run(&mut command, "the making of the file system")?;
        step.done();
        Ok(())
    })?;
    Ok(folder.join("base.ext4"))
}

/// Debian alone, as a tar. It takes minutes and changes only with the list of packages and the mirror.
pub fn archive(cache: &Cache, packages: &[String]) -> Result<PathBuf> {
    let sources = apt::sources()?;
    let options = apt::options()?;
    let packages = [&[PACKAGES.to_owned()], packages].concat().join(",");
    let key = Key::new("debian 5").text(&packages).text(&LEFT_OUT.join("\n")).text(&CHANGES.join("\n"));
    let key = key.text(&sources.join("\n")).text(&options.join("\n"));
    let folder = cache.stage("debian", &key.finish(), |out| {
        let mut step = Step::begin(cache, "Debian image", 240)?;
        let mut command = mmdebstrap::installing(out, &packages, CHANGES)?;
        // The package lists stay in the image, compressed, so that `apt list` works without a network.
        command.args(["--skip=cleanup/apt/lists", "--aptopt=Acquire::GzipIndexes \"true\""]);
        command.args(LEFT_OUT.iter().map(|path| format!("--dpkgopt=path-exclude={path}")));
        step.run(command.arg(SUITE).arg(out.join("root.tar")).args(&sources), "mmdebstrap")?;
        step.done();
        Ok(())
    })?;
    Ok(folder.join("root.tar"))
}
