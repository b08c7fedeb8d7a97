//! Other hosts than this one: fresh roots, in which a user without sudo can write only the caches, the current folder and /tmp.

use anyhow::{Result, ensure};
use fs_err as fs;
use mk_build::support::cache::{Key, sorted_names};
use mk_build::support::progress::Step;
use mk_build::{Builder, apt, mmdebstrap};
use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// The main job with two short boots.
pub const FWQ: &str = "fwq --ranks 2 --systems stock --loads quiet --modes step";

pub struct Host {
    pub root: PathBuf,
    pub has_apt: bool,
    /// The commands' current folder.
    pub folder: TempDir,
}

/// Installs a Debian into `out/root`.
fn install(builder: &Builder, out: &Path, suite: &str, packages: &str, changes: &[&str]) -> Result<()> {
    let (mut step, archive) = (Step::begin(builder.cache(), &format!("a host with {suite}"), 60)?, out.join("tar"));
    let source = format!("deb [signed-by={}] {} {suite} main", apt::KEYS, apt::mirror()?);
    step.run(mmdebstrap::installing(out, packages, changes)?.arg(suite).arg(&archive).arg(source), "mmdebstrap")?;
    fs::create_dir(out.join("root"))?;
    step.run(Command::new("tar").args(["--exclude=./dev/*", "-xf", "tar", "-C", "root"]).current_dir(out), "tar")?;
    step.done();
    Ok(fs::remove_file(archive)?)
}

impl Host {
    /// Debian 13 with the programs that the README names. Its C library is newer than that of mk's Debian.
    pub fn newer(builder: &Builder) -> Result<Self> {
        let packages = "gcc,libc6-dev,curl,ca-certificates,xz-utils";
        let key = Key::new("host 1").text(packages).finish();
        let made = builder.cache().stage("hosts", &key, |out| install(builder, out, "trixie", packages, &[]))?;
        Ok(Self { root: made.join("root"), has_apt: true, folder: tempfile::tempdir()? })
    }

    /// A minimal Debian 12 in `out`, into which apt has installed the packages of a folder.
    pub fn with_packages(builder: &Builder, packages: &Path, out: &Path) -> Result<Self> {
        let change = format!(
            r#"cp '{}'/tacet_*.deb '{0}'/decouple_*.deb "$1/tmp" && chroot "$1" sh -c 'apt-get install -y /tmp/*.deb'"#,
            packages.display()
        );
        install(builder, out, "bookworm", "ca-certificates", &[&change])?;
        Ok(Self { root: out.join("root"), has_apt: true, folder: tempfile::tempdir()? })
    }

    /// Runs a line of sh there, which finds the checkout in `$0`.
    pub fn run(&self, builder: &Builder, cache: &Path, line: &str) -> Result<()> {
        let (tree, home) = (builder.tree(), tempfile::tempdir()?);
        let of_rust =
            |name, usual| env::var_os(name).map_or(env::home_dir().unwrap_or_default().join(usual), PathBuf::from);
        let (cargo, rustup) = (of_rust("CARGO_HOME", ".cargo"), of_rust("RUSTUP_HOME", ".rustup"));
        let mut command = Command::new("bwrap");
        for name in ["usr", "etc", "var"] {
            command.arg("--ro-bind").arg(self.root.join(name)).arg(format!("/{name}"));
        }
        for name in ["bin", "sbin", "lib", "lib64"] {
            command.args(["--symlink", &format!("usr/{name}"), &format!("/{name}")]);
        }
        command.args("--dev-bind /dev /dev --bind /proc /proc --tmpfs /tmp --tmpfs /var/tmp".split(' '));
        for path in
            ["/sys", "/etc/resolv.conf", "/etc/ssl/certs"].map(Path::new).into_iter().chain([tree.root(), &rustup])
        {
            command.arg("--ro-bind").args([path, path]);
        }
        for path in [tree.cache(), cache, &cargo, home.path(), self.folder.path()] {
            command.arg("--bind").args([path, path]);
        }
        let is_hidden = |name: &String| !self.has_apt && (name.starts_with("apt") || name.starts_with("dpkg"));
        for name in sorted_names(&self.root.join("usr/bin"))?.into_iter().filter(is_hidden) {
            command.args(["--ro-bind", "/dev/null", &format!("/usr/bin/{name}")]);
        }
        command
            .args(["--remount-ro", "/", "--chdir"])
            .arg(self.folder.path())
            .args(["sh", "-ec", line])
            .arg(tree.root());
        command.envs([("HOME", home.path()), ("CARGO_HOME", &cargo), ("RUSTUP_HOME", &rustup), ("TACET_CACHE", cache)]);
        let mirrors =
            Vec::from_iter(apt::sources()?.iter().filter_map(|line| Some(line.split(' ').nth(1)?.to_owned())));
        command.env("TACET_MIRROR", mirrors[1..].join(" ")).env_remove("TACET_TREE").env_remove("TMPDIR");
        let mut step = Step::begin(builder.cache(), "a command on another host", 120)?;
        step.run(&mut command, line)?;
        step.done();
        ensure!(sorted_names(home.path())?.is_empty(), "the home has new files: {:?}", sorted_names(home.path())?);
        Ok(())
    }
}
