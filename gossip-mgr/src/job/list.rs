//! `gossip-mgr jobs`: the checkpoints from which each job could be restarted.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{anyhow, bail};
use comfy_table::{Table, presets::NOTHING};
use gossip_checkpoint::agent::client::Client;
use gossip_checkpoint::agent::wire::{AllHeldAnswer, AllRuns, Answer, Ask, clock};
use gossip_checkpoint::id::{Job, Level, Name, RunId};
use gossip_checkpoint::recovery::{Endurance, Keeper, candidates, is_at};
use gossip_checkpoint::run::{End, Ended, Sighting, merged};
use gossip_checkpoint::topology::Host;
use gossip_process::text::escaped;
use serde::Serialize;

use super::connect;

/// The status of a job.
#[derive(Debug, Serialize)]
pub struct JobStatus {
    /// Its name.
    pub job: String,
    /// Which run of the job.
    pub run: RunId,
    /// Its directory.
    pub folder: Option<String>,
    /// In which job of Slurm.
    pub slurm_job: Option<String>,
    /// When it was started first, in seconds since 1970.
    pub began: Option<u64>,
    /// Nodes on which its processes are alive.
    pub alive_on: Vec<Name>,
    /// Levels to which its checkpoints do not come.
    pub failed: Vec<Failed>,
    /// Its program; none if too little of any checkpoint is left to tell.
    pub program: Option<String>,
    /// Its ranks.
    pub ranks: Option<u32>,
    /// How often it was started, as far as is known.
    pub attempt: u32,
    /// How its processes last ended, as they said; none while they run, or if they died.
    pub ended: Option<Ended>,
    /// The newest checkpoint of each level from which it could be restarted now.
    pub newest: Vec<Newest>,
    /// The failures that its newest checkpoint survives.
    pub survives: Vec<String>,
    /// Seconds of work that are lost if it fails now, to a failure that the newest survives.
    pub loss_now_s: Option<f64>,
    /// The same for the loss of any one node; none if all work would be lost.
    pub loss_of_a_node_s: Option<f64>,
    /// Seconds that a failure now would cost on average, the restart included, by the model; none without it, or if no
    /// processes run.
    pub expected_loss_s: Option<f64>,
    /// Nodes whose agents do not answer.
    pub silent: Vec<Name>,
    /// Checkpoint files that exist but cannot be used.
    pub damaged: Vec<String>,
    /// Nodes that jobs leave, and why.
    pub failing: Vec<(Name, String)>,
}

/// A level that does not work on a node.
#[derive(Debug, Serialize)]
pub struct Failed {
    /// The node.
    pub node: Name,
    /// The level.
    pub level: Level,
    /// The newest checkpoint that did not come there.
    pub number: u32,
    /// Why.
    pub why: String,
}

/// A checkpoint.
#[derive(Debug, Serialize)]
pub struct Newest {
    /// Its level.
    pub level: Level,
    /// Its number.
    pub number: u32,
    /// The program's name for it.
    pub name: String,
    /// Its age by the clocks of its node and this one.
    pub age_s: f64,
}

/// All jobs of this user, with the nodes that do not answer.
#[derive(Debug, Default, Serialize)]
pub struct Jobs {
    /// Each run of each job.
    pub jobs: Vec<JobStatus>,
    /// Nodes whose agents do not answer: runs that only they know of are missing here.
    pub silent: Vec<Name>,
}

/// Runs that are asked about at the same time.
const AT_ONCE: usize = 8;

/// All runs, and the nodes that do not answer.
pub(super) fn overview(client: &mut Client) -> anyhow::Result<(Vec<Job>, Vec<Name>)> {
    match client.ask(&Ask::Overview)? {
        Answer::AllJobs(jobs, silent) => Ok((jobs, silent)),
        _ => bail!("the agent answers something else"),
    }
}

/// All jobs of this user.
///
/// # Errors
/// If the agent does not answer.
pub fn all(socket: &Path) -> anyhow::Result<Jobs> {
    let (mut client, welcome) = connect(socket, Duration::ZERO)?;
    let (found, silent) = overview(&mut client)?;
    let open = Mutex::new(found.into_iter().enumerate());
    let done = Mutex::new(Vec::new());
    let work = |mut client: Client| -> anyhow::Result<()> {
        loop {
            let next = open.lock().unwrap_or_else(PoisonError::into_inner).next();
            let Some((at, job)) = next else { return Ok(()) };
            let runs = client.all_runs(&job)?;
            let status = describe(&job, &client.all_held(&job, None)?, &runs, &welcome.hosts);
            done.lock().unwrap_or_else(PoisonError::into_inner).push((at, status));
        }
    };
    // An agent at its limit of threads refuses more connections. Then the first one serves for all.
    let help = || Client::connect(socket, Duration::ZERO).map_or(Ok(()), |(client, _)| work(client));
    std::thread::scope(|scope| {
        let others: Vec<_> =
            (1..AT_ONCE).map_while(|_| std::thread::Builder::new().spawn_scoped(scope, help).ok()).collect();
        let own = work(client);
        let all = others.into_iter().map(|other| other.join().unwrap_or_else(|_| Err(anyhow!("a question failed"))));
        all.collect::<anyhow::Result<()>>().and(own)
    })?;
    let mut jobs = done.into_inner().unwrap_or_else(PoisonError::into_inner);
    jobs.sort_by_key(|(at, _)| *at);
    // A node that only heard of a run has nothing of it.
    let jobs = jobs.into_iter().filter_map(|(_, status)| status).collect();
    Ok(Jobs { jobs, silent })
}

fn describe(job: &Job, all: &AllHeldAnswer, runs: &AllRuns, hosts: &[Host]) -> Option<JobStatus> {
    let held = &all.held;
    let is_it = |seen: &&Sighting| seen.record.run == job.run;
    let alive_on: BTreeSet<Name> =
        runs.sightings.iter().filter(is_it).filter(|seen| seen.is_alive).map(|seen| seen.node.clone()).collect();
    let record = merged(&runs.sightings).remove(&job.run);
    let is_forgotten = record.as_ref().is_some_and(|record| record.end == Some(End::Forgotten));
    if held.is_empty() && all.damaged.is_empty() && all.newer.is_empty() && (alive_on.is_empty() || is_forgotten) {
        return None;
    }
    let candidates = candidates(held);
    let first = candidates.first();
    let now = clock();
    let age = |written_at: u64| (now - written_at as f64).max(0.0);
    let mut newest: Vec<Newest> = Vec::new();
    for candidate in &candidates {
        let manifest = candidate.manifest();
        // A checkpoint that did not come to its level is a local one.
        let level = if is_at(held, candidate.id, manifest.level) { manifest.level } else { Level::Local };
        if !newest.iter().any(|known| known.level == level) {
            let name = manifest.name.clone();
            newest.push(Newest { level, number: candidate.id.number, name, age_s: age(manifest.written_at) });
        }
    }
    newest.sort_by_key(|newest| newest.level);
    let endurance: Vec<Endurance> = candidates.iter().map(|candidate| Endurance::new(held, candidate)).collect();
    let survives = |at: usize, lost: &[&Host]| endurance[at].survives(&lost.iter().map(|host| &host.name).collect());
    let mut promises = Vec::new();
    let keepers: BTreeSet<&Keeper> = held.iter().map(|held| &held.keeper).collect();
    let used: Vec<&Host> = hosts.iter().filter(|host| keepers.contains(&Keeper::Node(host.name.clone()))).collect();
    if first.is_some() {
        promises.push("a rank".to_owned());
        if used.iter().all(|host| survives(0, &[host])) {
            promises.push("any node".into());
            let pairs = used.iter().enumerate().flat_map(|(at, a)| used[at + 1..].iter().map(move |b| [*a, *b]));
            // For many nodes that would take long.
            if used.len() <= 32 && pairs.into_iter().all(|pair| survives(0, &pair)) {
                promises.push("any two nodes".into());
            }
        }
        let all_go = survives(0, &used);
        let labels: BTreeSet<&String> = used.iter().flat_map(|host| &host.shares).collect();
        for label in labels {
            let group: Vec<&Host> = used.iter().copied().filter(|host| host.shares.contains(label)).collect();
            if !all_go && survives(0, &group) {
                promises.push(label.clone());
            }
        }
        if all_go {
            promises.push("all nodes".into());
        }
    }
    let safe = |lost: &Host| (0..candidates.len()).find(|&at| survives(at, &[lost])).map(|at| &candidates[at]);
    let losses = used.iter().map(|host| safe(host).map(|candidate| age(candidate.manifest().written_at)));
    let loss_of_a_node_s = losses.collect::<Option<Vec<f64>>>().map(|all| all.into_iter().fold(0.0, f64::max));
    let stored = held.iter().map(|held| held.id.attempt).max().unwrap_or(0);
    let attempt = stored.max(all.ended.map_or(0, |(attempt, _)| attempt));
    let has_finished = record.as_ref().is_some_and(|record| record.end == Some(End::Finished));
    let ended = all.ended.filter(|(ended, _)| *ended >= attempt).map(|(_, ended)| ended);
    let ended = if has_finished { Some(Ended::Finished) } else { ended };
    let is_open = matches!(ended, None | Some(Ended::Not));
    let program = record.as_ref().map(|record| record.program.clone()).filter(|program| !program.is_empty());
    Some(JobStatus {
        job: job.name.to_string(),
        run: job.run,
        folder: record.as_ref().map(|record| record.origin.folder.clone()).filter(|folder| !folder.is_empty()),
        slurm_job: record.as_ref().and_then(|record| record.origin.slurm_job.clone()),
        began: record.as_ref().map(|record| record.began).filter(|began| *began > 0),
        alive_on: alive_on.into_iter().collect(),
        failed: all
            .failed
            .iter()
            .map(|(node, id, level, why)| Failed {
                node: node.clone(),
                level: *level,
                number: id.number,
                why: why.clone(),
            })
            .collect(),
        program: first.map(|first| first.manifest().program.clone()).or(program),
        ranks: first.map(|first| first.manifest().ranks),
        attempt,
        ended,
        newest,
        survives: promises,
        loss_now_s: first.map(|first| age(first.manifest().written_at)),
        loss_of_a_node_s,
        expected_loss_s: all
            .expected_loss_s
            .filter(|(known, _)| is_open && *known >= attempt)
            .map(|(_, seconds)| seconds),
        silent: all.silent.iter().map(|(node, _)| node.clone()).collect(),
        damaged: all.damaged.iter().chain(&all.newer).chain(&runs.newer).cloned().collect(),
        failing: all.failing.clone(),
    })
}

/// A line for each node that does not answer.
pub fn silence(Jobs { silent, .. }: &Jobs) -> String {
    silent.iter().map(|node| format!("{node} does not answer: what only it has is not shown\n")).collect()
}

/// The table that people read.
pub fn table(all: &Jobs) -> String {
    let jobs = &all.jobs;
    let mut notes = silence(all);
    if jobs.is_empty() {
        return format!("no checkpoints of any job\n{notes}");
    }
    let mut table = Table::new();
    table.load_style(NOTHING).set_header([
        "JOB",
        "RANKS",
        "STATE",
        "CHECKPOINTS",
        "SURVIVES",
        "LOSS NOW",
        "WITH A NODE",
        "EXPECTED",
    ]);
    let seconds = |loss: Option<f64>| loss.map_or_else(|| "all".to_owned(), |s| format!("{s:.0} s"));
    for job in jobs {
        let state = match job.ended {
            _ if job.program.is_none() => "nothing to restart from".into(),
            None | Some(Ended::Not) if job.alive_on.is_empty() => format!("attempt {}, not running", job.attempt),
            None | Some(Ended::Not) => format!("attempt {}", job.attempt),
            Some(Ended::Finished) => "finished".into(),
            Some(Ended::MakesWay) => "makes way".into(),
        };
        let checkpoints: Vec<String> =
            job.newest.iter().map(|n| format!("{} {} ({:.0} s)", n.level, n.number, n.age_s)).collect();
        table.add_row([
            job.job.clone(),
            job.ranks.map_or_else(|| "-".into(), |ranks| ranks.to_string()),
            state,
            checkpoints.join("\n"),
            job.survives.join(", "),
            seconds(job.loss_now_s),
            seconds(job.loss_of_a_node_s),
            job.expected_loss_s.map_or_else(|| "-".to_owned(), |s| format!("{s:.0} s")),
        ]);
        if let Some(folder) =
            job.folder.as_ref().filter(|_| jobs.iter().filter(|other| other.job == job.job).count() > 1)
        {
            notes += &format!("{}: run {} is that of {}\n", job.job, job.run, escaped(folder));
        }
        for Failed { node, level, number, why } in &job.failed {
            let why = escaped(why);
            notes +=
                &format!("{}: no checkpoint comes to level {level} on {node} (last tried: {number}): {why}\n", job.job);
        }
        for damaged in &job.damaged {
            notes += &format!("{}: not usable: {}\n", job.job, escaped(damaged));
        }
    }
    let failing: BTreeSet<&(Name, String)> = jobs.iter().flat_map(|job| &job.failing).collect();
    notes.extend(failing.iter().map(|(node, why)| format!("{node} takes no ranks: {}\n", escaped(why))));
    format!("{}\n{notes}", table.trim_fmt())
}
