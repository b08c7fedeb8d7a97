//! Tests prediction and advice against a simulated job, under random mixtures of noise.
//!
//! The simulation shares no code with the model. It runs every rank of the job, and knows each source's true period.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use clap::Parser;
use fastrand::Rng;
use fwq::loss::{Delay, Job};

use super::Advice;
use super::remedies::Choice;
use crate::agent::reduce::{Observed, Reducer};
use crate::causes::{Account, Cause};
use crate::detours::Run;
use crate::measured::{Layout, Node, Shape};
use crate::options::{Against, Options};
use crate::outlook::SetUp;
use crate::protocol::{Part, Turn};
use crate::report::Report;

const MS: f64 = 1e6;
const STEP: f64 = 2.0 * MS;
const CORES: usize = 4;
const ROUNDS: usize = 4;
const ROUND: f64 = 3000.0 * MS;
const SIMULATED: f64 = 20_000.0 * MS;

/// The effort that removes a source.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
enum Cure {
    Confinement,
    Tuning,
    Tacet,
    None,
}

#[derive(Clone, Debug)]
struct Source {
    cause: Cause,
    cure: Cure,
    /// The mean time between two bursts, and the share by which that time varies.
    period: f64,
    jitter: f64,
    /// The events of a burst. A pause of the same length follows each.
    burst: usize,
    length: f64,
    /// The rank's speed during an event.
    speed: f64,
    hits_whole_node: bool,
}

fn between(random: &mut Rng, low: f64, high: f64) -> f64 {
    low * (high / low).powf(random.f64())
}

impl Source {
    fn random(random: &mut Rng, cause: Cause, cure: Cure) -> Self {
        let kind = random.usize(..5);
        let (periods, lengths) = match kind {
            0 => ((40.0, 200.0), (0.005, 0.3)),
            1 => ((1000.0, 12_000.0), (1.0, 20.0)),
            2 => ((500.0, 4000.0), (0.1, 1.0)),
            3 => ((100.0, 2000.0), (0.1, 3.0)),
            _ => ((200.0, 3000.0), (1.0, 10.0)),
        };
        Source {
            cause,
            cure,
            period: between(random, periods.0, periods.1) * MS,
            jitter: if kind == 0 { 0.0 } else { 0.9 },
            burst: if kind == 2 { random.usize(3..12) } else { 1 },
            length: between(random, lengths.0, lengths.1) * MS,
            speed: if kind == 4 { 0.5 + 0.4 * random.f64() } else { 0.0 },
            hits_whole_node: kind == 3,
        }
    }

    fn begins(&self, random: &mut Rng, end: f64) -> Vec<f64> {
        let (mut begins, mut now) = (Vec::new(), self.period * random.f64());
        while now < end {
            begins.extend((0..self.burst).map(|index| now + 2.0 * self.length * index as f64));
            now += self.period * (1.0 + self.jitter * (2.0 * random.f64() - 1.0));
        }
        begins
    }
}

/// For each rank, the begin of each event and the index of its source, ascending.
fn events(sources: &[Source], ranks: usize, end: f64, random: &mut Rng) -> Vec<Vec<(f64, usize)>> {
    let mut all = vec![Vec::new(); ranks];
    for (index, source) in sources.iter().enumerate() {
        for together in all.chunks_mut(if source.hits_whole_node { CORES } else { 1 }) {
            let begins = source.begins(random, end);
            together.iter_mut().for_each(|rank| rank.extend(begins.iter().map(|begin| (*begin, index))));
        }
    }
    all.iter_mut().for_each(|rank| rank.sort_by(|a, b| a.0.total_cmp(&b.0)));
    all
}

/// Runs the job with the sources that `stays` keeps, and returns its loss. Only ranks with an event are looked at.
fn simulate(sources: &[Source], ranks: &[Vec<(f64, usize)>], stays: impl Fn(&Source) -> bool) -> f64 {
    let mut queues = Vec::from_iter(ranks.iter().map(|rank| rank.iter().filter(|it| stays(&sources[it.1]))));
    // The begin, end and speed of each rank's present or next event. An event waits for the one before.
    let mut advance = |rank: usize, free: f64| {
        queues[rank].next().map_or((f64::MAX, f64::MAX, 1.0), |(begin, source)| {
            (begin.max(free), begin.max(free) + sources[*source].length, sources[*source].speed)
        })
    };
    let mut present = Vec::from_iter((0..ranks.len()).map(|rank| advance(rank, 0.0)));
    let mut due = BinaryHeap::from_iter((0..ranks.len()).map(|rank| Reverse((present[rank].0 as u64, rank))));
    let (mut barrier, mut steps, mut hit) = (0.0, 0.0, Vec::new());
    while barrier < SIMULATED {
        while due.peek().is_some_and(|next| (next.0.0 as f64) < barrier + STEP) {
            hit.extend(due.pop().map(|next| next.0.1));
        }
        let mut slowest = barrier + STEP;
        for rank in hit.drain(..) {
            let (mut now, mut work) = (barrier, STEP);
            loop {
                let (begin, end, speed) = present[rank];
                let (until, speed) = if now < begin { (begin, 1.0) } else { (end, speed) };
                if now >= end {
                    present[rank] = advance(rank, end);
                } else if (until - now) * speed >= work {
                    break slowest = slowest.max(now + work / speed);
                } else {
                    (now, work) = (until, work - (until - now) * speed);
                }
            }
            due.push(Reverse((present[rank].0 as u64, rank)));
        }
        (barrier, steps) = (slowest, steps + 1.0);
    }
    barrier / (steps * STEP) - 1.0
}

/// Watches one node that has a free core, as an agent with tracepoints would.
fn measure(sources: &[Source], job: Job, random: &mut Rng) -> Report {
    let shape = Shape { cores: CORES + 1, used: CORES, has_smt: false, layout: Layout::Off, sibling_price: None };
    let mut report = Report::new(&Options::parse_from(["tacet-noise"]));
    (report.against, report.job, report.nodes) =
        (Against::None, job, vec![Node { shape: Some(shape), ..Node::default() }]);
    let node = events(sources, CORES, ROUNDS as f64 * ROUND, random);
    for round in 0..ROUNDS {
        let (begin, end) = (round as f64 * ROUND, (round + 1) as f64 * ROUND);
        let ranks = node.iter().zip(1..).map(|(events, cpu)| {
            let mut account = Account::default();
            for (at, source) in events.iter().filter(|event| (begin..end).contains(&event.0)) {
                let Source { cause, length, speed, .. } = &sources[*source];
                let lost = (length * (1.0 - speed)) as u64;
                account.charge(cause, [Delay { begin: *at as u64, span: *length as u64, lost }]);
            }
            let run = Run { begin: begin as u64, end: end as u64, ..Run::default() };
            Observed { cpu, run, estimated: account, step_ns: Some((MS, MS)), ..Observed::default() }
        });
        let chosen = Reducer { node: 0, began_ns: 0, fastest_ns: 0, job, price: 1.0 }.phase(ranks.collect());
        report.add(Turn::Linux, &[Part { node: 0, chosen, full: None }]).unwrap();
    }
    report
}

/// The first remedy by the true losses: the least effort that comes within 1 % of the best time. A cause that no set-up
/// removes comes first if its removal gains more.
fn right_choice(as_it_is: f64, set_ups: [f64; 3], main: &Source, without_main: f64) -> Option<Choice> {
    let is_near = |loss: f64, best: f64| (1.0 + best) / (1.0 + loss) > 0.99;
    let changes = [SetUp::Confined, SetUp::Tuned, SetUp::WholeCores].into_iter().zip(set_ups);
    let mut options = [(SetUp::AsItIs, as_it_is)].into_iter().chain(changes);
    let (set_up, loss) = options.find(|(_, loss)| is_near(*loss, set_ups[2]))?;
    let is_removal = set_up == SetUp::AsItIs || (main.cure == Cure::None && !is_near(loss, without_main));
    (as_it_is >= 0.01).then(|| if is_removal { Choice::Remove(main.cause.clone()) } else { Choice::SetUp(set_up) })
}

#[test]
fn predictions_and_first_remedies_agree_with_a_simulated_job() {
    const MIXTURES: u64 = 100;
    let (mut sure, mut near, mut right, mut choices) = (0, 0, 0, Vec::new());
    let first = std::env::var("NOISE_SEED").map_or(0, |seed| seed.parse().unwrap());
    for seed in first..first + MIXTURES {
        let random = &mut Rng::with_seed(seed);
        let mut causes = [
            (Cause::Task("daemon".into()), Cure::Confinement),
            (Cause::Device("disk".into()), Cure::Confinement),
            (Cause::Tick, Cure::Tuning),
            (Cause::FunctionCall, Cure::Tacet),
            (Cause::Smi, Cure::None),
            (Cause::Steal, Cure::None),
        ];
        random.shuffle(&mut causes);
        let chosen = causes.into_iter().take(random.usize(1..=3));
        let sources = Vec::from_iter(chosen.map(|(cause, cure)| Source::random(random, cause, cure)));
        let ranks = [16, 64, 256][random.usize(..3)];

        let advice = Advice::of(&measure(&sources, Job { ranks: ranks as u64, step_ns: STEP as u64 }, random));
        let job = events(&sources, ranks, SIMULATED, random);
        let truth = simulate(&sources, &job, |_| true);
        let predicted = advice.forecast.unwrap().as_it_is();
        let is_near = (predicted.loss - truth).abs() <= 0.25 * truth;
        assert!(is_near || predicted.unsure, "seed {seed}: {predicted:?}, but {truth} on {ranks} ranks: {sources:?}");
        (sure, near) = (sure + u64::from(!predicted.unsure), near + u64::from(is_near));

        let after = |effort| simulate(&sources, &job, |source| source.cure > effort);
        let set_ups = [Cure::Confinement, Cure::Tuning, Cure::Tacet].map(after);
        let without = sources.iter().map(|gone| (gone, simulate(&sources, &job, |source| source.cause != gone.cause)));
        let (main, without_main) = without.min_by(|a, b| a.1.total_cmp(&b.1)).unwrap();
        let expected = right_choice(truth, set_ups, main, without_main);
        match advice.verdict.choice == expected {
            true => right += 1,
            false => println!("seed {seed}: {:?} for {expected:?}: {truth} {set_ups:?}", advice.verdict.choice),
        }
        choices.push(expected);
    }
    println!("of {MIXTURES} predictions {sure} are sure and {near} within 25 %; {right} first remedies are right");
    // A model that marks everything as unsure must not pass.
    assert!(right >= 95 && near >= 80 && sure >= 25);
    let set_ups = [SetUp::Confined, SetUp::Tuned, SetUp::WholeCores].map(|set_up| Some(Choice::SetUp(set_up)));
    for choice in set_ups.into_iter().chain([None, Some(Choice::Remove(Cause::Smi))]) {
        assert!(choices.contains(&choice), "no mixture needs {choice:?}");
    }
}
