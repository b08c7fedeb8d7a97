//! `gossip-mgr tasks run` as the ranks of mpirun. Rank 0 takes over the nodes of all ranks, and the others end.
//!
//! Rank 0 then starts its workers by ssh or srun, which are also mpirun's own ways to the nodes.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

use crate::arguments::PlaceArgs;

/// All ranks start at about the same time, and a file server may show their files a minute late.
const PATIENCE: Duration = Duration::from_secs(120);

/// The options that stand for mpirun's ranks, unless the user has given them: the nodes, and a job for each rank of
/// rank 0's node. Without mpirun there are none. Returns `None` in a rank that has nothing more to do.
pub fn gather(places: &PlaceArgs, jobs: Option<u32>) -> anyhow::Result<Option<Vec<String>>> {
    let Some(rank) = Rank::of_this_process() else { return Ok(Some(Vec::new())) };
    if rank.number > 0 {
        return rank.hand_over().map(|()| None);
    }
    unbind()?;
    let nodes = format!("--nodes={}", rank.nodes()?.join(","));
    let options = [places.nodes.is_empty().then_some(nodes), jobs.is_none().then(|| format!("--jobs={}", rank.here))];
    Ok(Some(options.into_iter().flatten().collect()))
}

/// This process as a rank of Open MPI.
struct Rank {
    number: u32,
    is_first_here: bool,
    /// The ranks on this node.
    here: u32,
    all: u32,
    /// In the shared folder: a file for each other node, named after the node, with the number of its ranks.
    meeting: PathBuf,
}

impl Rank {
    /// `None` unless mpirun has started this process.
    fn of_this_process() -> Option<Self> {
        let number = |name: &str| std::env::var(format!("OMPI_COMM_WORLD_{name}")).ok()?.parse::<u32>().ok();
        let job: String = std::env::var("PMIX_NAMESPACE").ok()?.chars().filter(char::is_ascii_alphanumeric).collect();
        Some(Self {
            number: number("RANK")?,
            is_first_here: number("LOCAL_RANK")? == 0,
            here: number("LOCAL_SIZE")?,
            all: number("SIZE")?,
            meeting: format!(".gossip-ranks-{job}").into(),
        })
    }

    /// Tells rank 0 of this node.
    fn hand_over(&self) -> anyhow::Result<()> {
        if !self.is_first_here {
            return Ok(());
        }
        let node = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let file = self.meeting.join(node);
        let written = fs::create_dir_all(&self.meeting).and_then(|()| fs::write(&file, format!("{}\n", self.here)));
        written.with_context(|| format!("cannot write {}", file.display()))
    }

    /// As rank 0: waits for the other nodes, and returns the names of all nodes.
    fn nodes(&self) -> anyhow::Result<Vec<String>> {
        let begin = Instant::now();
        let mut others = Vec::new();
        while self.here + others.iter().map(|(_, ranks)| ranks).sum::<u32>() < self.all {
            ensure!(
                begin.elapsed() < PATIENCE,
                "the ranks of other nodes have not written to {}: all nodes must share the current folder",
                self.meeting.display()
            );
            std::thread::sleep(Duration::from_millis(50));
            others = announced(&self.meeting);
        }
        // Without other nodes there is no folder. A file that stays does no harm.
        others.iter().for_each(|(node, _)| drop(fs::remove_file(self.meeting.join(node))));
        let _ = fs::remove_dir(&self.meeting);
        Ok(others.into_iter().map(|(node, _)| node).chain(["localhost".into()]).collect())
    }
}

/// The nodes whose files are complete, each with the number of its ranks.
fn announced(meeting: &Path) -> Vec<(String, u32)> {
    let read = |file: fs::DirEntry| {
        let ranks = fs::read_to_string(file.path()).ok()?.strip_suffix('\n')?.parse().ok()?;
        Some((file.file_name().into_string().ok()?, ranks))
    };
    fs::read_dir(meeting).into_iter().flatten().flatten().filter_map(read).collect()
}

/// Lets this process and its children use all cores: mpirun binds each rank to its own share of them.
fn unbind() -> anyhow::Result<()> {
    let mut all = rustix::thread::CpuSet::new();
    (0..rustix::thread::CpuSet::MAX_CPU).for_each(|cpu| all.set(cpu));
    rustix::thread::sched_setaffinity(None, &all).context("cannot undo mpirun's binding: give it --bind-to none")
}
