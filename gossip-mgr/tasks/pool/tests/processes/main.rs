//! Pools of real processes, of which some die, freeze or go wrong. This test's own program is the workers' program.

mod team;
mod worker;

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixListener;
use std::process::ExitCode;
use std::sync::Mutex;
use std::thread;

use gossip_core::rng::Rng;
use libtest_mimic::{Arguments, Trial};
use team::{ORDER, Team};
use worker::{Mishap, Order, Program};

const PROGRAMS: [Program; 3] = [Program::MonteCarlo, Program::MatrixProduct(4), Program::Accumulation];
/// Its tiles have 90 KB.
const LARGE_PRODUCT: Program = Program::MatrixProduct(10_000);

fn order(program: Program, mishap: Option<(u32, Mishap)>) -> Order {
    Order { program, copies: 2, steals: false, mishap }
}

/// The result of one worker alone.
fn expected(program: Program) -> String {
    let mut team = Team::start(1, &order(program, None), |_, _| {});
    team.wait(0..1);
    team.result(0)
}

/// Each worker is on a node of its own.
fn apart(rank: u32, command: &mut std::process::Command) {
    command.env(gossip_pool::NODE, format!("127.0.0.{}", rank + 1));
}

#[derive(Debug, Default)]
struct Costs {
    deaths: u32,
    /// With one copy and with two: the tasks that the victims have started, and the repeated ones.
    started: [usize; 2],
    repeated: [usize; 2],
}

fn two_hundred_deaths_at_random_moments_change_no_bit_and_repeat_only_the_victims_tasks() {
    let (expected, costs) = (PROGRAMS.map(expected), Mutex::new(Costs::default()));
    let trial = |rng: &mut Rng| {
        let (kind, victim, copies) = (rng.below(3) as usize, rng.below(4) as u32, 1 + rng.below(2) as usize);
        let death = Mishap::Death { step: rng.below(12) as u32, delay: rng.below(15_000) };
        let order =
            Order { program: PROGRAMS[kind], copies: copies as u32, steals: true, mishap: Some((victim, death)) };
        let mut team = Team::start(4, &order, |_, _| {});
        team.wait(0..4);
        (0..4)
            .filter(|&rank| rank != victim)
            .for_each(|rank| assert_eq!(team.result(rank), expected[kind], "{order:?}"));
        let mut costs = costs.lock().unwrap();
        costs.deaths += u32::from(team.was_killed(victim));
        for (task, workers) in team.starts() {
            assert!(workers.iter().filter(|&&rank| rank != victim).count() <= 1, "{task} at {workers:?}: {order:?}");
            costs.started[copies - 1] += usize::from(workers.contains(&victim));
            costs.repeated[copies - 1] += workers.len() - 1;
        }
    };
    // A victim whose tasks were stolen may not reach its step. Such a run does not count.
    let trials =
        |mut rng: Rng| (0..500).take_while(|_| costs.lock().unwrap().deaths < 200).for_each(|_| trial(&mut rng));
    thread::scope(|scope| (0..4).for_each(|stream| drop(scope.spawn(move || trials(Rng::new(1, stream))))));
    let costs = costs.into_inner().unwrap();
    println!("{costs:?}");
    assert!(costs.deaths >= 200 && costs.repeated[1] < costs.started[1], "{costs:?}");
}

/// Worker 0 has frozen. The other workers end without it, and then it comes back.
fn end_without_the_frozen_leader(mut team: Team) {
    team.wait(1..2);
    assert_eq!(team.result(1), expected(Program::Accumulation));
    assert!(team.read("errors", 1).contains("worker 0 on 127.0.0.1 is lost"));
    team.thaw(0);
    team.wait(0..1);
    assert!(team.read("errors", 0).contains("worker 0 was taken for dead"), "{}", team.read("errors", 0));
    assert_eq!(team.read("output", 0), "");
}

fn a_frozen_worker_is_given_up_and_has_no_result_when_it_comes_back() {
    let order = order(Program::Accumulation, Some((0, Mishap::Freeze)));
    end_without_the_frozen_leader(Team::start(2, &order, |rank, command| {
        apart(rank, command);
        command.env("GOSSIP_POOL_PATIENCE", ["1000", "5"][rank as usize]);
    }));
}

fn the_node_manager_tells_of_a_failed_node_before_the_pool_would_know() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("manager");
    let listener = UnixListener::bind(&socket).unwrap();
    let team = Team::start(2, &order(Program::Accumulation, Some((0, Mishap::Freeze))), |rank, command| {
        apart(rank, command);
        command.env("GOSSIP_POOL_PATIENCE", "1000");
        if rank == 1 {
            command.env("GOSSIP_MGR_SOCKET", &socket);
        }
    });
    let frozen = team.path("frozen");
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            for (nth, _) in BufReader::new(stream.try_clone().unwrap()).lines().map_while(Result::ok).enumerate() {
                let failed_nodes = (nth > 0 && frozen.exists()).then(|| "127.0.0.1".into()).into_iter().collect();
                let news = gossip::News { failed_nodes, ..Default::default() };
                let _ = writeln!(stream, "{}", serde_json::json!({ "news": news }));
            }
        }
    });
    end_without_the_frozen_leader(team);
}

fn large_values_are_shared_on_a_node_and_sent_between_nodes_and_survive_their_maker() {
    let expected = expected(LARGE_PRODUCT);
    let order = order(LARGE_PRODUCT, Some((1, Mishap::Death { step: 8, delay: 0 })));
    for (is_apart, memory) in [(false, "100"), (true, "100"), (false, "0"), (true, "0")] {
        let mut team = Team::start(3, &order, |rank, command| {
            command.env("GOSSIP_POOL_MEMORY", memory).env("GOSSIP_POOL_FOLDER", ".");
            if is_apart {
                apart(rank, command);
            }
        });
        team.wait(0..3);
        assert_eq!([team.result(0), team.result(2)], [expected.as_str(); 2]);
        assert!(team.was_killed(1) && !team.read("errors", 0).contains("cannot"));
        assert_eq!(team.path("borrowed").exists(), !is_apart && memory != "0");
    }
}

fn another_worker_does_the_action_if_the_first_one_dies_in_it() {
    let mut team = Team::start(3, &order(Program::MonteCarlo, Some((0, Mishap::DeathInAction))), |_, _| {});
    team.wait(0..3);
    assert_eq!([0, 1, 2].map(|rank| team.path(&format!("action-{rank}")).exists()), [false, true, false]);
}

fn the_others_go_on_if_a_program_ends_early() {
    for early in [0, 1] {
        let mut team = Team::start(2, &order(Program::MonteCarlo, Some((early, Mishap::EarlyEnd))), |_, _| {});
        team.wait(0..2);
        assert_eq!(team.result(1 - early), expected(Program::MonteCarlo));
    }
}

fn workers_that_spawn_different_tasks_all_say_so_and_run_none() {
    let mut team = Team::start(3, &order(Program::MonteCarlo, Some((2, Mishap::OtherArguments))), |_, _| {});
    team.wait(0..3);
    assert!((0..3).all(|rank| team.read("errors", rank).contains("workers 0 and 2 disagree")));
    assert!(team.starts().is_empty());
}

fn a_wrong_variable_is_named() {
    let mut team = Team::start(1, &order(Program::MonteCarlo, None), |_, command| {
        command.env("GOSSIP_POOL_PATIENCE", "1m");
    });
    team.wait(0..1);
    assert!(team.read("errors", 0).contains("GOSSIP_POOL_PATIENCE is \"1m\": it must be a number of seconds"));
}

macro_rules! trials {
    ($($test:ident),* $(,)?) => {
        vec![$(Trial::test(stringify!($test), || {
            $test();
            Ok(())
        })),*]
    };
}

fn main() -> ExitCode {
    if let Ok(order) = std::env::var(ORDER) {
        let (rank, order) = serde_json::from_str(&order).unwrap();
        return worker::run(rank, &order).inspect_err(|error| eprintln!("{error}")).map_or(1, |()| 0).into();
    }
    let trials = trials![
        two_hundred_deaths_at_random_moments_change_no_bit_and_repeat_only_the_victims_tasks,
        a_frozen_worker_is_given_up_and_has_no_result_when_it_comes_back,
        the_node_manager_tells_of_a_failed_node_before_the_pool_would_know,
        large_values_are_shared_on_a_node_and_sent_between_nodes_and_survive_their_maker,
        another_worker_does_the_action_if_the_first_one_dies_in_it,
        the_others_go_on_if_a_program_ends_early,
        workers_that_spawn_different_tasks_all_say_so_and_run_none,
        a_wrong_variable_is_named,
    ];
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}
