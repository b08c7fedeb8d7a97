//! The same measurement over several machines: a cluster is booted for it, each node with a meter and, if there is one, a storm of
//! its own.

use super::plan::{Plan, Single};
use super::{Bench, Results, boot_vendor, stalled, timeout};
use crate::report::{Activity, Run, StormItem};
use anyhow::{Context, Result, bail};
use fs_err as fs;
use fwq::meter::Meter;
use fwq::record::Recording;
use mk_build::Builder;
use mk_build::support::child::Running;
use mk_build::support::progress::Step;
use mk_emulator::cluster::nodes::{self, Boot, Node};
use mk_emulator::failure::Failure;
use mk_emulator::job;
use mk_emulator::qemu::{Accelerator, Machine};
use mk_emulator::system::System;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

/// Measures `system` in all planned modes and activities, with its ranks on `count` nodes.
pub fn system(
    bench: &Bench,
    builder: &Builder,
    plan: &Plan,
    system: System,
    count: u32,
    out: &Path,
    results: &mut Results,
) -> Result<()> {
    let raw = out.join("raw").join(system.row().name).join(format!("{count}-nodes"));
    fs::create_dir_all(&raw)?;
    // With its own clock and hardly a tick, a node of four stood still each time.
    let accelerator = match system {
        System::Tuned => Accelerator::Tcg,
        _ => bench.machine.accelerator,
    };
    let machine = &Machine { accelerator, ..bench.machine.clone() };
    let boot = |plan: &Plan, raw: &Path, results: &mut Results| {
        let runs = Cluster { bench, machine, builder, plan, system, count }.measure(raw)?;
        runs.into_iter().for_each(|run| results.report.push(run));
        Ok(())
    };
    match system {
        // It has no network.
        System::Bare => Ok(()),
        // Repeats a boot that a fault of QEMU stops. The fault needs cores that execute at the same
        // time, which they do not with `TcgOwnTime`.
        _ if system.is_rival() && accelerator != Accelerator::TcgOwnTime => {
            boot_vendor(plan, system, &raw, results, boot)
        }
        _ => boot(plan, &raw, results),
    }
}

/// A measurement in one boot of `count` nodes.
struct Cluster<'a> {
    bench: &'a Bench<'a>,
    machine: &'a Machine,
    builder: &'a Builder<'a>,
    plan: &'a Plan,
    system: System,
    count: u32,
}

impl Cluster<'_> {
    fn measure(&self, raw: &Path) -> Result<Vec<Run>> {
        let (place, kernels) = (self.plan.place(self.system), &self.bench.rig.kernels);
        let arguments = place.kernel_arguments();
        let boot = Boot {
            nodes: self.count,
            io_node: false,
            machine: self.machine,
            system: kernels.payload(&place, &arguments)?,
            set_up: &kernels.job(&place, "")?,
            words: "",
            image: self.bench.rig.image()?,
            slots: self.plan.all_threads(),
            manager: false,
            shared_memory: self.plan.shared_memory.then_some(nodes::SHARED_MEMORY),
            meter: Some((&self.bench.meter.plugin, raw)),
        };
        let booted = nodes::boot(self.builder, &boot)?;
        let mut measured = self.run_all(&booted, raw);
        if measured.is_err()
            && let Some(node) = booted.iter().find(|node| !node.comes_back())
        {
            measured = measured.context(format!("node {}", node.number)).context(Failure::StandsStill);
        }
        // The nodes are stopped after a failure too. The meters write their counts when the
        // machines end.
        nodes::stop(self.builder)?;
        for node in &booted {
            let console = node.console(self.builder)?;
            fs::write(raw.join(format!("node{}.console", node.number)), &console)?;
            if let Some(failure) = Failure::in_output(&[&console]) {
                measured = measured.context(format!("node {}", node.number)).context(failure);
            }
        }
        measured?;
        let meters = booted.iter().map(|node| Meter::read(&raw.join(format!("node{}.csv", node.number))));
        let meter = Meter::of_nodes(meters.collect::<Result<_, _>>()?);
        let merge = |single: &Single| {
            let recording = Recording::read(&raw.join(format!("run-{}.json", single.id)))?;
            let storm = match single.activity {
                Activity::Storm => storm_items(&booted, raw, single.id)?,
                _ => Vec::new(),
            };
            Ok(Run::merge(self.system, single.activity, &recording, Some(&meter), storm)?)
        };
        self.plan.singles().iter().map(merge).collect()
    }

    fn run_all(&self, booted: &[Node], raw: &Path) -> Result<()> {
        let (singles, samples) = (self.plan.singles(), self.plan.samples);
        let runs = singles.len();
        let name = format!("{} on {} nodes, {runs} × {samples} samples", self.system.row().title, self.count);
        let mut step = Step::begin(self.builder.cache(), &name, runs as u32 * samples * self.count / 20)?;
        for (done, single) in singles.iter().enumerate() {
            let what = format!("{} {}", crate::name(single.mode), single.activity.title());
            let storms = match single.activity {
                Activity::Storm => {
                    booted.iter().map(|node| Storm::await_ranks(node, single.id)).collect::<Result<_>>()?
                }
                _ => Vec::new(),
            };
            run(&booted[0], self.plan, self.system, self.count, single, raw, || {
                step.tell(Some((done as f64 + 0.5) / runs as f64), &what);
            })?;
            let recording = booted[0].tell(&format!("cat /tmp/run-{}.json", single.id))?;
            fs::write(raw.join(format!("run-{}.json", single.id)), recording)?;
            storms.into_iter().try_for_each(|storm| storm.end(raw))?;
        }
        step.done();
        Ok(())
    }
}

/// One run of all ranks, started on `first`.
fn run(
    first: &Node,
    plan: &Plan,
    system: System,
    count: u32,
    single: &Single,
    raw: &Path,
    each: impl FnMut(),
) -> Result<()> {
    let (id, mut options) = (single.id, single.options());
    if single.activity == Activity::Storm {
        options.push_str(&format!(" --meet {}", meeting(id)));
    }
    let command = plan.command(system, count);
    let script = format!(
        "bash -lc 'mkdir -p /tmp/run-{id} && exec {command} {options} --out /tmp/run-{id} --json /tmp/run-{id}.json' \
         >/tmp/run-{id}.log 2>&1"
    );
    let mut command = first.ssh();
    command.arg(script).stdin(Stdio::null());
    // The nodes share the host's cores, so the time limit grows with their number.
    let live = raw.join(format!("node{}.live", first.number));
    let is_overdue = stalled(&live, timeout(plan, 1) * count);
    match Running::start(&mut command, "mpirun")?.wait_unless(is_overdue, each)? {
        Some(status) if status.success() => Ok(()),
        Some(status) => bail!("mpirun on {count} nodes: {status}:\n{}", first.tell(&format!("cat /tmp/run-{id}.log"))?),
        None => bail!("mpirun on {count} nodes did not end:\n{}", first.tell(&format!("cat /tmp/run-{id}.log"))?),
    }
}

/// The storm on one node.
struct Storm<'a> {
    node: &'a Node,
    id: u8,
    running: Running,
}

/// The folder by whose files a run's ranks and the storm of their node synchronise.
fn meeting(id: u8) -> String {
    format!("/run/storm-{id}")
}

impl<'a> Storm<'a> {
    /// Starts the storm when the ranks are about to measure. It ends when they have measured. The
    /// nodes share the host's cores, so under the storm the job's start and end would take many
    /// minutes.
    fn await_ranks(node: &'a Node, id: u8) -> Result<Self> {
        let folder = meeting(id);
        node.tell(&format!("mkdir {folder}"))?;
        let mut command = node.ssh();
        let script = job::with_variables(&[("MEETING", &folder)], include_str!("node-storm.sh"));
        let script = format!("exec bash -lc {}", job::quoted(&script));
        command.arg(script).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        Ok(Self { node, id, running: Running::start(&mut command, "the storm")? })
    }

    /// Its list of activities goes into the folder `raw`.
    fn end(self, raw: &Path) -> Result<()> {
        self.running.wait_until(Instant::now() + Duration::from_secs(300), || {})?.context("the storm does not end")?;
        let items = self.node.tell(&format!("cat {}/items", meeting(self.id)))?;
        Ok(fs::write(raw.join(format!("node{}-storm-{}.json", self.node.number, self.id)), items)?)
    }
}

/// The activities of all nodes.
fn storm_items(nodes: &[Node], raw: &Path, id: u8) -> Result<Vec<StormItem>> {
    let mut all = Vec::new();
    for node in nodes {
        let path = raw.join(format!("node{}-storm-{id}.json", node.number));
        let items: Vec<StormItem> = serde_json::from_slice(&fs::read(&path)?)
            .with_context(|| format!("{} is no list of activities", path.display()))?;
        all.extend(items);
    }
    Ok(all)
}
