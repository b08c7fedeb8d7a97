//! The choice of cores under the module, as pure functions of [`Facts`]. [`crate::auto`] gathers the facts and acts.
//!
//! A thread gets a core of its affinity. Only a rank, or a thread that is bound to service cores alone, may get another
//! one, and never one outside of its job.

use crate::abi::{CPU_ALLOWED, CPU_BOUND};
use crate::error::Error;
use crate::rank::LocalRank;
use crate::survey::Survey;
use cores::CoreList;

#[derive(Clone, Debug)]
pub struct Facts {
    /// From the view of the thread that is to be placed.
    pub survey: Survey,
    pub local: Option<LocalRank>,
    /// The CPUs to which the rank's launcher is bound; none without a launcher.
    pub of_launcher: Vec<u32>,
    /// The number of CPUs that Slurm has given to the job on this node.
    pub slurm_cpus: Option<usize>,
}

/// How a rank's binding compares with the number of its threads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Case {
    Unbound,
    /// The rank has more threads than its binding has CPUs.
    TooNarrow,
    OnComputeCores,
    /// The binding is wide enough only with its service cores.
    WithServiceCores,
}

pub(crate) fn list(cores: Vec<u32>) -> CoreList {
    CoreList::new(cores).unwrap_or_default()
}

impl Facts {
    /// Whether Slurm has given other CPUs of this node to other jobs, and nothing but the affinity tells which.
    fn is_confined_by_affinity(&self) -> bool {
        self.slurm_cpus.is_some_and(|own| own < self.survey.usable().len())
    }

    /// The usable cores that belong to the thread's job.
    pub fn job(&self) -> Vec<u32> {
        let (usable, bound) = (self.survey.usable(), self.survey.bound());
        let is_inside = |core: &u32| self.of_launcher.contains(core);
        let inside: Vec<u32> = usable.iter().copied().filter(is_inside).collect();
        if !inside.is_empty() && inside != usable && bound.iter().all(is_inside) {
            inside
        } else if self.is_confined_by_affinity() || (self.local.is_none() && !bound.is_empty()) {
            bound
        } else {
            usable
        }
    }

    /// All cores that the thread may get, the best first. The cores of `block` count as if it were bound to them.
    pub fn candidates(&self, block: &[u32]) -> Vec<u32> {
        let survey = &self.survey;
        let mut cores = survey.best_first(&survey.bound(), self.local.map_or(0, |local| local.rank));
        cores.extend(block.iter().filter(|core| !survey.has(**core, CPU_BOUND)));
        let mut rest = self.job();
        rest.retain(|core| !cores.contains(core));
        cores.extend(if self.local.is_some() { survey.best_from_end(&rest) } else { survey.best_first(&rest, 0) });
        cores
    }

    /// The CPUs of the binding, with its service cores.
    fn width(&self) -> usize {
        self.survey.of_linux(CPU_BOUND | CPU_ALLOWED).len().max(self.survey.bound().len())
    }

    /// The case of a rank, and the number of its threads.
    fn case(&self, local: LocalRank, told: Option<usize>) -> Result<(Case, usize), Error> {
        let (job, bound, width) = (self.job(), self.survey.bound(), self.width());
        // Each rank that Slurm binds knows only its own part of the job.
        let is_whole_job = !self.is_confined_by_affinity() || job != bound;
        let share = local.of.filter(|_| is_whole_job).map(|of| (job.len() / of.max(1) as usize).max(1));
        if (bound == job && is_whole_job) || width == 0 {
            return Ok((Case::Unbound, told.or(share).ok_or(Error::UnknownShare)?));
        }
        let threads = told.unwrap_or(share.unwrap_or(job.len()).clamp(1, width));
        let case = match threads {
            _ if threads > width => Case::TooNarrow,
            _ if threads > bound.len() => Case::WithServiceCores,
            _ => Case::OnComputeCores,
        };
        Ok((case, threads))
    }

    /// The cores for the threads of a rank, of which it may have `told` the number.
    pub fn block(&self, local: LocalRank, told: Option<usize>) -> Result<CoreList, Error> {
        let (job, bound, rank) = (self.job(), self.survey.bound(), local.rank as usize);
        let (case, threads) = self.case(local, told)?;
        let ranks = local.of.map_or(rank + 1, |of| of as usize);
        let block = match case {
            Case::Unbound | Case::TooNarrow => self.pieces(&job, threads, ranks).into_iter().nth(rank),
            Case::OnComputeCores => {
                let pieces = self.pieces(&bound, threads, 1);
                pieces.get(piece_of(rank, pieces.len(), job.len().div_ceil(self.width()))).cloned()
            }
            Case::WithServiceCores => {
                let rest: Vec<u32> = job.iter().copied().filter(|core| !bound.contains(core)).collect();
                [bound, self.survey.best_from_end(&rest)].concat().get(..threads).map(<[u32]>::to_vec)
            }
        };
        let LocalRank { rank, of: ranks } = local;
        block.map(list).ok_or(Error::TooManyRankThreads { rank, ranks, threads, have: job.len(), pool: list(job) })
    }

    /// `cores` in pieces of `length`, of which `wanted` are needed. SMT siblings are used only if the physical cores are
    /// too few, and then a piece has both CPUs of its cores.
    fn pieces(&self, cores: &[u32], length: usize, wanted: usize) -> Vec<Vec<u32>> {
        let (survey, mut all) = (&self.survey, cores.to_vec());
        if all.iter().filter(|&&core| survey.is_free(core)).count() >= length * wanted {
            all.retain(|&core| survey.is_free(core));
        }
        all.sort_by_key(|&core| survey.physical(core));
        let mut whole = all.clone();
        whole.dedup_by_key(|core| survey.physical(*core));
        let chosen = if whole.len() >= length * wanted { whole } else { all };
        chosen.chunks_exact(length).map(<[u32]>::to_vec).collect()
    }
}

/// A rank's piece of a binding that it shares with other ranks. Launchers either fill one of the job's `bindings` after the
/// other, or deal the ranks out in turn. In the second order `rank % pieces` can give two ranks of one binding the same
/// piece. So 1 is added after every lcm(pieces, bindings) ranks.
fn piece_of(rank: usize, pieces: usize, bindings: usize) -> usize {
    let period = (1..=bindings).map(|factor| factor * pieces).find(|period| period % bindings == 0).unwrap_or(pieces);
    (rank + rank / period) % pieces
}

#[cfg(test)]
#[path = "choice_tests.rs"]
mod tests;
