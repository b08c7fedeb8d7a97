//! The tests' workers. A worker notes each start of a task in `starts`, and prints a hash of all results.

use std::cell::Cell;
use std::io::Write;
use std::time::Duration;
use std::{fs, thread};

use gossip_core::rng::Rng;
use gossip_pool::{Balance, Error, Phase, Pool, Settings};
use rustix::process::{Signal, getpid, kill_process};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Program {
    MonteCarlo,
    /// With tiles of so many numbers.
    MatrixProduct(usize),
    Accumulation,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Mishap {
    /// The worker is killed so many microseconds after it has reached a step. Step 0 is its start, and each of its
    /// tasks is a step.
    Death { step: u32, delay: u64 },
    /// The worker stops in its first task, with its connections open.
    Freeze,
    /// The worker dies in the action that only one worker does.
    DeathInAction,
    /// The worker closes the pool without running the phase.
    EarlyEnd,
    /// The worker spawns its tasks with other arguments.
    OtherArguments,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Order {
    pub program: Program,
    pub copies: u32,
    /// Without stealing each worker is sure to get tasks.
    pub steals: bool,
    pub mishap: Option<(u32, Mishap)>,
}

fn signal(signal: Signal) {
    kill_process(getpid(), signal).unwrap();
}

/// Whether this process has mapped shared memory that it has no file of: another worker's.
fn borrows_memory() -> bool {
    let is_segment = |name: &str| name.contains("memfd:gossip-pool");
    let mapped = fs::read_to_string("/proc/self/maps").unwrap().lines().filter(|line| is_segment(line)).count();
    let files = fs::read_dir("/proc/self/fd").unwrap().flatten().filter_map(|file| fs::read_link(file.path()).ok());
    // The other thread has a borrowed segment open for a moment, and maps each segment after it has opened it.
    mapped > files.filter(|path| is_segment(&path.to_string_lossy())).count()
}

pub fn run(rank: u32, order: &Order) -> Result<(), Error> {
    let mishap = order.mishap.filter(|&(victim, _)| victim == rank).map(|(_, mishap)| mishap);
    let steps = Cell::new(0);
    let step = || match (mishap, steps.replace(steps.get() + 1)) {
        (Some(Mishap::Death { step, delay: 0 }), now) if step == now => signal(Signal::KILL),
        (Some(Mishap::Death { step, delay }), now) if step == now => drop(thread::spawn(move || {
            thread::sleep(Duration::from_micros(delay));
            signal(Signal::KILL);
        })),
        (Some(Mishap::Freeze), 1) => {
            fs::write("frozen", "").unwrap();
            signal(Signal::STOP);
        }
        _ => {}
    };
    step();
    let starts = fs::File::options().create(true).append(true).open("starts").unwrap();
    let pool = Pool::open()?;
    if mishap == Some(Mishap::EarlyEnd) {
        return Ok(());
    }

    let mut phase = Phase::new();
    phase.configure(Settings {
        copies: order.copies,
        balance: if order.steals { Balance::Retain } else { Balance::Fixed },
    });
    let array = phase.array(60);
    let (mut starts, step) = (&starts, &step);
    let function = phase.function("compute", move |task: u64, inputs: Vec<Vec<u64>>, sums| {
        starts.write_all(format!("{task} {rank}\n").as_bytes())?;
        step();
        // Some results have a copy by the time of a death, and some do not.
        thread::sleep(Duration::from_millis(3));
        let mut rng = Rng::new(1, task);
        Ok(match (order.program, &inputs[..]) {
            (Program::MonteCarlo, _) => vec![(0..100).filter(|_| rng.unit().hypot(rng.unit()) < 1.0).count() as u64],
            (Program::Accumulation, _) => {
                let terms: Vec<f64> = (0..20).map(|_| (rng.unit() - 0.5) * 10f64.powi(rng.below(12) as i32)).collect();
                sums.add(array, rng.below(41) as usize, &terms);
                Vec::new()
            }
            // The tiles are diagonal matrices, so that large ones are quick to multiply.
            (Program::MatrixProduct(size), [left, right, sum @ ..]) => {
                if borrows_memory() {
                    fs::write("borrowed", "")?;
                }
                let number = |tile: &Vec<u64>, at: usize| f64::from_bits(tile[at]);
                let element = |at| number(left, at) * number(right, at) + sum.first().map_or(0.0, |it| number(it, at));
                (0..size).map(|at| element(at).to_bits()).collect()
            }
            (Program::MatrixProduct(size), _) => (0..size).map(|_| rng.unit().to_bits()).collect(),
        })
    });
    let mut arguments = u64::from(mishap == Some(Mishap::OtherArguments))..;
    let mut spawn = |inputs: &[_]| phase.spawn(function, &arguments.next().unwrap(), inputs);
    let tasks: Vec<_> = if let Program::MatrixProduct(_) = order.program {
        let factors: Vec<_> = (0..18).map(|_| spawn(&[])).collect();
        let chain = |tile: usize| {
            let inputs =
                |k: usize, sum| [factors[tile / 3 * 3 + k], factors[9 + k * 3 + tile % 3]].into_iter().chain(sum);
            (0..3).fold(None, |sum, k| Some(spawn(&inputs(k, sum).collect::<Vec<_>>())))
        };
        (0..9).filter_map(chain).collect()
    } else {
        (0..45).map(|_| spawn(&[])).collect()
    };
    pool.run(&mut phase)?;

    let values = tasks.iter().map(|&task| phase.value(task)).collect::<Result<Vec<_>, _>>()?;
    println!("{}", blake3::hash(&postcard::to_vec(&(values, phase.sums(array)?)).unwrap()));
    pool.once(|| {
        if mishap == Some(Mishap::DeathInAction) {
            signal(Signal::KILL);
        }
        fs::write(format!("action-{rank}"), "").unwrap();
    })
}
