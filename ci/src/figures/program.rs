//! Tests of mk's own command line: a short noise measurement, a comparison of a program, and wrong
//! input.

use crate::harness::tally::Tally;
use anyhow::{Context, Result, bail};
use fs_err as fs;
use fwq::comparison::{Comparison, ProgramRun};
use mk_build::Builder;
use mk_build::support::child::Running;
use mk_emulator::kernel_log;
use std::env;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// Time limit of a measurement. It may have to build Linux first.
const MEASUREMENT_LIMIT: Duration = Duration::from_secs(2 * 3600);

/// Measures decoupled ranks in the guest Linux: quiet, under background load, and beside gossip-mgr.
pub fn guest_noise(filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let name = "noise: decoupled ranks meet no stolen instruction and no kernel entry";
    if filter.is_none_or(|filter| name.contains(filter)) {
        let out = tempfile::tempdir()?;
        let silent = is_silent(
            own()?.args(["run", "--systems", "tacet-decoupled", "--activity", "quiet,storm,gossip"]),
            out.path(),
        );
        tally.record(name, silent.and_then(|()| gossip_went_on(&out.path().join("raw/tacetdecoupled"))));
    }
    Ok(())
}

/// Measures decoupled ranks under the module, quiet and under background load.
pub fn module_noise(filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let name = "noise: under Debian's kernel with the module decoupled ranks meet no noise";
    if filter.is_none_or(|filter| name.contains(filter)) {
        let run = ["run", "--systems", "vendor-decoupled", "--activity", "quiet,storm"];
        tally.record(name, is_silent(own()?.args(run), tempfile::tempdir()?.path()));
    }
    Ok(())
}

/// Measures ranks whose other threads free memory, under the module, on a processor with INVLPGB.
pub fn noise_beside_unmaps(builder: &Builder, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let path = env::var_os("PATH").unwrap_or_default();
    let path = env::join_paths([builder.broadcast_qemu()?].into_iter().chain(env::split_paths(&path)))?;
    for (level, option) in [("open", None), ("guarded", Some("--guarded"))] {
        let name = format!("broadcast, {level}: ranks meet no noise while their other threads free memory");
        if filter.is_none_or(|filter| name.contains(filter)) {
            let mut command = own()?;
            command
                .args(["run", "--systems", "vendor-decoupled", "--activity", "free"])
                .args(option)
                .env("PATH", &path);
            tally.record(&name, is_silent(&mut command, tempfile::tempdir()?.path()));
        }
    }
    Ok(())
}

/// A short measurement by this `mk run`, which fails unless the decoupled ranks were silent.
fn is_silent(command: &mut Command, out: &Path) -> Result<()> {
    command.args(["--samples", "200", "--whole-storm", "--work", "15", "--out"]).arg(out);
    let table = tempfile::NamedTempFile::new()?;
    let status =
        Running::start(command.stdout(table.reopen()?), "the short measurement")?.wait_within(MEASUREMENT_LIMIT)?;
    if !status.success() {
        bail!("mk run ended with {status}\n{}", fs::read_to_string(table.path())?);
    }
    Ok(())
}

/// Checks that the nodes of gossip-mgr knew each other in the last two runs, which ran beside it.
fn gossip_went_on(raw: &Path) -> Result<()> {
    for run in [4, 5] {
        let path = raw.join(format!("gossip-{run}"));
        let board = fs::read_to_string(&path).with_context(|| format!("no board in {}", path.display()))?;
        if !board.contains("3 alive") {
            bail!("the nodes did not find each other:\n{board}");
        }
    }
    Ok(())
}

/// Compares an MPI program: on both systems it must succeed with two ranks, and the report must
/// show Linux's work for the decoupled ones.
pub fn compare(filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let name = "compare: a program runs on vendor Linux and on Tacet";
    if filter.is_none_or(|filter| name.contains(filter)) {
        let out = tempfile::tempdir()?;
        let mut command = own()?;
        command.args([
            "compare",
            "--systems",
            "vendor,tacet-decoupled",
            "--activity",
            "quiet",
            "--repeat",
            "1",
            "--out",
        ]);
        command.arg(out.path()).args(["--", "mpi-fwq", "--samples", "50", "--work", "13"]);
        let status = Running::start(command.stdout(Stdio::null()), "the comparison")?.wait_within(MEASUREMENT_LIMIT)?;
        tally.record(name, is_compared(out.path()).with_context(|| format!("mk compare ended with {status}")));
    }
    Ok(())
}

fn is_compared(out: &Path) -> Result<()> {
    let text = fs::read_to_string(out.join("comparison.json"))?;
    let comparison: Comparison = serde_json::from_str(&text)?;
    let [vendor, tacet] = &comparison.runs[..] else { bail!("not two runs:\n{text}") };
    // Each sample ends with a barrier, so it is a step.
    let steps = |run: &ProgramRun| run.steps.iter().filter(|steps| steps.times.samples >= 49).count();
    let good = [vendor, tacet]
        .into_iter()
        .all(|run| run.failure.is_none() && run.program_insns > 1_000_000 && steps(run) == 2);
    if !good || comparison.ranks != 2 || !vendor.forwarded.is_empty() || tacet.forwarded.is_empty() {
        bail!("the comparison's figures are not as expected:\n{text}");
    }
    Ok(())
}

/// Time limit for refusing wrong input. It takes less than a second, and on a busy machine a
/// minute.
const PATIENCE: Duration = Duration::from_secs(600);

/// For each case: a name, wrong arguments, and a text that the message must contain. The exit
/// status must be 2.
const REFUSED: &[(&str, &[&str], &str)] = &[
    ("more ranks than compute cores", &["run", "--ranks", "3"], "compute cores"),
    ("more ranks than the emulator has cores", &["fwq", "--ranks", "65"], "cores for 2 to 64"),
    ("no rank", &["run", "--ranks", "0"], "--ranks 0"),
    ("a machine without a compute core", &["run", "--cores", "1"], "--cores 1"),
    ("service cores that leave none", &["run", "--service", "3"], "--service 3"),
    ("zero samples", &["run", "--samples", "0"], "--samples"),
    ("absurd samples", &["run", "--samples", "99999999999"], "samples"),
    ("a number that is none", &["run", "--work", "many"], "many"),
    ("a cluster of no nodes", &["cluster", "up", "0"], "1..=250"),
    ("no job on a cluster", &["cluster", "torture", "0"], "1..=1000000"),
    ("a shell on a node that is not there", &["cluster", "ssh", "99"], "up"),
    ("a program on no system", &["compare", "--systems", "bare", "--", "true"], "--systems bare"),
    ("a program with too many ranks", &["compare", "--ranks", "3", "--", "true"], "takes 3 compute cores"),
    ("a copy of nothing", &["compare", "--copy", "/proc/none", "--", "true"], "--copy /proc/none"),
    ("a package that is not there", &["compare", "--install", "no-such-package", "--", "true"], "no such package"),
    ("a comparison of nothing", &["compare"], "COMMAND"),
    ("an unknown system", &["run", "--systems", "windows"], "windows"),
    ("an unknown verb", &["fly"], "fly"),
    ("an output folder that cannot be written", &["run", "--out", "/proc/none"], "/proc/none"),
    ("an ISO in a folder that is not there", &["image", "--iso", "/proc/none/tacet.iso"], "no folder /proc/none"),
    ("an ISO that is a folder", &["image", "--iso", "/tmp"], "this is a folder"),
    ("a disk and an ISO at once", &["image", "--iso", "/tmp/tacet.iso", "--disk", "/tmp/disk"], "cannot be used with"),
    ("a disk that is there", &["image", "--disk", "/etc/hostname"], "it is there already"),
    ("a cluster's keys for everybody", &["image", "--pxe", "/tmp/no-nodes", "--cluster", "/etc"], "--keys-by-tftp"),
    ("a report among other files", &["fwq", "--out", "/etc"], "is not empty"),
    ("a folder for PXE that is there", &["image", "--pxe", "/tmp"], "it is there already"),
    ("a disk with a key that is none", &["image", "--disk", "/tmp/disk", "--key", "/etc/hostname"], "no public key"),
    ("vendor Linux on NVMe", &["shell", "--system", "vendor", "--disk", "nvme"], "drivers for virtio only"),
    ("a service core that is not there", &["bench", "--service", "0,7"], "no core 7"),
    ("the small guest Linux on NVMe", &["shell", "--small", "--disk", "nvme"], "leave out --small"),
    ("a small vendor Linux", &["shell", "--small", "--system", "vendor"], "leave out --system"),
    ("a service list without the boot core", &["shell", "--service", "1-2"], "core 0 boots the machine"),
    ("no service core on an ISO", &["image", "--iso", "/tmp/tacet.iso", "--service", "0"], "at least one core"),
    ("a command line of two lines", &["image", "--iso", "/tmp/tacet.iso", "--append", "a\nb"], "--append"),
    ("words for an ISO without one", &["image", "--append", "quiet"], "--iso"),
    ("vendor Linux from Tacet's ISO", &["shell", "--system", "vendor", "--loader", "uefi"], "--loader is for Tacet"),
    ("a report that is not there", &["report", "/proc/none"], "/proc/none"),
];

/// Gives mk wrong input.
pub fn bad_input(filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    for (what, arguments, says) in REFUSED {
        let name = format!("input: mk refuses {what}");
        if filter.is_none_or(|filter| name.contains(filter)) {
            tally.record(&name, refused(arguments, says));
        }
    }
    Ok(())
}

fn refused(arguments: &[&str], says: &str) -> Result<()> {
    let output = Running::output_until(own()?.args(arguments), "mk", Instant::now() + PATIENCE)?;
    let output = output.with_context(|| format!("mk was still running after {} s", PATIENCE.as_secs()))?;
    let text = String::from_utf8_lossy(&output.stderr);
    if output.status.code() != Some(2) || !text.contains(says) {
        bail!("expected status 2 and `{says}`, saw {} and\n{text}", output.status);
    }
    Ok(())
}

/// The command of this program itself.
fn own() -> Result<Command> {
    let mut command = Command::new(env::current_exe().context("cannot tell where mk is")?);
    command.env(kernel_log::STRICT, "1");
    Ok(command)
}
