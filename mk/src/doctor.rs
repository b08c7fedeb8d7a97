//! `mk doctor`: checks whether this machine has everything that mk needs.

use anyhow::Result;
use mk_build::support::{host_cores, root, setup};
use mk_build::{Builder, Toolchain};
use mk_emulator::{emulator::Emulator, kvm_probe};
use std::process::{Command, ExitCode};

/// Prints the report. The exit status is 1 if something is missing that mk needs.
pub fn run(builder: &Builder) -> Result<ExitCode> {
    let mut healthy = true;
    let mut line = |good: bool, what: &str, detail: &str| {
        println!("{} {what:18} {detail}", if good { "ok     " } else { "MISSING" });
        healthy &= good;
    };
    let tree = builder.tree();
    // The report goes on inside mk's Debian, if that has QEMU.
    let entered = root::enter(tree, &setup::list("machine"), true);
    match if entered.is_ok() { Ok(()) } else { root::check_host(tree).map(drop) } {
        Ok(()) => line(true, "machine", &format!("{} cores", host_cores())),
        Err(error) => line(false, "machine", &format!("{error:#}")),
    }
    line(true, "tree", &tree.root().display().to_string());
    line(true, "cache", &format!("{} ({})", tree.cache().display(), size(builder)));
    if entered.is_err() {
        line(false, "mk's Debian", "`mk setup` or the first other verb fetches it");
        return Ok(ExitCode::from(1));
    }
    match Toolchain::find() {
        Ok(toolchain) => line(true, "kernel toolchain", &toolchain.describe()),
        Err(error) => line(false, "kernel toolchain", &format!("{error:#}")),
    }
    match version("cargo") {
        Some(text) => line(true, "host toolchain", &text),
        None => line(false, "host toolchain", "no cargo in PATH"),
    }
    let qemu = Emulator::default().version();
    match &qemu {
        Ok(text) => line(true, "QEMU", text),
        Err(error) => line(false, "QEMU", &format!("{error:#}")),
    }
    if qemu.is_ok() {
        line(true, "accelerator tcg", "usable; the noise meter works with it");
        let kvm = match kvm_probe::time(builder)? {
            Ok(probe) => format!("usable ({:.1} s for the probe)", probe.as_secs_f64()),
            Err(reason) => reason,
        };
        println!("        accelerator kvm    {kvm}");
    }
    Ok(if healthy { ExitCode::SUCCESS } else { ExitCode::from(1) })
}

fn version(program: &str) -> Option<String> {
    let output = Command::new(program).arg("--version").output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn size(builder: &Builder) -> String {
    let output = Command::new("du").args(["-sh", "--"]).arg(builder.tree().cache()).output();
    let text = output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default();
    text.split_whitespace().next().unwrap_or("empty").to_owned()
}
