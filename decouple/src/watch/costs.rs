//! The last lines of a job that has lost time to forwarded calls and faults, or in run queues. No I/O.

use super::account::WORTH_TELLING_NS;
use crate::driver::Mode;
use crate::driver::abi::Costs;
use crate::options::Options;
use decouple_account::cause::{Cause, MANY_TRAPS, Setting, Way, syscall_name};

/// A job that has lost more than one part in so many is told so.
pub const TIME_PER_LOSS: u64 = 100;
/// The same for waits in run queues. A job does not wait for all of its threads, so these get more room.
const TIME_PER_WAIT: u64 = 20;
/// Fewer changes of the heap's size, or fewer faults, are a program's start.
const HEAP_CALLS: u64 = 64;
const HEAP_FAULTS: u64 = 3_000;
/// The time of a forwarded fault that clears a page, roughly.
const FAULT_NS: u64 = 3_000;
/// A process exchanges messages if one of so many traps is a poll.
const TRAPS_PER_POLL: u64 = 5;
/// The number of causes that the line names.
const NAMED: usize = 3;

pub struct Job {
    /// The processor time of all threads, or the job's age if that is more.
    pub time_ns: u64,
    pub setting: Setting,
}

pub fn setting(options: &Options, mode: Mode, has_library: bool) -> Setting {
    let way = match mode {
        Mode::Boot if options.remote_calls => Way::RemoteCalls,
        Mode::Boot => Way::BootMode,
        Mode::Siblings => Way::Siblings,
        Mode::WholeCores | Mode::Off => Way::WholeCores,
    };
    Setting { way: (!options.is_steady()).then_some(way), may_keep_heap: has_library && !options.keeps_heap() }
}

/// The line of a heap that shrinks and grows again and again. The line states no loss, because most of that time is
/// Linux's own work on the faults, which the driver does not tell.
fn of_heap(costs: &Costs, job: &Job) -> Option<String> {
    let calls = costs.calls[libc::SYS_brk as usize] + costs.calls[libc::SYS_munmap as usize];
    let is_costly = costs.delay_ns.max(costs.faults * FAULT_NS) > job.time_ns / TIME_PER_LOSS;
    (job.setting.may_keep_heap && calls >= HEAP_CALLS && costs.faults >= HEAP_FAULTS && is_costly).then(|| {
        format!(
            "warning: its heap has often been on the way to Linux and back ({calls} brk and munmap, {} page faults): \
             use --keep-heap",
            costs.faults
        )
    })
}

/// The share of its time that the job has lost. A process that often polls exchanges messages, as MPI does over TCP. It
/// then also waits for its partner's forwarded calls, which take as long as its own.
fn lost_share(costs: &Costs, job: &Job, traps: u64) -> f64 {
    let own = costs.delay_ns as f64 / job.time_ns.max(costs.delay_ns) as f64;
    let polls = costs.calls[libc::SYS_poll as usize] + costs.calls[libc::SYS_epoll_wait as usize];
    if polls * TRAPS_PER_POLL >= traps { own + own * (1.0 - own) } else { own }
}

pub fn line(costs: &Costs, job: &Job) -> Option<String> {
    let calls = (0..).zip(costs.calls).filter(|&(_, count)| count > 0);
    let mut causes = Vec::from_iter(calls.map(|(number, count)| (count, syscall_name(number))));
    causes.push((costs.faults, Cause::PageFault.name()));
    causes.sort_by_key(|&(count, _)| std::cmp::Reverse(count));
    let traps: u64 = causes.iter().map(|(count, _)| count).sum();
    if traps < MANY_TRAPS || costs.delay_ns <= job.time_ns / TIME_PER_LOSS {
        return of_heap(costs, job);
    }
    let named = causes.iter().take(NAMED).filter(|(count, _)| count * 20 >= traps || *count == causes[0].0);
    let remedy = job.setting.remedy(costs.faults == causes[0].0 || of_heap(costs, job).is_some(), traps);
    Some(format!(
        "warning: it lost {:.1} % of its time on the way to Linux and back ({}): {remedy}",
        100.0 * lost_share(costs, job, traps),
        Vec::from_iter(named.map(|(count, name)| format!("{count} {name}"))).join(", ")
    ))
}

/// The line of a job whose threads without a core have queued for Linux's CPUs.
pub fn of_waits(costs: &Costs, age_ns: u64) -> Option<String> {
    let waited_ns = u64::from(costs.waited_ms) * 1_000_000;
    (waited_ns >= WORTH_TELLING_NS.max(age_ns / TIME_PER_WAIT)).then(|| {
        format!(
            "warning: its threads and processes on Linux have waited {:.1} s for a CPU: start fewer at once, or give \
             the job more cores without a rank, or a larger cpu.max",
            waited_ns as f64 / 1e9
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(time_ns: u64) -> Job {
        Job { time_ns, setting: Setting { way: Some(Way::Siblings), may_keep_heap: true } }
    }

    #[test]
    fn boot_mode_names_no_remedy_of_the_module() {
        let mut costs = Costs { delay_ns: 500, ..Costs::default() };
        costs.calls[0] = 20_000;
        let job = |way| Job { time_ns: 1000, setting: Setting { way: Some(way), may_keep_heap: true } };
        let [remote, local] = [Way::RemoteCalls, Way::BootMode].map(|way| line(&costs, &job(way)).unwrap());
        assert!(remote.ends_with("leave out --remote-calls") && local.ends_with("only fewer calls help"));
    }

    #[test]
    fn waits_are_told_from_half_a_second_and_a_twentieth_of_the_jobs_age_on() {
        let line = |waited_ms, age_s: u64| of_waits(&Costs { waited_ms, ..Costs::default() }, age_s * 1_000_000_000);
        assert!(line(500, 10).unwrap().contains("waited 0.5 s for a CPU"));
        assert_eq!([line(499, 1), line(999, 20)], [None, None]);
    }

    /// The line of a job of ten seconds on siblings.
    fn line_of(delay_ms: u64, faults: u64, writes: u64) -> String {
        let mut costs = Costs { delay_ns: delay_ms * 1_000_000, faults, ..Costs::default() };
        (costs.calls[0], costs.calls[1]) = (3, writes);
        line(&costs, &job(10_000_000_000)).unwrap_or_default()
    }

    #[test]
    fn a_loss_of_over_one_percent_is_told_with_its_frequent_calls() {
        let line = line_of(250, 9_000, 70_000);
        assert!(
            line.contains("2.5 %") && line.contains("(70000 write, 9000 page faults): use --when steady"),
            "{line}"
        );
        assert_eq!(line_of(100, 9_000, 70_000), "");
    }

    /// The figures are of OpenFOAM over TCP: on siblings with free wakes, with wakes of 1 µs, and on whole cores.
    #[test]
    fn a_rank_that_exchanges_messages_is_told_its_loss_within_a_factor_of_two() {
        for (own_per_mille, measured) in [(20, 0.064), (115, 0.243), (433, 0.611)] {
            let mut costs = Costs { delay_ns: own_per_mille, ..Costs::default() };
            costs.calls[libc::SYS_poll as usize] = 27_000;
            let share = lost_share(&costs, &job(1000), 58_000);
            assert!(share > measured / 2.0 && share < measured * 2.0, "{share} for {measured}");
        }
    }

    #[test]
    fn page_faults_have_their_own_remedy() {
        assert!(line_of(250, 70_000, 5).contains("(70000 page faults): use --keep-heap"));
    }

    #[test]
    fn a_heap_that_shrinks_in_each_step_is_told_only_if_the_remedy_applies() {
        let line = |brk, seconds: u64, may_keep_heap| {
            let mut costs = Costs { faults: 3_900, ..Costs::default() };
            costs.calls[libc::SYS_brk as usize] = brk;
            let setting = Setting { way: Some(Way::Siblings), may_keep_heap };
            line(&costs, &Job { time_ns: seconds * 1_000_000_000, setting })
        };
        assert!(line(93, 1, true).unwrap().ends_with("(93 brk and munmap, 3900 page faults): use --keep-heap"));
        assert_eq!([line(5, 1, true), line(93, 60, true), line(93, 1, false)], [None, None, None]);
    }

    #[test]
    fn a_few_slow_calls_are_not_blamed() {
        assert_eq!(line_of(5_000, 100, 100), "");
    }
}
