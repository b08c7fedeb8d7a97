//! The programs that emulate a machine: the distribution's QEMU, a newer one, and the one that mk builds.

use anyhow::{Context, Result};
use mk_build::Builder;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;

const PROGRAM: &str = "qemu-system-x86_64";

/// A QEMU. The default is the distribution's.
#[derive(Clone, Debug)]
pub struct Emulator {
    program: PathBuf,
    arguments: Vec<OsString>,
    variables: Vec<(&'static str, OsString)>,
}

impl Default for Emulator {
    fn default() -> Self {
        Self::at(PROGRAM.into())
    }
}

impl Emulator {
    /// A shell script that stands in for QEMU.
    #[cfg(test)]
    pub(crate) fn script(text: &str, name: &str) -> Self {
        Self { arguments: ["-c", text, name].map(Into::into).into(), ..Self::at("sh".into()) }
    }

    fn at(program: PathBuf) -> Self {
        Self { program, arguments: Vec::new(), variables: Vec::new() }
    }

    /// The QEMU with the changes of mk/qemu: parallel time, counters, and AMD's SYSRET and INVLPGB.
    pub fn own(builder: &Builder) -> Result<Self> {
        Ok(Self::at(builder.broadcast_qemu()?.join(PROGRAM)))
    }

    /// QEMU 10, which has an x2APIC and can run KVM.
    pub fn newer(builder: &Builder) -> Result<Self> {
        let root = builder.newer_qemu()?;
        let data = ["usr/share/qemu", "usr/share/seabios"].map(|folder| ["-L".into(), root.join(folder).into()]);
        let emulator = Self { arguments: data.concat(), ..Self::at(root.join("usr/bin").join(PROGRAM)) };
        Ok(emulator.with_variable("QEMU_MODULE_DIR", root.join("usr/lib/x86_64-linux-gnu/qemu")))
    }

    pub fn with_variable(mut self, name: &'static str, value: impl Into<OsString>) -> Self {
        self.variables.push((name, value.into()));
        self
    }

    /// The command without a machine.
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.args(&self.arguments).envs(self.variables.iter().cloned());
        command
    }

    /// The version, such as `7.2.19 (Debian ...)`.
    pub fn version(&self) -> Result<String> {
        let output = self.command().arg("--version").output();
        let output = output.with_context(|| format!("cannot run {PROGRAM}"))?;
        let text = String::from_utf8_lossy(&output.stdout);
        Ok(text.lines().next().unwrap_or_default().trim_start_matches("QEMU emulator version ").to_owned())
    }
}
