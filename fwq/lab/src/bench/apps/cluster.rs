//! A boot of several machines for `mk bench apps --nodes`. The job runs on the first one, in a folder that all
//! share.

use super::script::{NOW, Site};
use anyhow::{Context, Result, bail};
use fs_err::{self as fs, File};
use fwq::meter::Meter;
use mk_build::Builder;
use mk_build::support::child::Running;
use mk_emulator::cluster::nodes::{self, Boot, Node};
use mk_emulator::failure::Failure;
use mk_emulator::job::{JobFile, pack};
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

/// Boots the nodes and runs the job. Its results, and the files of the nodes' meters, come into `folder`. Returns the
/// counts of each node's meter.
pub fn run(
    builder: &Builder,
    boot: &Boot,
    files: &[JobFile],
    folder: &Path,
    timeout: Duration,
    tell: impl FnMut(&str),
) -> Result<Vec<Meter>> {
    let booted = nodes::boot(builder, boot)?;
    // The nodes share the host's cores, so the time limit grows with their number.
    let ran = job(&booted[0], files, folder, timeout * boot.nodes, tell);
    // The nodes are stopped after a failure too. The meters write their counts when the machines
    // end.
    nodes::stop(builder)?;
    for node in &booted {
        if let Some(failure) = Failure::in_output(&[&node.console(builder)?]) {
            return Err(anyhow::anyhow!("see node {}", node.number).context(failure));
        }
    }
    ran?;
    let meters = booted.iter().map(|node| Meter::read(&folder.join(format!("node{}.csv", node.number))));
    Ok(meters.collect::<Result<_, _>>()?)
}

/// Runs the job on `node`, and puts its results into `folder`/results.
fn job(node: &Node, files: &[JobFile], folder: &Path, timeout: Duration, mut tell: impl FnMut(&str)) -> Result<()> {
    let (input, console, output) = (folder.join("job.tar"), folder.join("console"), folder.join("results.tar"));
    let place = Site::SHARED;
    pack(files, &input)?;
    let minute = || Instant::now() + Duration::from_secs(600);
    let step = |script: &str, from: Stdio, to: Stdio, until: Instant, each: &mut dyn FnMut()| -> Result<()> {
        let mut command = node.ssh();
        command.arg(script).stdin(from).stdout(to);
        match Running::start(&mut command, "ssh to the first node")?.wait_until(until, each)? {
            Some(status) if status.success() => Ok(()),
            Some(status) => bail!("the job on node 1: {status}"),
            None => bail!("the job on node 1 did not end"),
        }
    };
    let unpack = format!("mkdir -p {place} && tar -x -C {place}");
    step(&unpack, File::open(&input)?.into_parts().0.into(), Stdio::null(), minute(), &mut || {})?;
    let mut each = || {
        let text = fs::read_to_string(&console).unwrap_or_default();
        tell(text.lines().rev().find_map(|line| line.strip_prefix(NOW)).unwrap_or("start"));
    };
    let shown = File::create(&console)?.into_parts().0;
    let all = format!("exec bash -lc 'cd {place} && sh all.sh' 2>&1");
    let ran = step(&all, Stdio::null(), shown.into(), Instant::now() + timeout, &mut each);
    ran.with_context(|| fs::read_to_string(&console).unwrap_or_default())?;
    let pack = format!("tar -c -C {place}/results .");
    step(&pack, Stdio::null(), File::create(&output)?.into_parts().0.into(), minute(), &mut || {})?;
    tar::Archive::new(File::open(&output)?).unpack(folder.join("results")).context("cannot read the job's results")
}
