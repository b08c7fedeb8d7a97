//! The search for work: a few random victims, then lifelines (Saraswat and others, PPoPP 2011).
//!
//! A worker whose random victims had no tasks tells its lifelines so, and sleeps. A lifeline sends tasks as soon as it
//! has some to spare. The lifelines of a worker are 1, 2, 4, ... places further on the ring, so new tasks reach every
//! sleeper in a logarithmic number of steps.

use std::collections::BTreeSet;

use gossip_core::rng::Rng;

use crate::Rank;
use crate::members::Members;
use crate::message::Step;
use crate::post::Post;

/// Random victims that a worker tries before it sleeps.
const TRIES: u32 = 3;

/// A worker's search in one attempt.
#[derive(Default)]
pub struct Thief {
    tries: u32,
    is_asking: bool,
    /// The lifelines that know that this worker wants tasks.
    told: BTreeSet<Rank>,
}

impl Thief {
    /// Takes the next step of a worker without tasks, unless the worker waits for an answer or sleeps.
    pub fn search(&mut self, rng: &mut Rng, members: &Members, post: &mut Post) {
        if self.is_asking || self.tries > TRIES {
            return;
        }
        let (me, size) = (members.me(), u64::from(members.size()));
        let further = |distance| Some(members.at(u64::from(me) + distance)).filter(|&rank| rank != me);
        self.tries += 1;
        if self.tries <= TRIES
            && let Some(victim) = further(1 + rng.below((size - 1).max(1))).or_else(|| further(1))
        {
            self.is_asking = true;
            return post.step(victim, Step::Steal);
        }
        self.tries = TRIES + 1;
        let lifelines = (0..32).map(|power| 1 << power).take_while(|&distance| distance < size).filter_map(further);
        lifelines.filter(|&rank| self.told.insert(rank)).for_each(|rank| post.step(rank, Step::Lifeline));
    }

    /// A victim has answered, or a lifeline has sent tasks.
    pub fn heard(&mut self, from: Rank, is_answer: bool, has_tasks: bool) {
        if is_answer {
            self.is_asking = false;
        } else {
            self.told.remove(&from);
        }
        if has_tasks {
            self.tries = 0;
        }
    }
}
