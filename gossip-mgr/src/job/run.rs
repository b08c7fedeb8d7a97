//! `gossip-mgr job run`: starts a job, and starts it again on the nodes that are left until it is done.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail};
use gossip_checkpoint::agent::wire::{AllHeldAnswer, Answer, Ask, clock};
use gossip_checkpoint::choice::Wish;
use gossip_checkpoint::directory::Directory;
use gossip_checkpoint::files::Disk;
use gossip_checkpoint::hold::{Hold, STARTER};
use gossip_checkpoint::id::{CheckpointId, Job, Name, RunId};
use gossip_checkpoint::identity::{Identity, resolved};
use gossip_checkpoint::recovery::{Room, candidates, missing_of_newest, place};
use gossip_checkpoint::run::{End, Ended, Record, merged};
use gossip_checkpoint::session::{Begun, Search, Trouble, Waiting};
use gossip_checkpoint::store::Store;
use gossip_process::interruption;
use gossip_process::text::escaped;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use super::arguments::{Launcher, RunArgs};
use super::connect;
use super::launch::command;
use super::machines::{self, Machines};
use crate::config::Config;
use crate::config::checkpoint::{CheckpointSection, NodeEntry};

/// How often the processes and the nodes are looked at.
const LOOK: Duration = Duration::from_millis(100);
/// An agent that was killed is started again within this time.
const PATIENCE: Duration = Duration::from_secs(60);

fn say(text: &str) {
    // A log that nobody takes must not end the job.
    let _ =
        std::io::Write::write_all(&mut std::io::stderr(), format!("gossip-mgr job: {}\n", escaped(text)).as_bytes());
}

/// A job under this command.
struct Running<'a> {
    config: &'a Config,
    section: &'a CheckpointSection,
    args: &'a RunArgs,
    wish: Wish,
    job: Job,
    /// The job's directory.
    directory: PathBuf,
    /// The checkpoint in that directory with which the run begins.
    seed: Option<CheckpointId>,
    /// The run is alive as long as this command is.
    _hold: Hold,
}

/// The next start of a job.
struct Plan {
    /// The node of each rank.
    placed: Vec<Name>,
    /// The checkpoint to restart from.
    found: Option<CheckpointId>,
    /// Silent nodes that may have the rest of a newer checkpoint, and are not waited for any longer.
    passed_over: BTreeSet<Name>,
}

/// Whether a restart has waited long enough for nodes that may have the rest of a checkpoint newer than the usable one.
///
/// A machine that answers has its store, so only `--wait` ends the wait. A machine that does not answer may be booting
/// or broken. Waiting for it longer than the work at stake would cost more than repeating that work.
fn has_waited_enough(waited: Duration, most: Duration, at_stake: Duration, answers: impl FnOnce() -> bool) -> bool {
    waited >= most || waited >= at_stake && !answers()
}

/// Runs the job to its end.
///
/// # Errors
/// If it was given up.
pub fn run(config: &Config, args: &RunArgs) -> anyhow::Result<()> {
    let Some(section) = &config.checkpoint else {
        bail!("{} has no [checkpoint] section: docs/manager/checkpoint.md has its keys", args.config.display());
    };
    Running::begin(config, section, args)?.to_its_end()
}

impl<'a> Running<'a> {
    /// Finds the run that this start belongs to, or makes a new one.
    fn begin(config: &'a Config, section: &'a CheckpointSection, args: &'a RunArgs) -> anyhow::Result<Self> {
        let (wish, quoted) = (args.wish().map_err(|why| anyhow!(why))?, args.quoted()?);
        let (mut client, welcome) = connect(&section.socket, PATIENCE)?;
        let path = std::env::var_os("SCR_PREFIX").filter(|path| !path.is_empty()).unwrap_or_else(|| ".".into());
        let path = resolved(Path::new(&path)).context("cannot find the job's directory")?;
        // A rank sees its program under the name that links lead to. The program may also be on the other nodes only.
        let program = which::which(&args.program[0]).ok().and_then(|program| program.canonicalize().ok());
        let program = program.unwrap_or_else(|| args.program[0].clone().into());
        let arguments: Vec<&OsStr> = args.program[1..].iter().map(OsStr::new).collect();
        let job = Job { owner: welcome.owner, name: args.name.clone(), run: RunId::EARLIER };
        let directory = Directory::new(&path, &job);
        let search = Search {
            job,
            identity: &Identity::new(&program, &arguments, args.ranks.try_into()?, &path, true),
            wish,
            directory: Some(&directory),
            lost: args.lost.iter().cloned().collect(),
            patience: Duration::from_secs(args.wait),
        };
        let waits = |waiting: &Waiting| say(&waiting.to_string());
        let begun = search.run(&mut client, &welcome, &waits, &interruption::requested);
        let refusal = |trouble: Trouble| {
            anyhow!(trouble.lines(|wish| wish.job_command(&quoted)).iter().map(escaped).collect::<Vec<_>>().join("\n"))
        };
        let Begun { mut record, seed, .. } = begun.map_err(refusal)?;
        let job = Job { run: record.run, ..search.job };
        let hold = Hold::take(&Store::new(Disk, &welcome.store).run_folder(&job), STARTER);
        let hold = hold.with_context(|| format!("cannot write to {}", welcome.store.display()))?;
        directory.mark(&mut record);
        client.ask(&Ask::NoteAll { job: job.clone(), record })?;
        Ok(Self { config, section, args, wish, job, directory: path, seed: seed.map(|(_, id)| id), _hold: hold })
    }

    fn to_its_end(&self) -> anyhow::Result<()> {
        let Self { config, section, args, .. } = self;
        let mut futile = 0;
        let mut newest: Option<CheckpointId> = None;
        let mut starts = 0;
        loop {
            let Plan { placed, found, passed_over } = self.plan(starts > 0)?;
            if found > newest {
                (newest, futile) = (found, 0);
            } else if starts > 0 {
                futile += 1;
            }
            if futile >= args.futile {
                bail!(
                    "given up: {futile} starts without a new checkpoint between them. What the program says is above; its \
                     checkpoints are kept, and `gossip-mgr jobs` shows them"
                );
            }
            let from =
                found.or(self.seed).map_or_else(|| "the beginning".into(), |id| format!("checkpoint {}", id.number));
            say(&format!("{} starts from {from} on {}", args.name, list(&placed)));
            let environment = [
                ("SCR_JOB_NAME", args.name.as_str().into()),
                ("GOSSIP_JOB_RUN", self.job.run.to_string().into()),
                ("GOSSIP_JOB_DIRECTORY", self.directory.clone().into()),
                ("GOSSIP_JOB_RESTARTED", starts.to_string().into()),
                ("GOSSIP_JOB_KEEP", u8::from(args.keep).to_string().into()),
                ("GOSSIP_CONTINUE", u8::from(matches!(self.wish, Wish::Continue | Wish::Run(_))).to_string().into()),
                ("GOSSIP_JOB_ARGUMENTS", args.quoted()?.into()),
                ("GOSSIP_LOST_NODES", list(&args.lost).into()),
                ("GOSSIP_JOB_PASSED_OVER", list(&passed_over).into()),
            ];
            let mut launch = command(section, args, &placed, &environment)?;
            let mut child = launch.command.spawn().with_context(|| match args.launcher {
                Launcher::Mpirun => "cannot run mpirun: install openmpi-bin",
                Launcher::Srun => "cannot run srun: it is part of Slurm",
            })?;
            starts += 1;
            match watch(config, section, &mut child, &placed)? {
                Some(status) if status.success() => {
                    let record = self.record()?;
                    if self.makes_way(record.as_ref(), found)? {
                        say(&format!("{} makes way for a node that fails", args.name));
                        futile = 0;
                        continue;
                    }
                    return self.release(record);
                }
                Some(status) => say(&format!("{} failed with {status}", args.name)),
                None => say(&format!("{} was ended, as the machine of one of its nodes is gone", args.name)),
            }
        }
    }

    /// Notes that the run has ended in order, which a program without `SCR_Finalize` has not done. Frees the nodes of the
    /// run's checkpoints, if the job's directory has the last one.
    fn release(&self, record: Option<Record>) -> anyhow::Result<()> {
        let (mut client, _) = connect(&self.section.socket, PATIENCE)?;
        let directory = Directory::new(&self.directory, &self.job);
        let here = directory.record(self.job.run)?;
        if let Some(record) = record.filter(|record| record.exit != Ended::Finished) {
            let record = Record { exit: Ended::Finished, ..record };
            if here.is_some() {
                directory.note(&record)?;
            }
            client.ask(&Ask::NoteAll { job: self.job.clone(), record })?;
        }
        if self.args.keep {
            return Ok(());
        }
        let is_saved = here.as_ref().is_some_and(|record| record.end == Some(End::Finished));
        let all = self.held()?;
        let is_awaited = |ran: BTreeSet<Name>| all.silent.iter().any(|(node, _)| ran.contains(node));
        if !is_saved && (!all.held.is_empty() || is_awaited(self.ran()?)) {
            say(&format!(
                "{} is done. Its checkpoints stay on the nodes, because its directory lacks some",
                self.args.name
            ));
            return Ok(());
        }
        if let Some(record) = here.filter(|_| !is_saved) {
            directory.note(&Record { end: Some(End::Finished), ..record })?;
        }
        if let Answer::Forgotten(away) = client.ask(&Ask::ForgetAll { job: self.job.clone(), names_away: true })?
            && !away.is_empty()
        {
            say(&format!("{} did not answer: what is there of {} goes when it is back", list(&away), self.args.name));
        }
        Ok(())
    }

    fn held(&self) -> anyhow::Result<AllHeldAnswer> {
        let begin = Instant::now();
        loop {
            let asked = connect(&self.section.socket, PATIENCE)
                .and_then(|(mut client, _)| Ok(client.all_held(&self.job, None)?));
            match asked {
                Err(error) if begin.elapsed() >= PATIENCE => return Err(error),
                Err(_) => std::thread::sleep(LOOK),
                asked => return asked,
            }
        }
    }

    /// Whether the processes that were started after `found` were told to leave a node. The agent that has heard it may
    /// be gone with that node, and a program with the library of an earlier release tells only the agent.
    fn makes_way(&self, record: Option<&Record>, found: Option<CheckpointId>) -> anyhow::Result<bool> {
        let said = self.held()?.ended.max(record.map(|record| (record.attempt, record.exit)));
        Ok(said.is_some_and(|(attempt, ended)| attempt > found.map_or(0, |id| id.attempt) && ended == Ended::MakesWay))
    }

    /// What the nodes that answer know of the run.
    fn record(&self) -> anyhow::Result<Option<Record>> {
        let (mut client, _) = connect(&self.section.socket, PATIENCE)?;
        Ok(merged(&client.all_runs(&self.job)?.sightings).remove(&self.job.run))
    }

    /// Nodes on which the run's ranks were at its last start, as far as this node knows.
    fn ran(&self) -> anyhow::Result<BTreeSet<Name>> {
        Ok(self.record()?.map(|record| record.nodes).unwrap_or_default())
    }

    /// Waits until there are enough nodes, and those with needed data answer.
    fn plan(&self, is_restart: bool) -> anyhow::Result<Plan> {
        let Self { section, args, .. } = self;
        let (begin, failed_at) = (Instant::now(), clock() as u64);
        let mut told = None;
        loop {
            let all = self.held()?;
            let silent: BTreeSet<Name> = all.silent.iter().map(|(node, _)| node.clone()).collect();
            let is_failing = |node: &Name| all.failing.iter().any(|(failing, _)| failing == node);
            let well = section.nodes.iter().filter(|node| !silent.contains(&node.name) && !is_failing(&node.name));
            let rooms: Vec<Room> = well.map(|node| Room { node: node.name.clone(), slots: node.slots }).collect();
            let candidates = candidates(&all.held);
            let candidate = candidates.first();
            let awaited = silent.iter().filter(|node| !args.lost.contains(node)).cloned().collect();
            let missing = missing_of_newest(&all.held, &self.ran()?, &awaited);
            // One reading of the clock, so that the wait for a newer checkpoint ends before the job is given up.
            let (waited, most) = (begin.elapsed(), Duration::from_secs(args.wait));
            // After a failure nobody may be there to name lost nodes, so an older checkpoint has to do in the end.
            let older = candidate.filter(|_| is_restart && !missing.is_empty());
            let passes_over = older.is_some_and(|older| {
                let at_stake = Duration::from_secs(failed_at.saturating_sub(older.manifest().written_at));
                let nodes = section.nodes.iter().filter(|node| missing.contains(&node.name));
                has_waited_enough(waited, most, at_stake, || machines::any_answers(nodes))
            });
            let short = match (place(args.ranks, &rooms, candidate), missing.is_empty() || passes_over) {
                (Some(placed), true) => {
                    if passes_over {
                        say(&format!(
                            "{} did not come back: {} goes on from an older checkpoint",
                            list(&missing),
                            args.name
                        ));
                    }
                    return Ok(Plan { placed, found: candidate.map(|candidate| candidate.id), passed_over: missing });
                }
                (_, false) if older.is_some() => format!(
                    "the rest of the newest checkpoint of {} may be on {}, which did not answer. After {} s at the latest the \
                     job goes on from an older one",
                    args.name,
                    list(&missing),
                    args.wait
                ),
                (_, false) => format!(
                    "what is missing of the checkpoints of {} may be on {}, which did not answer. If that is gone for good, \
                     say so with --lost; --from-the-beginning starts anew",
                    args.name,
                    list(&missing)
                ),
                (None, true) => format!(
                    "{} ranks need a place and the nodes that are well have {}: repair nodes, or add some to checkpoint.nodes",
                    args.ranks,
                    rooms.iter().map(|room| room.slots).sum::<usize>()
                ),
            };
            if interruption::requested() {
                bail!("interrupted; its checkpoints are kept");
            }
            if waited >= most {
                bail!("given up: {short}");
            }
            if told.as_ref() != Some(&short) {
                say(&format!("waiting: {short}"));
                told = Some(short);
            }
            std::thread::sleep(Duration::from_millis(500));
        }
    }
}

fn list<'a>(names: impl IntoIterator<Item = &'a Name>) -> String {
    names.into_iter().map(Name::as_str).collect::<Vec<_>>().join(" ")
}

/// Waits for the end; none if it was ended because a machine is gone.
fn watch(
    config: &Config,
    section: &CheckpointSection,
    child: &mut Child,
    placed: &[Name],
) -> anyhow::Result<Option<ExitStatus>> {
    let group = Pid::from_raw(child.id() as i32);
    let end = |child: &mut Child| {
        let _ = killpg(group, Signal::SIGTERM);
        let begin = Instant::now();
        while begin.elapsed() < Duration::from_secs(5) && matches!(child.try_wait(), Ok(None)) {
            std::thread::sleep(LOOK);
        }
        let _ = killpg(group, Signal::SIGKILL);
        child.wait()
    };
    let used: Vec<&NodeEntry> = section.nodes.iter().filter(|node| placed.contains(&node.name)).collect();
    let mut machines = Machines::default();
    let mut looked = Instant::now();
    loop {
        if let Some(status) = child.try_wait()? {
            // Ranks that mpirun left behind must not write on beside the next attempt.
            let _ = killpg(group, Signal::SIGKILL);
            return Ok(Some(status));
        }
        if interruption::requested() {
            end(child)?;
            bail!("interrupted; its checkpoints are kept");
        }
        if looked.elapsed() >= Duration::from_secs(1) {
            looked = Instant::now();
            if !machines.gone(config, &used).is_empty() {
                end(child)?;
                return Ok(None);
            }
        }
        std::thread::sleep(LOOK);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_that_is_gone_is_waited_for_as_long_as_the_work_at_stake() {
        let enough = |waited, at_stake, answers| {
            let [waited, most, at_stake] = [waited, 600, at_stake].map(Duration::from_secs);
            has_waited_enough(waited, most, at_stake, || answers)
        };
        assert_eq!([enough(59, 60, false), enough(60, 60, false)], [false, true]);
        assert_eq!([enough(599, 60, true), enough(600, 60, true)], [false, true], "only its daemon is away");
        assert_eq!([enough(599, 7_200, false), enough(600, 7_200, false)], [false, true]);
    }
}
