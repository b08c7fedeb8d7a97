//! The programs and headers that a build uses on any distribution, with their packages' names there.

use anyhow::{Result, ensure};
use std::process::Command;

pub struct Prerequisite {
    name: &'static str,
    /// A shell command that succeeds if the prerequisite is there.
    probe: &'static str,
    /// For apt, dnf and zypper.
    packages: [&'static str; 3],
}

pub const BINUTILS: Prerequisite =
    Prerequisite { name: "binutils", probe: "command -v ld.bfd && command -v objcopy", packages: ["binutils"; 3] };
pub const GCC: Prerequisite = Prerequisite { name: "gcc", probe: "command -v gcc", packages: ["gcc"; 3] };
pub const MPI: Prerequisite = Prerequisite {
    name: "mpicc in PATH",
    probe: "mpicc -show",
    packages: ["libopenmpi-dev", "openmpi-devel", "openmpi4-devel"],
};
pub const OPEN_MPI: Prerequisite = Prerequisite { name: "Open MPI's mpicc", probe: "mpicc --showme:libdirs", ..MPI };
pub const SLURM: Prerequisite = Prerequisite {
    name: "Slurm's headers",
    probe: "gcc -E -dM -include slurm/slurm.h -include slurm/spank.h -x c /dev/null",
    packages: ["libslurm-dev", "slurm-devel", "slurm-devel"],
};
pub const PATCHELF: Prerequisite =
    Prerequisite { name: "patchelf", probe: "patchelf --version", packages: ["patchelf"; 3] };
pub const DEBHELPER: Prerequisite = Prerequisite {
    name: "debhelper, patchelf, and the headers of Open MPI and Slurm",
    probe: "dpkg -s build-essential debhelper dh-dkms patchelf libopenmpi-dev libslurm-dev",
    packages: ["build-essential debhelper dh-dkms patchelf libopenmpi-dev libslurm-dev"; 3],
};
pub const RPMBUILD: Prerequisite =
    Prerequisite { name: "rpmbuild", probe: "rpmbuild --version", packages: ["rpm", "rpm-build", "rpm-build"] };

impl Prerequisite {
    /// The output of the probe, which tells installations apart; `None` if the prerequisite is missing.
    pub fn probe(&self) -> Option<String> {
        let output = Command::new("sh").args(["-c", self.probe]).output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    }

    pub fn require(&self) -> Result<()> {
        ensure!(self.probe().is_some(), "this needs {}", self.describe(&os_release()));
        Ok(())
    }

    /// Whether the prerequisite is there. If not, a line says that `parts` are left out.
    pub fn allows(&self, parts: &str) -> bool {
        let is_there = self.probe().is_some();
        if !is_there {
            eprintln!("mk: left out: {parts}; missing: {}", self.describe(&os_release()));
        }
        is_there
    }

    fn describe(&self, os_release: &str) -> String {
        let families = [("debian", "apt"), ("fedora", "dnf"), ("suse", "zypper")];
        let is = |family| os_release.lines().any(|line| line.starts_with("ID") && line.contains(family));
        match families.iter().zip(self.packages).find(|((family, _), _)| is(*family)) {
            Some(((_, installer), package)) => format!("{} ({installer} install {package})", self.name),
            None => self.name.to_owned(),
        }
    }
}

fn os_release() -> String {
    std::fs::read_to_string("/etc/os-release").unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::SLURM;

    #[test]
    fn a_missing_package_is_named_in_the_words_of_the_distribution() {
        for (os_release, end) in [
            ("ID=\"rocky\"\nID_LIKE=\"rhel centos fedora\"\n", "(dnf install slurm-devel)"),
            ("ID=ubuntu\nID_LIKE=debian\n", "(apt install libslurm-dev)"),
            ("ID=\"sles\"\nID_LIKE=\"suse\"\n", "(zypper install slurm-devel)"),
            ("ID=arch\n", "headers"),
        ] {
            assert!(SLURM.describe(os_release).ends_with(end), "{os_release}");
        }
    }
}
