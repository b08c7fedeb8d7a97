//! Infers the causes of detours from counters, and from the tick's period in the samples.

use std::collections::BTreeMap;

use fwq::host::Hardware;

use super::{Cause, MAX_OVERHEAD_NS, Profile};
use crate::detours::{Detour, Run};

/// The tick's period is cut into so many phases. Ticks fall into two adjacent ones.
const PHASES: u64 = 100;

/// The tick rates that a hypervisor's Linux can have, in hertz.
const HOST_TICK_RATES: [u64; 4] = [1000, 300, 250, 100];

/// A task that has run, and was on the rank's CPU last.
#[derive(Clone)]
pub struct Task {
    pub name: String,
    pub ran_ns: u64,
    pub slices: u64,
    /// Whether the task can run on this CPU only.
    pub is_bound: bool,
}

/// The events on one CPU during a run.
#[derive(Default)]
pub struct Counts {
    pub interrupts: BTreeMap<Cause, u64>,
    pub tasks: Vec<Task>,
    /// Time in which the rank waited for its CPU.
    pub waited_ns: u64,
    pub preemptions: u64,
    pub tick_ns: u64,
    pub hardware: Hardware,
}

pub fn explain(run: &Run, counts: &Counts) -> Profile {
    let mut profile = Profile { wall_ns: run.wall_ns(), costs: Vec::new() };
    let mut detours = run.detours.clone();
    detours.sort_unstable_by_key(|detour| std::cmp::Reverse(detour.lost));

    // Another task takes longer than an interrupt, so the preemptions are taken to be the longest detours.
    let preemptions = detours.len().min(counts.preemptions as usize);
    let preempted: u64 = detours[..preemptions].iter().map(|detour| detour.lost).sum();
    let waited = preempted.min(counts.waited_ns);
    add_tasks(&mut profile, &counts.tasks, waited);
    // A preemption begins with an interrupt, often the tick. That part of the detour is still to be explained.
    let entry = ((preempted - waited) / preemptions.max(1) as u64).min(MAX_OVERHEAD_NS);
    detours[..preemptions].iter_mut().for_each(|detour| detour.lost = entry);
    detours.sort_unstable_by_key(|detour| std::cmp::Reverse(detour.lost));

    let mut interrupts = counts.interrupts.clone();
    let timers = interrupts.entry(Cause::Timer).or_default();
    let ticks = run.wall_ns().checked_div(counts.tick_ns).unwrap_or(0);
    let running = 1.0 - preempted as f64 / run.wall_ns().max(1) as f64;
    if ticks > 0
        && *timers > ticks / 2
        && let Some(lost) = take_periodic(&mut detours, counts.tick_ns, ticks as f64 * running)
    {
        profile.add(&Cause::Tick, ticks.min(*timers), lost.iter().sum());
        *timers = timers.saturating_sub(ticks);
    }

    let all: u64 = interrupts.values().sum();
    let counted = (all as f64 * running) as usize;
    let host_ticks = take_host_ticks(&mut detours, counted, run.wall_ns() as f64 * running);

    // The other interrupts share the longest remaining detours by their numbers. An interrupt that met another task
    // has no detour of its own. A detour far above the median had some other cause.
    let visible = detours.len().min(counted);
    let limit = detours.get(visible / 2).map_or(0, |median| 3 * median.lost);
    let mut rest: Vec<u64> = detours.iter().map(|detour| detour.lost).collect();
    let mut shared = 0;
    for delay in &mut rest[..visible] {
        shared += limit.min(*delay);
        *delay = delay.saturating_sub(limit);
    }
    for (cause, count) in &interrupts {
        profile.add(cause, *count, shared * count / all.max(1));
    }
    rest.extend(host_ticks);
    rest.push(preempted - waited - entry * preemptions as u64);
    profile.add_rest(rest, &counts.hardware);
    profile
}

/// Divides the time that the rank waited. Bound tasks come first, because the others may have run elsewhere.
fn add_tasks(profile: &mut Profile, tasks: &[Task], mut waited: u64) {
    for bound in [true, false] {
        let group = || tasks.iter().filter(|task| task.is_bound == bound);
        let ran: u64 = group().map(|task| task.ran_ns).sum();
        let here = ran.min(waited) as f64 / ran.max(1) as f64;
        for task in group() {
            let slices = if bound { task.slices } else { (task.slices as f64 * here).ceil() as u64 };
            profile.add(&Cause::Task(task.name.clone()), slices, (task.ran_ns as f64 * here) as u64);
        }
        waited = waited.saturating_sub(ran);
    }
    profile.add(&Cause::UnknownTasks, 0, waited);
}

/// Removes the detours of a hypervisor's tick, and returns their times. No counter shows that tick, so it is sought
/// only if the detours outnumber the `counted` interrupts.
fn take_host_ticks(detours: &mut Vec<Detour>, counted: usize, running_ns: f64) -> Vec<u64> {
    let surplus = detours.len().saturating_sub(counted) as f64;
    let ticks = |period: u64| running_ns / period as f64;
    let periods = HOST_TICK_RATES.into_iter().map(|rate| 1_000_000_000 / rate);
    let mut possible = periods.filter(|period| surplus > ticks(*period) / 2.0);
    possible.find_map(|period| take_periodic(detours, period, ticks(period))).unwrap_or_default()
}

/// Removes one detour for each period at the commonest phase, and returns their times. `None` if that phase has fewer
/// than a third of the `expected` detours.
fn take_periodic(detours: &mut Vec<Detour>, period: u64, expected: f64) -> Option<Vec<u64>> {
    let phase = |detour: &Detour| detour.begin % period * PHASES / period;
    let mut hits = [0u32; PHASES as usize];
    detours.iter().for_each(|detour| hits[phase(detour) as usize] += 1);
    let pairs = (0..PHASES).map(|first| (hits[first as usize] + hits[((first + 1) % PHASES) as usize], first));
    let (_, first) = pairs.max().filter(|(count, _)| f64::from(*count) >= expected / 3.0)?;
    let mut taken = std::collections::BTreeSet::new();
    let is_periodic = |detour: &mut Detour| {
        let number = (detour.begin + period - first * period / PHASES) / period;
        (phase(detour) + PHASES - first) % PHASES < 2 && taken.insert(number)
    };
    Some(detours.extract_if(.., is_periodic).map(|detour| detour.lost).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One second with trains of detours, each given by offset, period and length in microseconds.
    fn run(trains: &[(u64, usize, u64)]) -> Run {
        let detours = trains.iter().flat_map(|&(offset, period, lost)| {
            let detour = move |at| Detour { begin: at * 1000, end: (at + lost + 5) * 1000, lost: lost * 1000 };
            (offset..1_000_000).step_by(period).map(detour)
        });
        Run { begin: 0, end: 1_000_000_000, detours: detours.collect(), speed_spread: 1.0 }
    }

    #[test]
    fn a_task_the_tick_and_a_device_are_told_apart() {
        let task = |name: &str, ran_ns, is_bound| Task { name: name.into(), ran_ns, slices: 100, is_bound };
        let disk = Cause::Device("nvme0q1".into());
        let counts = Counts {
            interrupts: [(Cause::Timer, 350), (disk.clone(), 3003)].into(),
            tasks: vec![task("passing", 900_000_000, false), task("plant", 20_000_000, true)],
            waited_ns: 20_000_000,
            preemptions: 100,
            tick_ns: 4_000_000,
            ..Counts::default()
        };
        let profile = explain(&run(&[(500, 10_000, 200), (3999, 4000, 9), (107, 333, 4)]), &counts);
        assert_eq!(profile.of(&Cause::Task("plant".into())), Some((100, 20_000_000)));
        assert_eq!(profile.of(&Cause::Task("passing".into())), None);
        assert_eq!(profile.of(&Cause::Tick), Some((250, 2_250_000)));
        assert!((11_000_000..12_100_000).contains(&profile.of(&disk).unwrap().1), "{profile:?}");
    }

    #[test]
    fn a_tick_that_always_wakes_a_task_is_still_found() {
        let interrupts = [(Cause::Timer, 250)].into();
        let counts =
            Counts { interrupts, waited_ns: 1_500_000, preemptions: 250, tick_ns: 4_000_000, ..Counts::default() };
        assert_eq!(explain(&run(&[(0, 4000, 10)]), &counts).of(&Cause::Tick), Some((250, 1_000_000)));
    }

    #[test]
    fn the_tick_of_a_hypervisor_is_not_blamed_on_a_tickless_linux() {
        let counts = Counts { tick_ns: 4_000_000, ..Counts::default() };
        let profile = explain(&run(&[(0, 4000, 8)]), &counts);
        assert_eq!((profile.costs.len(), profile.of(&Cause::Unexplained)), (1, Some((0, 2_000_000))));
    }

    #[test]
    fn the_tick_of_a_hypervisor_is_not_blamed_on_shorter_interrupts() {
        let counts = Counts { interrupts: [(Cause::Shootdown, 923)].into(), ..Counts::default() };
        for period in [1000, 4000, 10_000] {
            let profile = explain(&run(&[(600, period, 25), (900, 1083, 8)]), &counts);
            assert_eq!(profile.of(&Cause::Shootdown), Some((923, 923 * 8000)), "{period}");
        }
    }

    #[test]
    fn a_counted_interrupt_with_the_period_of_a_tick_keeps_its_time() {
        let counts = Counts { interrupts: [(Cause::Nmi, 1000)].into(), ..Counts::default() };
        assert_eq!(explain(&run(&[(600, 1000, 8)]), &counts).of(&Cause::Nmi), Some((1000, 8_000_000)));
    }

    #[test]
    fn firmware_and_hypervisor_get_no_more_than_the_samples_have_lost() {
        let hardware = Hardware { smis: Some(2), steal_ms: Some(10), ..Hardware::default() };
        let profile = explain(&run(&[(0, 500_000, 300), (900, 4000, 8)]), &Counts { hardware, ..Counts::default() });
        assert_eq!((profile.of(&Cause::Smi), profile.of(&Cause::Steal)), (Some((2, 600_000)), Some((0, 2_000_000))));
    }
}
