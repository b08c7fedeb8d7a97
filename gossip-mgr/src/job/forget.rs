//! `gossip-mgr job forget`: removes a job's checkpoints from the nodes and from its directory.

use std::collections::BTreeSet;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Duration;

use anyhow::bail;
use gossip_checkpoint::agent::wire::{Answer, Ask};
use gossip_checkpoint::directory::Directory;
use gossip_checkpoint::id::{Job, Name, RunId};
use gossip_checkpoint::identity::resolved;
use gossip_checkpoint::run::{End, Record, merged};
use gossip_process::text::escaped;

use super::connect;
use super::list::overview;

/// Removes the runs that the nodes know and those in the current directory, or `only` those of one directory. Returns
/// the nodes that will do so when they are back.
///
/// # Errors
/// If there is no such job, if it runs, or the agent does not answer. Also if the job has checkpoints in several
/// directories, and the user has not said `everywhere`.
pub fn forget(socket: &Path, name: &Name, only: Option<&Path>, everywhere: bool) -> anyhow::Result<Vec<Name>> {
    let (mut client, welcome) = connect(socket, Duration::ZERO)?;
    let job = Job { owner: welcome.owner, name: name.clone(), run: RunId::EARLIER };
    let path = resolved(only.unwrap_or(Path::new(".")))?;
    let (shown, directory) = (escaped(path.as_os_str().as_bytes()), Directory::new(&path, &job));
    let here = directory.records()?;
    let known = client.all_runs(&job)?;
    let records = merged(&known.sightings);
    let folder = |job: &Job| records.get(&job.run).map_or("", |record| &record.origin.folder);
    let (mut runs, _) = overview(&mut client)?;
    runs.retain(|run| (run.owner, &run.name) == (job.owner, name) && (only.is_none() || folder(run) == shown));
    if runs.is_empty() && here.is_empty() {
        bail!(
            "there are no checkpoints of a job {name} on the nodes or in {shown}; `gossip-mgr jobs` lists the nodes' jobs"
        );
    }
    if let Some(alive) =
        known.sightings.iter().find(|seen| seen.is_alive && runs.iter().any(|it| it.run == seen.record.run))
    {
        bail!("job {name} runs on {}: end it first, gossip-mgr job cancel {name}", alive.node);
    }
    let mut newer = known.newer.clone();
    let mut studies = BTreeSet::from_iter(here.iter().any(|record| record.saved.is_some()).then_some(&*shown));
    let is_remembered = |run: &Job| records.get(&run.run).is_some_and(|record| record.end == Some(End::Forgotten));
    for run in &runs {
        let all = client.all_held(run, None)?;
        newer.extend(all.newer);
        let may_have_some = !all.held.is_empty() || !all.silent.is_empty();
        let is_saved = records.get(&run.run).is_some_and(|record| record.saved.is_some() || record.follows.is_some());
        if (may_have_some || is_saved) && !is_remembered(run) && !folder(run).is_empty() {
            studies.insert(folder(run));
        }
    }
    if let Some(what) = newer.first() {
        bail!("nothing of job {name} was removed: {what}, and repeat the command");
    }
    if studies.len() > 1 && !everywhere {
        bail!(
            "nothing of job {name} was removed, because it has checkpoints in {} directories: {}. Name one with \
             `gossip-mgr job forget {name} --directory PATH`, or all with `gossip-mgr job forget {name} --everywhere`",
            studies.len(),
            escaped(Vec::from_iter(studies).join(", "))
        );
    }
    here.iter().try_for_each(|record| directory.forget(record.run))?;
    let mut away = BTreeSet::new();
    for run in runs {
        // A run that the nodes only remember has ended well, and its directory is none of the job's studies here.
        if let Some(Record { origin, follows, is_marked: true, .. }) =
            records.get(&run.run).filter(|_| !is_remembered(&run))
        {
            let own = Directory::new(Path::new(&origin.folder), &job);
            follows.iter().chain([&run.run]).try_for_each(|run| own.forget(*run))?;
        }
        if let Answer::Forgotten(nodes) = client.ask(&Ask::ForgetAll { job: run, names_away: true })? {
            away.extend(nodes);
        }
    }
    Ok(away.into_iter().collect())
}
