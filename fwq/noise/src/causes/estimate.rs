//! Infers the causes of detours from counters, and from the tick's period in the samples.

use std::collections::BTreeMap;

use fwq::host::Hardware;
use fwq::loss::Delay;

use super::{Account, Cause, MAX_OVERHEAD_NS, stop};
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
    /// The tasks of the CPU's SMT siblings.
    pub beside: Vec<Task>,
    /// The time for which the siblings ran any task, including those that have ended. 0 if Linux does not count it.
    pub beside_ns: u64,
    /// Time in which the rank waited for its CPU.
    pub waited_ns: u64,
    pub preemptions: u64,
    pub tick_ns: u64,
    pub hardware: Hardware,
}

fn total(detours: &[Detour]) -> u64 {
    detours.iter().map(|detour| detour.lost).sum()
}

/// Another task takes longer than an interrupt, so the preemptions are taken to be the longest of the sorted detours.
/// A far longer detour has another cause, if the rank's waiting time is explained without it.
fn preemptions(detours: &[Detour], counts: &Counts) -> std::ops::Range<usize> {
    let count = detours.len().min(counts.preemptions as usize);
    let is_foreign = |window: &&[Detour]| {
        window[0].lost > 2 * window[count.div_ceil(2)].lost && total(&window[1..]) >= counts.waited_ns
    };
    let first = detours.windows(count + 1).take_while(is_foreign).count();
    first..first + count
}

/// The causes of the detours.
pub fn explain(run: &Run, counts: &Counts) -> Account {
    let mut account = Account::default();
    let mut detours = run.detours.clone();
    detours.sort_unstable_by_key(|detour| std::cmp::Reverse(detour.lost));

    let range = preemptions(&detours, counts);
    let preempted = total(&detours[range.clone()]);
    let waited = preempted.min(counts.waited_ns);
    // A preemption begins with an interrupt, often the tick. That part of the detour is still to be explained.
    let entry = ((preempted - waited) / range.len().max(1) as u64).min(MAX_OVERHEAD_NS);
    let slices = detours[range].iter_mut().map(|detour| {
        let slice = detour.lost.saturating_sub(entry);
        detour.lost -= slice;
        stop(detour.begin, slice)
    });
    let mut rest = add_tasks(&mut account, slices.collect(), &counts.tasks, waited);
    detours.sort_unstable_by_key(|detour| std::cmp::Reverse(detour.lost));

    let mut interrupts = counts.interrupts.clone();
    let timers = interrupts.entry(Cause::Timer).or_default();
    let ticks = run.wall_ns().checked_div(counts.tick_ns).unwrap_or(0);
    let running = 1.0 - preempted as f64 / run.wall_ns().max(1) as f64;
    if ticks > 0
        && *timers > ticks / 2
        && let Some(lost) = take_periodic(&mut detours, counts.tick_ns, ticks as f64 * running)
    {
        account.count(&Cause::Tick, ticks.min(*timers));
        account.charge(&Cause::Tick, lost);
        *timers = timers.saturating_sub(ticks);
    }

    let all: u64 = interrupts.values().sum();
    let counted = (all as f64 * running) as usize;
    rest.extend(take_host_ticks(&mut detours, counted, run.wall_ns() as f64 * running));

    // The other interrupts share the longest remaining detours by their numbers. An interrupt that met another task
    // has no detour of its own. A detour far above the median had some other cause.
    let visible = detours.len().min(counted);
    let limit = detours.get(visible / 2).map_or(0, |median| 3 * median.lost);
    let mut shared = Vec::new();
    for (index, detour) in detours.iter().enumerate() {
        let part = if index < visible { limit.min(detour.lost) } else { 0 };
        shared.extend((part > 0).then(|| stop(detour.begin, part)));
        rest.push(stop(detour.begin, detour.lost - part));
    }
    let time: u64 = shared.iter().map(|delay| delay.lost).sum();
    interrupts.iter().for_each(|(cause, count)| account.count(cause, *count));
    let times = interrupts.into_iter().map(|(cause, count)| (cause, (time * count).div_ceil(all.max(1))));
    rest.extend(account.divide(shared, times));
    account.add_rest(rest, &counts.hardware);
    account
}

/// The tasks with their times, those with the longest time slices first.
pub(super) fn by_slice(mut times: Vec<(&Task, u64)>) -> impl Iterator<Item = (Cause, u64)> {
    times.sort_by_key(|(task, _)| std::cmp::Reverse(task.ran_ns / task.slices.max(1)));
    times.into_iter().map(|(task, time)| (Cause::Task(task.name.clone()), time))
}

/// Divides the time that the rank waited, and returns the slices that are left. Bound tasks come first, because the
/// others may have run elsewhere.
fn add_tasks(account: &mut Account, slices: Vec<Delay>, tasks: &[Task], waited: u64) -> Vec<Delay> {
    let (mut times, mut unknown) = (Vec::new(), waited);
    for bound in [true, false] {
        let group = || tasks.iter().filter(|task| task.is_bound == bound);
        let ran: u64 = group().map(|task| task.ran_ns).sum();
        let here = ran.min(unknown) as f64 / ran.max(1) as f64;
        times.extend(group().map(|task| (task, (task.ran_ns as f64 * here) as u64)));
        unknown = unknown.saturating_sub(ran);
    }
    // The counters are not exact. A small remainder would blame a few of a known task's slices on another cause.
    let unknown = if unknown < waited / 4 { 0 } else { unknown };
    let explained = times.iter().map(|(_, time)| time).sum::<u64>() + unknown;
    let all: u64 = slices.iter().map(|slice| slice.lost).sum();
    let scale = if 2 * explained > all { all as f64 / explained as f64 } else { 1.0 };
    let times = by_slice(times).chain([(Cause::UnknownTasks, unknown)]);
    account.divide(slices, times.map(|(cause, time)| (cause, (time as f64 * scale).ceil() as u64)))
}

/// Removes the detours of a hypervisor's tick, and returns them. No counter shows that tick, so it is sought
/// only if the detours outnumber the `counted` interrupts.
fn take_host_ticks(detours: &mut Vec<Detour>, counted: usize, running_ns: f64) -> Vec<Delay> {
    let surplus = detours.len().saturating_sub(counted) as f64;
    let ticks = |period: u64| running_ns / period as f64;
    let periods = HOST_TICK_RATES.into_iter().map(|rate| 1_000_000_000 / rate);
    let mut possible = periods.filter(|period| surplus > ticks(*period) / 2.0);
    possible.find_map(|period| take_periodic(detours, period, ticks(period))).unwrap_or_default()
}

/// Removes one detour for each period at the commonest phase, and returns them. `None` if that phase has fewer
/// than a third of the `expected` detours.
fn take_periodic(detours: &mut Vec<Detour>, period: u64, expected: f64) -> Option<Vec<Delay>> {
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
    Some(detours.extract_if(.., is_periodic).map(|detour| detour.delay()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causes::Profile;

    fn explain(run: &Run, counts: &Counts) -> Profile {
        super::explain(run, counts).profile(run.wall_ns())
    }

    fn task(name: &str, ran_ns: u64, is_bound: bool) -> Task {
        Task { name: name.into(), ran_ns, slices: 100, is_bound }
    }

    /// One second with trains of detours, each given by offset, period and length in microseconds.
    fn run(trains: &[(u64, usize, u64)]) -> Run {
        let detours = trains.iter().flat_map(|&(offset, period, lost)| {
            let detour = move |at| Detour { begin: at * 1000, end: (at + lost + 5) * 1000, lost: lost * 1000 };
            (offset..1_000_000).step_by(period).map(detour)
        });
        Run { end: 1_000_000_000, detours: detours.collect(), ..Run::default() }
    }

    #[test]
    fn a_task_the_tick_and_a_device_are_told_apart() {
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
    fn a_long_stop_by_the_firmware_is_not_blamed_on_a_task() {
        let tasks = vec![task("plant", 19_000_000, true)];
        let counts = Counts { tasks, waited_ns: 19_500_000, preemptions: 100, ..Counts::default() };
        let profile = explain(&run(&[(500, 10_000, 200), (3000, 1_000_000, 5000)]), &counts);
        assert_eq!(profile.of(&Cause::Task("plant".into())), Some((100, 19_500_000)));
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
        assert_eq!((profile.costs.len(), profile.of(&Cause::Unexplained)), (1, Some((250, 2_000_000))));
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
        assert_eq!((profile.of(&Cause::Smi), profile.of(&Cause::Steal)), (Some((2, 600_000)), Some((250, 2_000_000))));
    }
}
