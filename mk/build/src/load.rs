//! The programs that put Linux under load in `mk fwq` and `mk test torture`: Debian's packages,
//! unpacked and not installed. They are not in the image, because they
//! would make it a fifth larger and nothing else needs them.

use crate::support::cache::{Cache, Key};
use crate::support::progress::Step;
use crate::unpack;
use anyhow::{Context, Result};
use fs_err as fs;
use std::path::PathBuf;
use std::process::Command;

/// A tar that a job unpacks into its root folder.
#[derive(Clone, Copy)]
pub enum Load {
    /// stress-ng, hackbench, and the libraries that they need beyond the image's.
    Stress,
    /// gcc and make, and Lua's sources in `/usr/src/lua.tar.gz`.
    Compiler,
    /// node_exporter, rsyslog and cron.
    Daemons,
    /// auditd and auditctl.
    Audit,
    /// h5import and h5dump.
    Hdf5,
    /// Slurm's daemons and commands, and munge.
    Slurm,
}

impl Load {
    fn name(self) -> &'static str {
        match self {
            Self::Stress => "stress-ng and hackbench",
            Self::Compiler => "gcc and make for the guest",
            Self::Daemons => "a node's daemons",
            Self::Audit => "auditd",
            Self::Hdf5 => "HDF5's tools",
            Self::Slurm => "Slurm",
        }
    }

    fn packages(self) -> &'static [&'static str] {
        match self {
            Self::Stress => &[
                "stress-ng",
                "rt-tests",
                "libapparmor1",
                "libbsd0",
                "libdrm2",
                "libegl1",
                "libexpat1",
                "libgbm1",
                "libgles2",
                "libglvnd0",
                "libipsec-mb1",
                "libjpeg62-turbo",
                "libjudydebian1",
                "libmd0",
                "libnuma1",
                "libsctp1",
                "libwayland-server0",
                "libxxhash0",
            ],
            Self::Compiler => &[
                "gcc",
                "gcc-12",
                "cpp-12",
                "make",
                "binutils",
                "binutils-common",
                "binutils-x86-64-linux-gnu",
                "libbinutils",
                "libc6-dev",
                "libctf-nobfd0",
                "libctf0",
                "libgcc-12-dev",
                "libgmp10",
                "libisl23",
                "libjansson4",
                "libmpc3",
                "libmpfr6",
                "libzstd1",
                "linux-libc-dev",
            ],
            Self::Daemons => &["prometheus-node-exporter", "rsyslog", "libestr0", "libfastjson4", "cron"],
            Self::Audit => &["auditd", "libauparse0"],
            Self::Hdf5 => &["hdf5-tools", "libhdf5-103-1", "libsz2", "libaec0", "libcurl4"],
            Self::Slurm => {
                &["slurmctld", "slurmd", "slurm-client", "slurm-wlm-basic-plugins", "munge", "libmunge2", "libdbus-1-3"]
            }
        }
    }
}

/// Fetches a tar's packages and makes it, or finds it made.
pub fn build(cache: &Cache, load: Load) -> Result<PathBuf> {
    let key = Key::new("load 2").text(&load.packages().join(" "));
    let folder = cache.stage("load", &key.finish(), |out| {
        let mut step = Step::begin(cache, load.name(), 10)?;
        let work = tempfile::tempdir_in(out)?;
        let (packages, files) = (work.path().join("packages"), work.path().join("files"));
        fs::create_dir(&packages)?;
        fs::create_dir(&files)?;
        let mut command = Command::new("apt-get");
        command.args(["-q", "-o", "APT::Sandbox::User=root", "download"]).args(load.packages()).current_dir(&packages);
        step.run(&mut command, &format!("the download of {} (`mk setup` renews apt's lists)", load.name()))?;
        unpack(&mut step, &packages, &files)?;
        fs::remove_dir_all(files.join("usr/share"))?;
        if let Load::Compiler = load {
            fs::create_dir_all(files.join("usr/src"))?;
            let mut command = Command::new("/usr/lib/apt/apt-helper");
            command.arg("download-file").arg(sources_of("lua5.4")?).arg(files.join("usr/src/lua.tar.gz"));
            step.run(&mut command, "the download of Lua's sources")?;
        }
        let mut command = Command::new("sh");
        command.args(["-c", r#"tar -cf "$0" *"#]).arg(out.join("load.tar")).current_dir(&files);
        step.run(&mut command, "their archive")?;
        step.done();
        Ok(())
    })?;
    Ok(folder.join("load.tar"))
}

/// The address of a package's upstream sources in Debian's mirror: apt's pool has them beside the
/// package.
fn sources_of(package: &str) -> Result<String> {
    let output = Command::new("apt-get").args(["download", "--print-uris", package]).output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    // 'ADDRESS/NAME_VERSION-REVISION_amd64.deb' NAME SIZE HASH
    let address = text.split('\'').nth(1);
    let upstream = address.and_then(|address| address.rsplit_once('-'));
    let (upstream, _) = upstream.with_context(|| format!("apt-get does not say where {package} is: {text}"))?;
    Ok(format!("{upstream}.orig.tar.gz"))
}
