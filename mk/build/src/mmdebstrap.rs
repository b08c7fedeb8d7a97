//! mmdebstrap, which makes a Debian from packages. It is root in a namespace with one user, and fakeroot remembers the owners.

use crate::apt;
use anyhow::Result;
use std::path::Path;
use std::process::Command;

/// The packages' scripts run in a chroot, where they need fakeroot's library, /proc and some devices.
const BEFORE_SCRIPTS: &str = r#"cp -r --parents /usr/lib/x86_64-linux-gnu/libfakeroot "$1" && cd "$1" && mkdir -p proc &&
    for path in proc dev/null dev/zero dev/random dev/urandom; do mount -n --rbind /$path $path || exit; done"#;
const AFTER_SCRIPTS: &str = r#"cd "$1" && umount -n --lazy proc dev/null dev/zero dev/random dev/urandom &&
    rm -r usr/lib/x86_64-linux-gnu/libfakeroot"#;

/// An mmdebstrap that writes a tar, and works in the folder `out`. Its mounts and processes end with it.
pub fn command(out: &Path) -> Result<Command> {
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--mount", "--ipc", "--pid", "--fork", "--kill-child", "fakeroot", "mmdebstrap"]);
    command.args(["--mode=root", "--format=tar", "--skip=chroot/mount", "--skip=check/signed-by"]).env("TMPDIR", out);
    command.args(apt::options()?.iter().map(|option| format!("--aptopt={option}")));
    command.args(["--aptopt=APT::Install-Recommends \"false\"", "--aptopt=Acquire::Languages \"none\""]);
    Ok(command)
}

/// The same for a Debian whose packages are installed, and not only unpacked. mmdebstrap gives the `changes` its folder as $1.
pub fn installing(out: &Path, packages: &str, changes: &[&str]) -> Result<Command> {
    let mut command = command(out)?;
    command.args(["--variant=minbase", &format!("--include={packages}"), &format!("--extract-hook={BEFORE_SCRIPTS}")]);
    command.args(changes.iter().chain(&[AFTER_SCRIPTS]).map(|change| format!("--customize-hook={change}")));
    Ok(command)
}
