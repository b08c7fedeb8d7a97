//! `gossip-mgr tasks start`.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail};
use gossip_pool::earlier::{CONTINUE, FROM_THE_BEGINNING, Word};
use gossip_pool::meeting::Meeting;
use gossip_process::interruption;
use rustix::process::{Pid, Signal, kill_process_group};

use super::node::{Node, pause};
use super::order::Order;
use crate::RunError;
use crate::arguments::StartArgs;
use crate::environment::Environment;
use crate::place::Place;
use crate::progress::say;
use crate::refusal;

/// The other nodes have so long to end their workers when the order is withdrawn.
const CLOSING: Duration = Duration::from_secs(5 + crate::processes::GRACE.as_secs());

/// The ssh, srun or mpirun of another node. Dropping it ends it.
struct Remote {
    index: usize,
    name: String,
    starter: Child,
}

impl Remote {
    fn has_ended(&mut self) -> bool {
        !matches!(self.starter.try_wait(), Ok(None))
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        if !self.has_ended() {
            let _ = kill_process_group(Pid::from_child(&self.starter), Signal::KILL);
            let _ = self.starter.wait();
        }
    }
}

/// Starts the workers, and waits for their end.
///
/// # Errors
/// If a worker fails that the pool has not given up, or if no worker comes to its end.
pub fn run(args: &StartArgs) -> Result<(), RunError> {
    if std::env::var("OMPI_COMM_WORLD_SIZE").is_ok_and(|size| size != "1") {
        return Err(RunError::Usage(anyhow!(
            "mpirun has started this command several times. Let mpirun start the program itself, and open the pool with \
             a communicator"
        )));
    }
    let places = Place::all(&args.places).map_err(RunError::Usage)?;
    let order = order(args, &places).map_err(RunError::Usage)?;
    interruption::watch()?;
    let mut builder = tempfile::Builder::new();
    let folder = builder.prefix(".gossip-pool-").permissions(Permissions::from_mode(0o700));
    let folder = if places == [Place::Here] { folder.tempdir() } else { folder.tempdir_in(&order.current) };
    let folder = folder.context("cannot make the folder in which the workers meet").map_err(RunError::Usage)?;
    order.write(folder.path())?;

    let (mut here, mut remotes) = (None, Vec::new());
    let started = places.iter().enumerate().try_for_each(|(index, place)| {
        match place {
            Place::Here => here = Some(Node::start(folder.path(), &order, index)?),
            Place::Remote(..) => remotes.push(start_remote(place, folder.path(), index)?),
        }
        Ok(())
    });
    let meeting = order.meeting(folder.path());
    let ended = started.map_err(RunError::Usage).and_then(|()| wait(&order, &meeting, &mut here, &mut remotes));
    Order::withdraw(folder.path()).context("cannot tell the other nodes to end their workers")?;
    drop(here);
    let start = Instant::now();
    while start.elapsed() < CLOSING && !remotes.iter_mut().all(Remote::has_ended) {
        pause(start);
    }
    ended?;
    Ok(judge(&meeting)?)
}

fn order(args: &StartArgs, places: &[Place]) -> anyhow::Result<Order> {
    let current = std::env::current_dir().context("the current folder is gone")?;
    let program = &args.command[0];
    which::which(program).map_err(|_| anyhow!("{program} is not there, or is no program"))?;
    if let Some(path) = &args.trace {
        gossip_pool::trace_file::check(path).with_context(|| format!("cannot write {}", path.display()))?;
    }
    let (mut environment, word) = (Environment::of_this_process(), args.earlier.word()?);
    if word != Word::Unsaid {
        environment.set(CONTINUE, if word == Word::Continue { "1" } else { "0" });
        environment.set(FROM_THE_BEGINNING, if word == Word::Anew { "1" } else { "0" });
    }
    if let Some(folder) = &args.checkpoint {
        std::fs::create_dir_all(folder).with_context(|| format!("cannot make the folder {}", folder.display()))?;
    }
    let cores = || std::thread::available_parallelism().context("cannot count the cores: give --jobs");
    Ok(Order {
        command: args.command.clone(),
        environment,
        trace: args.trace.as_ref().map(|path| current.join(path)),
        checkpoint: args.checkpoint.as_ref().map(|path| current.join(path)),
        current,
        nodes: places.iter().map(|place| place.is_remote().then(|| place.name().into())).collect(),
        jobs: args.jobs.map_or_else(|| cores().map(|cores| cores.get() as u32), Ok)?,
    })
}

fn start_remote(place: &Place, folder: &Path, index: usize) -> anyhow::Result<Remote> {
    let folder = folder.to_str().context("the current folder has a path that is no text")?;
    let mut command = place.command(&["node", folder, &index.to_string()])?;
    let starter = command.stdin(Stdio::null()).spawn();
    let starter = starter.with_context(|| format!("cannot run {}", command.get_program().display()))?;
    Ok(Remote { index, name: place.name().into(), starter })
}

/// Waits until each worker has ended or was given up by the pool. The starter of a node without power may never end.
fn wait(order: &Order, meeting: &Meeting, here: &mut Option<Node>, remotes: &mut Vec<Remote>) -> Result<(), RunError> {
    let start = Instant::now();
    let mut has_warned = false;
    loop {
        here.take_if(|node| !node.is_running());
        let have_ended = all_have_ended(order, meeting, remotes);
        // A worker notes its refusal before it ends. An error of the folder shows in `have_ended`, too.
        if let Ok(Some(found)) = meeting.refusal() {
            return Err(RunError::Usage(refusal::ask("start", &found)));
        }
        match have_ended {
            // Ctrl-C reaches the workers of this machine too, so their end may come first.
            _ if interruption::requested() => return Err(RunError::Interrupted("the workers were ended".into())),
            Ok(true) => return Ok(()),
            Err(error) if !std::mem::replace(&mut has_warned, true) => {
                say(&format!("cannot use the folder in which the workers meet: {error}. The workers go on"));
            }
            Ok(false) | Err(_) => {}
        }
        pause(start);
    }
}

fn all_have_ended(order: &Order, meeting: &Meeting, remotes: &mut Vec<Remote>) -> std::io::Result<bool> {
    while let Some(at) = remotes.iter_mut().position(Remote::has_ended) {
        let exits = meeting.exits()?;
        let lost: Vec<u32> = order.ranks(remotes[at].index).filter(|rank| !exits.contains_key(rank)).collect();
        lost.iter().try_for_each(|&rank| meeting.note_exit(rank, None))?;
        let name = &remotes.swap_remove(at).name;
        if !lost.is_empty() {
            say(&format!("{name} is lost, with {} workers", lost.len()));
        }
    }
    let (exits, given_up) = (meeting.exits()?, meeting.given_up()?);
    Ok((0..meeting.size()).all(|rank| exits.contains_key(&rank) || given_up.contains(&rank)))
}

fn judge(meeting: &Meeting) -> anyhow::Result<()> {
    let (mut exits, given_up) = (meeting.exits()?, meeting.given_up()?);
    exits.retain(|rank, status| status.is_some() && !given_up.contains(rank));
    match exits.iter().find(|&(_, &status)| status != Some(0)) {
        Some((rank, Some(status))) => bail!("worker {rank} has ended with the status {status}"),
        _ if exits.is_empty() => {
            bail!("all {} workers have died. If the program crashes, start it alone, in a debugger", meeting.size())
        }
        _ => Ok(()),
    }
}
