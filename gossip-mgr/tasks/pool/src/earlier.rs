//! Whether a start may use the results of an earlier start. `gossip-mgr tasks run` and the pool have the same rule.
//!
//! No program can see all that a result depends on: modules, variables, the files that a script opens. So only the user
//! can say that two starts are the same work. The one exception is a job that Slurm has requeued, because nobody has typed
//! its command a second time.

use serde::{Deserialize, Serialize};

use crate::environment::switch;

/// The variable that stands for `--continue`.
pub const CONTINUE: &str = "GOSSIP_CONTINUE";
/// The variable that stands for `--from-the-beginning`.
pub const FROM_THE_BEGINNING: &str = "GOSSIP_FROM_THE_BEGINNING";

/// The user's word on the results of earlier starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Word {
    /// The start is refused if there are such results.
    Unsaid,
    /// They are used.
    Continue,
    /// They are computed again.
    Anew,
}

/// The job of Slurm in which a start has run. It is stored with the results.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlurmJob {
    id: String,
    /// How often Slurm had requeued the job.
    restarts: u32,
    /// Whether the job has begun anew with the same results, as a loop over cases does. After a requeue the loop is at
    /// its first case again, but the results are those of a later one.
    has_several_cases: bool,
}

impl Word {
    /// The word in the environment.
    ///
    /// # Errors
    /// If a variable has a wrong value, or both are set.
    pub fn of_environment() -> Result<Self, String> {
        match (switch(CONTINUE)?, switch(FROM_THE_BEGINNING)?) {
            (true, true) => Err(format!("{CONTINUE} contradicts {FROM_THE_BEGINNING}: set only one")),
            (true, false) => Ok(Self::Continue),
            (false, true) => Ok(Self::Anew),
            (false, false) => Ok(Self::Unsaid),
        }
    }

    /// The word that holds for this start if the start before has run in the job `earlier`, and the job to store.
    pub fn after(self, earlier: Option<&SlurmJob>) -> (Self, Option<SlurmJob>) {
        let Ok(id) = std::env::var("SLURM_JOB_ID") else { return (self, None) };
        let restarts = std::env::var("SLURM_RESTART_COUNT").ok().and_then(|count| count.parse().ok()).unwrap_or(0);
        let earlier = earlier.filter(|job| job.id == id);
        let is_requeued = earlier.is_some_and(|job| job.restarts < restarts && !job.has_several_cases);
        let has_several_cases =
            earlier.is_some_and(|job| job.restarts == restarts && (job.has_several_cases || self != Self::Continue));
        (if is_requeued { Self::Continue } else { self }, Some(SlurmJob { id, restarts, has_several_cases }))
    }
}
