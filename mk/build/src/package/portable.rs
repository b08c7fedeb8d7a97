//! The files of the module's packages for other systems than Debian: a directory with an installer, an archive of
//! that directory, and RPMs. The lists of mk/package/debian say which files there are.

use crate::support::progress::Step;
use anyhow::{Context, Result};
use fs_err as fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The name of the directory, also inside the archive.
const NAME: &str = concat!("tacet-", env!("CARGO_PKG_VERSION"));

/// A built file or directory, and its place below the prefix.
type Placed = (PathBuf, PathBuf);

/// The files of a package that have been built. Libraries that programs link with go to `lib`.
fn files(sources: &Path, package: &str, lib: &str) -> Result<Vec<Placed>> {
    let list = |kind| sources.join(format!("debian/{package}.{kind}"));
    let mut lines = fs::read_to_string(list("install"))?
        .replace("${env:DEB_VERSION_UPSTREAM}", VERSION)
        .replace("zsh/vendor-completions", "zsh/site-functions")
        .replace("lib/x86_64-linux-gnu", lib);
    if list("manpages").exists() {
        lines.extend(fs::read_to_string(list("manpages"))?.lines().map(|page| format!("{page} usr/share/man/man1\n")));
    }
    let mut files = Vec::new();
    for line in lines.lines() {
        let (pattern, directory) =
            line.split_once(" usr/").with_context(|| format!("{package}.install: `{line}` is not below usr/"))?;
        for file in glob::glob(&format!("{}/{pattern}", glob::Pattern::escape(&sources.to_string_lossy())))? {
            let file = file?;
            let place = Path::new(directory).join(file.file_name().context("a file has a name")?);
            files.push((file, place));
        }
    }
    // debhelper finds these files by their names.
    let implied = [
        (list("service"), format!("lib/systemd/system/{package}.service")),
        (list("tacet.service"), "lib/systemd/system/tacet.service".into()),
        (list("dkms"), format!("src/decouple-{VERSION}/dkms.conf")),
    ];
    files.extend(implied.into_iter().filter(|(file, _)| file.exists()).map(|(file, place)| (file, place.into())));
    Ok(files)
}

fn lay_out(files: &[Placed], prefix: &Path) -> Result<()> {
    for (file, place) in files {
        let place = prefix.join(place);
        fs::create_dir_all(place.parent().context("a file has a directory")?)?;
        fs::rename(file, place)?;
    }
    Ok(())
}

/// Moves the files of `sources` into a new directory there, with the installer of the checkout `root`.
pub fn directory(root: &Path, sources: &Path, packages: &[&str]) -> Result<PathBuf> {
    let directory = sources.join(NAME);
    for package in packages {
        lay_out(&files(sources, package, "lib")?, &directory)?;
    }
    let licences = directory.join("share/doc/tacet");
    fs::create_dir_all(&licences)?;
    for file in ["LICENSE-APACHE", "LICENSE-MIT", "linux-guest-patches/COPYING"].map(Path::new) {
        fs::copy(root.join(file), licences.join(file.file_name().context("a file has a name")?))?;
    }
    fs::copy(root.join("mk/package/install"), directory.join("install"))?;
    Ok(directory)
}

pub fn archive(step: &mut Step, root: &Path, sources: &Path, packages: &[&str]) -> Result<PathBuf> {
    directory(root, sources, packages)?;
    let archive = sources.join(format!("{NAME}-x86_64.tar.gz"));
    let mut command = Command::new("tar");
    command.args(["--sort=name", "--owner=0", "--group=0", "--mode=go=rX", "-czf"]).arg(&archive).arg(NAME);
    step.run(command.current_dir(sources), "tar")?;
    Ok(archive)
}

/// Writes the RPMs into `output`.
pub fn rpms(step: &mut Step, root: &Path, sources: &Path, packages: &[&str], output: &Path) -> Result<()> {
    for package in packages {
        lay_out(&files(sources, package, "lib64")?, &sources.join("rpm").join(package).join("usr"))?;
    }
    let mut command = Command::new("rpmbuild");
    for (name, path) in [("_topdir", sources), ("_rpmdir", output), ("checkout", root)] {
        command.arg(format!("--define={name} {}", path.display()));
    }
    if !packages.contains(&"gossip-mgr") {
        command.args(["--without", "manager"]);
    }
    command.arg("--define=_build_name_fmt %%{NAME}-%%{VERSION}-%%{RELEASE}.%%{ARCH}.rpm");
    command.arg(format!("--define=tacet_version {VERSION}")).arg("-bb").arg(root.join("mk/package/tacet.spec"));
    step.run(&mut command, "rpmbuild")
}
