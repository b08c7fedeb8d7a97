//! The agents of a job, connected by the site's MPI.

use std::path::Path;
use std::sync::{Mutex, MutexGuard};

use anyhow::{Context, Result};
use fwq::mpi::{Mpi, Threading, decode, encode};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// All agents. Each agent must make the same calls in the same order.
pub struct World(Option<Mutex<Mpi>>);

impl World {
    pub fn alone() -> Self {
        World(None)
    }

    pub fn join(library: Option<&Path>) -> Result<Self> {
        let mpi = Mpi::init(library, Threading::Serialized).context("cannot use MPI; --mpi-library names a library")?;
        Ok(World(Some(Mutex::new(mpi))))
    }

    fn mpi(&self) -> Option<MutexGuard<'_, Mpi>> {
        self.0.as_ref().map(|mpi| mpi.lock().expect("no thread panics in a call of MPI"))
    }

    pub fn uses_mpi(&self) -> bool {
        self.0.is_some()
    }

    pub fn rank(&self) -> usize {
        self.mpi().map_or(0, |mpi| mpi.rank())
    }

    pub fn barrier(&self) {
        if let Some(mpi) = self.mpi() {
            mpi.barrier();
        }
    }

    /// Gives the values of all agents to each.
    pub fn exchange<T: Serialize + DeserializeOwned>(&self, value: &T) -> Result<Vec<T>> {
        Ok(match self.mpi() {
            Some(mpi) => mpi.exchange(value)?,
            None => vec![decode(&encode(value)?)?],
        })
    }

    /// Gives the values of all agents to the first.
    pub fn gather<T: Serialize + DeserializeOwned>(&self, value: &T) -> Result<Option<Vec<T>>> {
        match self.mpi() {
            Some(mpi) => Ok(mpi.gather(value)?),
            None => self.exchange(value).map(Some),
        }
    }

    /// An agent that fails does not call this: it would wait for the others, which wait for it.
    pub fn finish(self) {
        if let Some(mpi) = self.0 {
            mpi.into_inner().expect("no thread panics in a call of MPI").finalize();
        }
    }
}
