//! Replays the user's job on a node's recorded noise: as it was, in each set-up, and without each cause.

use std::collections::BTreeMap;

use fwq::loss::{Delay, Job, Steps, Trace};
use serde::{Deserialize, Serialize};

use crate::causes::{Account, Cause};
use crate::measured::STEPS_NS;

/// A rank beside a busy SMT sibling is taken to run at half speed, unless the price was measured.
pub const ASSUMED_PRICE: f64 = 1.0;

/// The job is replayed without each of so many causes. The others are too small to matter.
const MAX_CAUSES: usize = 32;

/// The ways to run a job, with the least effort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SetUp {
    AsItIs,
    FreeCore,
    Confined,
    Tuned,
    Siblings,
    SiblingsAndFreeCore,
    WholeCores,
}

/// The effect of a set-up on a cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Stays,
    /// The work runs on the rank's SMT sibling, and only slows the rank.
    Beside,
    Gone,
}

impl SetUp {
    pub const CHANGES: [SetUp; 6] = [
        SetUp::FreeCore,
        SetUp::Confined,
        SetUp::Tuned,
        SetUp::Siblings,
        SetUp::SiblingsAndFreeCore,
        SetUp::WholeCores,
    ];

    pub fn title(self) -> &'static str {
        match self {
            SetUp::AsItIs => "this machine as it is",
            SetUp::FreeCore => "one core left free",
            SetUp::Confined => "confined Linux",
            SetUp::Tuned => "tuned Linux",
            SetUp::Siblings => "Tacet, siblings",
            SetUp::SiblingsAndFreeCore => "Tacet, siblings, a core free",
            SetUp::WholeCores => "Tacet, whole cores",
        }
    }

    /// `is_bound` tells that a task can run on the rank's CPU only.
    pub fn fate(self, cause: &Cause, is_bound: bool) -> Fate {
        use Fate::{Beside, Gone, Stays};
        let is_bound = is_bound || cause.kernel_thread().is_some_and(|name| name != "kworker/u");
        // In the order of `CHANGES`.
        let fates = match cause {
            Cause::Tick => [Stays, Stays, Gone, Gone, Gone, Gone],
            Cause::Task(_) | Cause::UnknownTasks if !is_bound => [Gone, Gone, Gone, Beside, Gone, Gone],
            // These interrupts serve tasks, and leave with them.
            Cause::Timer | Cause::Reschedule => [Stays, Gone, Gone, Beside, Gone, Gone],
            Cause::Device(_) | Cause::Nmi => [Stays, Gone, Gone, Beside, Beside, Gone],
            Cause::Task(_) | Cause::UnknownTasks => [Stays, Stays, Gone, Beside, Beside, Gone],
            // Linux sends these to a CPU by its number, isolated or not.
            Cause::FunctionCall | Cause::IrqWork => [Stays, Stays, Stays, Beside, Beside, Gone],
            Cause::Shootdown
            | Cause::Paused
            | Cause::PageFault
            | Cause::Steal
            | Cause::Smi
            | Cause::Slowdown
            | Cause::SlowCore
            | Cause::Unexplained => [Stays; 6],
        };
        Self::CHANGES.iter().position(|set_up| *set_up == self).map_or(Stays, |index| fates[index])
    }
}

/// The noise of one rank during one run.
pub struct Recorded {
    pub begin: u64,
    pub end: u64,
    /// The core's time for noiseless work over the fastest core's.
    pub pace: f64,
    pub account: Account,
    /// The tasks that can run on this rank's CPU only.
    pub bound: Vec<Cause>,
}

impl Recorded {
    /// The time that the core's lower speed has cost.
    pub fn lost_by_pace(&self) -> u64 {
        let worked = (self.end - self.begin).saturating_sub(self.account.all().map(|delay| delay.lost).sum());
        (worked as f64 * (1.0 - 1.0 / self.pace)) as u64
    }

    pub fn as_measured(&self) -> Trace {
        self.trace(0.0, |_, _| Fate::Stays)
    }

    fn trace(&self, price: f64, fate: impl Fn(&Cause, bool) -> Fate) -> Trace {
        let mut delays = Vec::new();
        for (cause, own) in &self.account.delays {
            let fate = fate(cause, self.bound.contains(cause));
            delays.extend(own.iter().filter(|_| fate != Fate::Gone).map(|delay| {
                let begin = delay.begin.saturating_sub(self.begin);
                // Both threads of the core are slowed, so the work also takes longer. A slowdown is beside already.
                let lost = (delay.lost as f64 * price) as u64;
                match fate == Fate::Beside && delay.span == delay.lost {
                    true => Delay { begin, span: delay.span + lost, lost },
                    false => Delay { begin, ..*delay },
                }
            }));
        }
        let pace = if fate(&Cause::SlowCore, false) == Fate::Gone { 1.0 } else { self.pace };
        Trace::new(self.end - self.begin, pace, delays)
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Without {
    pub cause: Cause,
    /// The sum of the squares of the cause's delays. Long delays weigh more, as they do in a large job.
    weight: f64,
    steps: Steps,
}

/// The steps of the user's job on single nodes.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Outlook {
    pub as_measured: Steps,
    /// As measured, for the other lengths of [`STEPS_NS`].
    other_steps: Vec<Steps>,
    set_ups: BTreeMap<SetUp, Steps>,
    pub without: Vec<Without>,
}

impl Outlook {
    /// `price` is [`crate::measured::Shape::sibling_price`].
    pub fn of(ranks: &[Recorded], job: Job, price: f64) -> Self {
        let replay = |fate: &dyn Fn(&Cause, bool) -> Fate| {
            Steps::replay(&ranks.iter().map(|rank| rank.trace(price, fate)).collect::<Vec<_>>(), job)
        };
        let mut weights: BTreeMap<Cause, f64> = BTreeMap::new();
        for rank in ranks {
            for (cause, delays) in &rank.account.delays {
                let squares = delays.iter().map(|delay| (delay.lost as f64).powi(2));
                *weights.entry(cause.family()).or_default() += squares.sum::<f64>();
            }
            if rank.pace > 1.0 {
                *weights.entry(Cause::SlowCore).or_default() += (rank.lost_by_pace() as f64).powi(2);
            }
        }
        let mut weights = Vec::from_iter(weights);
        weights.sort_by(|a, b| b.1.total_cmp(&a.1));
        let without = weights.into_iter().take(MAX_CAUSES).map(|(cause, weight)| {
            let steps = replay(&|other, _| if other.family() == cause { Fate::Gone } else { Fate::Stays });
            Without { cause, weight, steps }
        });
        let traces: Vec<Trace> = ranks.iter().map(Recorded::as_measured).collect();
        let others = STEPS_NS.into_iter().filter(|step_ns| *step_ns != job.step_ns);
        Outlook {
            as_measured: Steps::replay(&traces, job),
            other_steps: others.map(|step_ns| Steps::replay(&traces, Job { step_ns, ..job })).collect(),
            set_ups: SetUp::CHANGES.map(|set_up| (set_up, replay(&|cause, bound| set_up.fate(cause, bound)))).into(),
            without: without.collect(),
        }
    }

    /// Adds the steps of another time or another node.
    pub fn merge(&mut self, other: &Self) {
        for new in &other.without {
            if self.without.iter().all(|known| known.cause != new.cause) {
                self.without.push(Without { cause: new.cause.clone(), weight: 0.0, steps: self.as_measured.clone() });
            }
        }
        for known in &mut self.without {
            known.steps.merge(other.without(&known.cause));
            known.weight += other.without.iter().find(|new| new.cause == known.cause).map_or(0.0, |new| new.weight);
        }
        self.without.sort_by(|a, b| b.weight.total_cmp(&a.weight));
        self.without.truncate(2 * MAX_CAUSES);
        self.as_measured.merge(&other.as_measured);
        self.other_steps.resize(other.other_steps.len(), Steps::default());
        self.other_steps.iter_mut().zip(&other.other_steps).for_each(|(sum, more)| sum.merge(more));
        other.set_ups.iter().for_each(|(set_up, steps)| self.set_ups.entry(*set_up).or_default().merge(steps));
    }

    pub fn with_step(&self, step_ns: u64) -> Option<&Steps> {
        self.other_steps.iter().chain([&self.as_measured]).find(|steps| steps.step_ns == step_ns)
    }

    /// `None` for a set-up that the report's release did not know.
    pub fn with(&self, set_up: SetUp) -> Option<&Steps> {
        self.set_ups.get(&set_up)
    }

    pub fn without(&self, family: &Cause) -> &Steps {
        self.without.iter().find(|known| known.cause == *family).map_or(&self.as_measured, |known| &known.steps)
    }
}
