//! The order of the hook's calls. They run one after another, because one may undo what another does.
//!
//! A call that takes something back is repeated until it succeeds: otherwise a drained node would stay drained. Later
//! calls go on meanwhile, so that a node that gets hot is drained although an old call keeps failing.

use std::time::Duration;

use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, timeout_at};

/// The pause before failed calls are repeated. It doubles each time, up to the longest.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
const LONGEST_PAUSE: Duration = Duration::from_secs(120);

/// The effect of a call. The text names the thing that a decision changes, such as this node's drain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Takes back all that the hook did for an earlier life of the daemon.
    Resets,
    /// Carries a decision out.
    Does(String),
    /// Takes a decision back.
    Undoes(String),
}

impl Effect {
    fn subject(&self) -> Option<&str> {
        match self {
            Self::Resets => None,
            Self::Does(subject) | Self::Undoes(subject) => Some(subject),
        }
    }
}

/// Makes the calls until no more can come. `call` returns whether it succeeded, and is told whether it is a repetition.
pub async fn make<C>(mut calls: UnboundedReceiver<(Effect, C)>, call: impl AsyncFn(&C, bool) -> bool) {
    // The failed calls, and the decisions that a failed reset would undo when it succeeds after them.
    let mut open: Vec<(Effect, C)> = Vec::new();
    let (mut pause, mut due) = (FIRST_PAUSE, Instant::now());
    loop {
        let next = if open.is_empty() { Ok(calls.recv().await) } else { timeout_at(due, calls.recv()).await };
        match next {
            Ok(None) => return,
            Ok(Some((effect, new))) => {
                // The newest word on a subject counts. An older one, repeated later, would undo it.
                open.retain(|(old, _)| old.subject() != effect.subject());
                let has_succeeded = call(&new, false).await;
                if open.is_empty() {
                    (pause, due) = (FIRST_PAUSE, Instant::now() + FIRST_PAUSE);
                }
                let is_open = match effect {
                    Effect::Does(_) => open.iter().any(|(old, _)| *old == Effect::Resets),
                    Effect::Resets | Effect::Undoes(_) => !has_succeeded,
                };
                open.extend(is_open.then_some((effect, new)));
            }
            Err(_) => {
                open = repeat(open, &call).await;
                pause = (pause * 2).min(LONGEST_PAUSE);
                due = Instant::now() + pause;
            }
        }
    }
}

/// Repeats the open calls in their order. Returns those that stay open.
async fn repeat<C>(open: Vec<(Effect, C)>, call: &impl AsyncFn(&C, bool) -> bool) -> Vec<(Effect, C)> {
    let mut left: Vec<(Effect, C)> = Vec::new();
    for (effect, old) in open {
        let stays = match effect {
            Effect::Does(_) if left.iter().any(|(failed, _)| *failed == Effect::Resets) => true,
            Effect::Does(_) => {
                call(&old, false).await;
                false
            }
            Effect::Resets | Effect::Undoes(_) => !call(&old, true).await,
        };
        left.extend(stays.then_some((effect, old)));
    }
    left
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use tokio::sync::mpsc::unbounded_channel;
    use tokio::time::sleep;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    /// The calls that succeed within a week if these come an hour apart, and those named "late" fail for three days.
    async fn succeeded(coming: Vec<(Effect, &'static str)>) -> Vec<&'static str> {
        let (sender, calls) = unbounded_channel();
        let (begin, done) = (Instant::now(), RefCell::new(Vec::new()));
        let call = async |name: &&'static str, _| {
            let succeeds = *name != "late" || begin.elapsed() > 72 * HOUR;
            done.borrow_mut().extend(succeeds.then_some(*name));
            succeeds
        };
        let send = async move {
            for call in coming {
                sender.send(call).unwrap();
                sleep(HOUR).await;
            }
            sleep(168 * HOUR).await;
        };
        tokio::join!(make(calls, call), send);
        done.into_inner()
    }

    #[tokio::test(start_paused = true)]
    async fn taking_back_is_repeated_for_days_and_holds_no_other_call_up() {
        let calls = vec![(Effect::Undoes("drain".into()), "late"), (Effect::Does("core".into()), "core")];
        assert_eq!(succeeded(calls).await, ["core", "late"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_repetition_does_not_undo_a_newer_decision() {
        let drain = || (Effect::Does("drain".into()), "drain");
        assert_eq!(succeeded(vec![(Effect::Undoes("drain".into()), "late"), drain()]).await, ["drain"]);
        assert_eq!(succeeded(vec![(Effect::Resets, "late"), drain()]).await, ["drain", "late", "drain"]);
        let over = vec![(Effect::Resets, "late"), drain(), (Effect::Undoes("drain".into()), "resume")];
        assert_eq!(succeeded(over).await, ["drain", "resume", "late"]);
    }
}
