//! The keys of a task pool under faults at every step of a run.

use gossip_core::rng::Rng;
use gossip_pool_core::{Bytes, Operation, Rank, Refusal, Set};
use gossip_sim::pool::programs::Program;
use gossip_sim::pool::{Ask, Fault, Harm, Moment, Run, Scenario, simulate};

fn value(rank: Rank) -> Bytes {
    format!("of {rank}").into()
}

/// Each worker sets its own key twice, and takes 1 from its neighbour's key. Then the worker takes 4 from its own key,
/// which leaves 1, or 2 if the neighbour has died early. So a last get of 3 succeeds only if a set has counted twice,
/// and the get of 4 fails if a set was lost or a get has counted twice.
fn scenario(workers: u32, seed: u64) -> Scenario {
    let asks = |rank: Rank| -> Vec<Ask> {
        let (own, next) = (rank.to_string(), ((rank + 1) % workers).to_string());
        let set = (own.clone(), 3, Operation::Set(value(rank)));
        let get = |key: &String, count| (key.clone(), count, Operation::Get);
        vec![set.clone(), set, get(&own, 4), get(&next, 1), get(&own, 3)]
    };
    let asks = (0..workers).map(|rank| (rank, asks(rank))).collect();
    Scenario { asks, latency: 500_000, leaves: true, ..Scenario::new(workers, seed) }
}

fn run(scenario: &Scenario) -> Run {
    let run = simulate(scenario, &Program::idle(4, 1_000_000));
    assert_eq!(run.stuck, [], "{scenario:?}");
    run
}

/// Checks the answers of the workers that are no victims. Returns whether one of them was told that the keys are lost.
fn check(scenario: &Scenario, victims: &Set) -> bool {
    let (run, workers) = (run(scenario), scenario.slowness.len() as Rank);
    let mut is_lost = false;
    for rank in (0..workers).filter(|&rank| !victims.contains(rank)) {
        let (answers, next) = (&run.answers[rank as usize], (rank + 1) % workers);
        let is_unset = victims.contains(next) && answers[3] == Err(Refusal::Deadlock);
        let of_next = if is_unset { Err(Refusal::Deadlock) } else { Ok(value(next)) };
        let right = [Ok(Bytes::new()), Ok(Bytes::new()), Ok(value(rank)), of_next, Err(Refusal::Deadlock)];
        let good = answers.iter().take_while(|&answer| *answer != Err(Refusal::Lost)).count();
        assert_eq!(answers[..good], right[..good], "worker {rank} in {scenario:?}");
        assert!(answers[good..].iter().all(|answer| *answer == Err(Refusal::Lost)), "{scenario:?}");
        is_lost |= good < right.len();
    }
    is_lost
}

#[test]
fn every_set_and_get_counts_once_whoever_fails_at_any_step() {
    let mut scenario = scenario(5, 1);
    assert!(!check(&scenario, &Set::default()));
    let steps = run(&scenario).steps;
    for (step, victim) in (0..steps).flat_map(|step| (0..5).map(move |rank| (step, rank))) {
        for harm in [Harm::Death, Harm::Slander] {
            let victims = Set::from_iter([victim]);
            scenario.faults = vec![Fault { moment: Moment::Step(step), victims: victims.clone(), harm }];
            assert!(!check(&scenario, &victims), "{scenario:?}");
        }
    }
}

#[test]
fn keys_outlive_two_deaths_and_their_loss_by_more_is_told() {
    let mut losses = 0;
    for seed in 0..3_000 {
        let mut rng = Rng::new(seed, 0);
        let workers = 3 + rng.below(5) as u32;
        let mut scenario = Scenario { per_node: 1 + rng.below(3) as u32, ..scenario(workers, seed) };
        let mut ranks: Vec<Rank> = (0..workers).collect();
        rng.shuffle(&mut ranks);
        ranks.truncate(2 + rng.below(u64::from(workers) - 2) as usize);
        scenario.faults = Fault::series(&ranks, rng.below(40 * u64::from(workers)), 8 * u64::from(workers), &mut rng);
        let is_lost = check(&scenario, &ranks.iter().copied().collect());
        assert!(!is_lost || ranks.len() > 2, "{scenario:?}");
        losses += u32::from(is_lost);
    }
    assert!(losses > 0, "no run has lost a whole chain");
}

#[test]
fn a_get_fails_when_the_other_workers_wait_for_a_phase() {
    let asks = [(1, vec![("nobody's".into(), 1, Operation::Get)])].into();
    let run = run(&Scenario { asks, ..Scenario::new(3, 1) });
    assert_eq!(run.answers[1], [Err(Refusal::Deadlock)]);
    assert_eq!(run.phases[0].outcomes.len(), 3);
}
