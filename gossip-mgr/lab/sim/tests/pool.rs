//! Task pools under faults at every step of a run, and their balance.

use gossip_core::rng::Rng;
use gossip_pool_core::message::Outcome;
use gossip_pool_core::{Balance, Bytes, Effect, Nanos, Set, Settings};
use gossip_sim::pool::programs::Program;
use gossip_sim::pool::{Fault, Harm, Moment, Run, Scenario, simulate};

const MILLISECOND: Nanos = 1_000_000;
const WORKERS: u32 = 4;

/// Their tasks are a little shorter than the time after which copies are sent, so some results always lack a copy.
fn programs() -> [Program; 3] {
    let mean = 6 * MILLISECOND;
    [Program::monte_carlo(24, mean), Program::matrix_product(2, mean), Program::accumulation(24, mean)]
}

/// Two phases on a slow network, so that many messages are on their way at each step.
fn scenario(workers: u32, copies: u32, seed: u64) -> Scenario {
    let mut scenario = Scenario { latency: MILLISECOND / 2, phases: 2, leaves: true, ..Scenario::new(workers, seed) };
    scenario.slowness[1] = 3.0;
    scenario.settings.copies = copies;
    scenario
}

type Bits = (Vec<(u64, Vec<u64>)>, Vec<(u32, Bytes)>);

fn bits(outcome: &Outcome) -> Bits {
    let results = outcome.results.as_ref().unwrap();
    let page = |(cell, sums): &(u64, Vec<f64>)| (*cell, sums.iter().map(|sum| sum.to_bits()).collect());
    (results.sums.iter().map(page).collect(), results.values.clone())
}

/// The result of a single worker, which has no messages and no faults.
fn expected(program: &Program) -> Bits {
    let bits = bits(&simulate(&Scenario::new(1, 0), program).phases[0].outcomes[&0]);
    assert_ne!(bits, Bits::default());
    bits
}

/// All workers but the victims get the expected result of each phase, and agree about the dead.
fn check(run: &Run, scenario: &Scenario, victims: &Set, expected: &Bits) {
    assert_eq!(run.stuck, [], "{scenario:?}");
    for phase in &run.phases {
        let survivors = (0..scenario.slowness.len() as u32).filter(|&rank| !victims.contains(rank));
        let dead: Vec<_> = survivors.map(|rank| phase.outcomes.get(&rank).map(|outcome| &outcome.dead)).collect();
        assert!(dead.iter().all(|set| set.is_some() && *set == dead[0]), "{dead:?} in {scenario:?}");
        assert!(phase.outcomes.values().all(|outcome| bits(outcome) == *expected), "{scenario:?}");
    }
}

fn harm_each_worker_at_each_step(harm: Harm) {
    for program in programs() {
        let expected = expected(&program);
        let mut repeated = [0, 0];
        for copies in [1, 2] {
            let mut scenario = scenario(WORKERS, copies, 1);
            let recorded = simulate(&scenario, &program);
            check(&recorded, &scenario, &Set::default(), &expected);
            assert!(recorded.phases.iter().all(|phase| phase.repeated() == 0));
            for (step, victim) in (0..recorded.steps).flat_map(|step| (0..WORKERS).map(move |rank| (step, rank))) {
                let victims = Set::from_iter([victim]);
                scenario.faults = vec![Fault { moment: Moment::Step(step), victims: victims.clone(), harm }];
                let run = simulate(&scenario, &program);
                check(&run, &scenario, &victims, &expected);
                for phase in &run.phases {
                    assert!(phase.repeated() <= phase.lost(&victims), "{scenario:?}");
                    repeated[copies as usize - 1] += phase.repeated();
                }
            }
            println!("{} tasks, {copies} copies: {} steps", program.graph.len(), recorded.steps);
        }
        assert!(0 < repeated[1] && repeated[1] < repeated[0], "copies save no work: {repeated:?}");
    }
}

#[test]
fn a_death_at_any_step_changes_no_bit_and_repeats_only_lost_tasks() {
    harm_each_worker_at_each_step(Harm::Death);
}

#[test]
fn a_living_worker_that_is_taken_for_dead_at_any_step_cannot_write() {
    harm_each_worker_at_each_step(Harm::Slander);
}

#[test]
fn faults_during_the_recovery_from_faults_change_no_bit() {
    let runs = std::env::var("GOSSIP_POOL_RUNS").map_or(2_000, |runs| runs.parse().unwrap());
    let programs = [Program::matrix_product(3, 6 * MILLISECOND), Program::accumulation(40, 6 * MILLISECOND)];
    let expected = programs.each_ref().map(expected);
    for seed in 0..runs {
        let mut rng = Rng::new(seed, 0);
        let workers = 2 + rng.below(7) as u32;
        let mut scenario = scenario(workers, 1 + rng.below(3) as u32, seed);
        scenario.per_node = 1 + rng.below(3) as u32;
        scenario.settings.balance = [Balance::Retain, Balance::Persist][rng.below(2) as usize];
        let mut ranks: Vec<u32> = (0..workers).collect();
        // Half of the runs lose one leader after the other.
        if seed % 4 < 2 {
            rng.shuffle(&mut ranks);
        }
        ranks.truncate(1 + rng.below(u64::from(workers) - 1) as usize);
        scenario.faults = Fault::series(&ranks, rng.below(150 * u64::from(workers)), 15 * u64::from(workers), &mut rng);
        let kind = seed as usize % 2;
        check(&simulate(&scenario, &programs[kind]), &scenario, &ranks.into_iter().collect(), &expected[kind]);
    }
}

#[test]
fn a_failed_task_blocks_only_the_tasks_that_need_it() {
    let Program { graph, times, compute } = Program::matrix_product(2, MILLISECOND);
    let compute =
        move |task, inputs: &[Bytes]| if task == 0 { Effect::Failed("no".into()) } else { compute(task, inputs) };
    let run = simulate(&Scenario::new(3, 1), &Program { graph, times, compute: Box::new(compute) });
    let results = run.phases[0].outcomes[&2].results.as_ref().unwrap();
    assert_eq!((&results.failed, &results.blocked), (&Set::below(1), &(8..12).collect()));
    assert_eq!(results.reasons[&0], "no");
    assert_eq!(results.values.iter().map(|&(task, _)| task).collect::<Vec<_>>(), [13, 15]);
}

/// Runs four phases with one of four workers at half speed. Returns each phase's speed as a share of that of four
/// workers at full speed, and how many of its tasks were stolen.
fn uneven(balance: Balance) -> Vec<(f64, u32)> {
    let program = Program::idle(4_000, MILLISECOND);
    let mut scenario = Scenario { phases: 4, settings: Settings { balance, copies: 2 }, ..Scenario::new(4, 1) };
    scenario.slowness[3] = 2.0;
    let ideal = program.times.iter().sum::<Nanos>() as f64 / 4.0;
    let mut start = 0;
    let phases = simulate(&scenario, &program).phases.into_iter().map(|phase| {
        let stints = phase.trace.unwrap().lanes.into_iter().flat_map(|lane| lane.stints);
        let stolen = stints.filter(|stint| stint.3.is_some()).map(|stint| stint.2).sum();
        (ideal / (phase.end - std::mem::replace(&mut start, phase.end)) as f64, stolen)
    });
    phases.collect()
}

#[test]
fn a_worker_at_half_speed_costs_an_eighth_with_stealing_and_half_without() {
    assert!((uneven(Balance::Steal)[0].0 - 0.875).abs() < 0.01);
    assert!((uneven(Balance::Fixed)[0].0 - 0.5).abs() < 0.01);
}

#[test]
fn a_repeated_phase_begins_with_the_mapping_that_stealing_has_found() {
    let (forgetting, retaining) = (uneven(Balance::Steal), uneven(Balance::Retain));
    assert!(forgetting[3].1 > 400 && retaining[3].1 < 10, "{forgetting:?}, {retaining:?}");
}

#[test]
fn measured_times_balance_a_repeated_phase_without_steals() {
    let phases = uneven(Balance::Persist);
    assert!(phases[0].0 < 0.51 && phases[3].0 > 0.83 && phases[3].1 == 0, "{phases:?}");
}

#[test]
fn workers_without_a_core_steal_nothing_and_each_task_still_runs_once() {
    let program = Program::matrix_product(6, 1_000_000);
    for coreless in [2, 4] {
        let mut scenario = Scenario { coreless: Set::below(coreless), ..Scenario::new(4, 1) };
        scenario.slowness[3] = 3.0;
        let phase = simulate(&scenario, &program).phases.remove(0);
        assert_eq!(phase.starts.len() as u32, program.graph.len());
        let lanes = phase.trace.unwrap().lanes;
        assert!(lanes[..coreless as usize].iter().all(|lane| lane.steals == 0));
        assert_eq!(lanes.iter().any(|lane| lane.steals > 0), coreless < 4);
    }
}
