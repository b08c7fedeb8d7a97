//! Simulated jobs, from their events to the lines of their account.

use decouple_account::cause::{Cause, Setting, Way};
use decouple_account::job::{Job, files_in};
use decouple_account::perfetto;
use decouple_account::rank::{Identity, Rank};
use decouple_account::recorder::{Event, Recorder, What};
use decouple_account::waits::{Batch, Wait};

const THREAD: i32 = 7;
const WORK: u64 = 100_000;
const ALLREDUCE: u64 = 3;
const WRITE: Cause = Cause::Call(1);
const SIGRETURN: Cause = Cause::Call(15);

/// Events from the begin of a step's work on, each with its begin and its end; and the time by which the work ends later.
type Plant = (Vec<(What, u64, u64)>, u64);

fn identity(rank: u32, ranks: u32) -> Identity {
    Identity { job: "a/b".into(), rank, ranks: Some(ranks), program: "\"</script>".into(), ..Identity::default() }
}

/// The ranks meet after each step. The watcher looks after every 50.
fn simulate(ranks: u32, steps: u64, plant: impl Fn(u32, u64) -> Plant) -> Job {
    let account = |rank| {
        let (mut recorder, mut now) = (Recorder::new(identity(rank, ranks)), 0);
        recorder.add(Batch::default(), [Event { what: What::Came, thread: THREAD, begin: 0, end: 0 }]);
        for earlier in (0..steps).step_by(50) {
            let (mut waits, mut events) = (Vec::new(), Vec::new());
            for step in earlier + 1..=steps.min(earlier + 50) {
                let (own, late) = plant(rank, step);
                events.extend(own.iter().map(|&(what, begin, end)| Event {
                    what,
                    thread: THREAD,
                    begin: now + begin,
                    end: now + end,
                }));
                let end = now + WORK + (0..ranks).map(|other| plant(other, step).1).max().unwrap() + 500;
                waits.push(Wait { begin: now + WORK + late, end, site: ALLREDUCE });
                now = end;
            }
            recorder.add(Batch { thread: THREAD, earlier, waits }, events);
        }
        recorder.account(now, true)
    };
    Job { ranks: (0..ranks).map(account).collect() }
}

fn five_delays(rank: u32, step: u64) -> Plant {
    let lost = |cause, begin, end| (What::Lost(cause), begin, end);
    match (rank, step) {
        (0, 10) => (vec![lost(WRITE, 100, 500_100)], 500_000),
        (1, 50) => ((0..100).map(|at| lost(Cause::PageFault, 4100 * at, 4100 * at + 4000)).collect(), 400_000),
        // Linux measures more than the core has lost.
        (2, 101) => (vec![lost(Cause::OwnThread, 0, 390_000), lost(Cause::Sibling, 0, 400_000)], 300_000),
        (3, 150) => {
            (vec![(What::Diverted(Cause::Stop), 0, 5000), (What::Diverted(SIGRETURN), 195_000, 200_000)], 200_000)
        }
        (4, 199) => (Vec::new(), 100_000),
        // This rank is late, too, but does not come last.
        (4, 10) => (vec![lost(WRITE, 0, 150_000)], 150_000),
        _ => Plant::default(),
    }
}

#[test]
fn five_delays_have_their_rank_step_cause_and_time() {
    let lines = simulate(5, 200, five_delays).lines(9);
    let expected = [
        "the slowest steps:",
        "  step 10, before MPI_Allreduce no. 10: 500 µs late by rank 0: write 500 µs",
        "  step 50, before MPI_Allreduce no. 50: 400 µs late by rank 1: page faults (100) 400 µs",
        "  step 101, before MPI_Allreduce no. 101: 300 µs late by rank 2: another thread's munmap 300 µs",
        "  step 150, before MPI_Allreduce no. 150: 200 µs late by rank 3: signals 200 µs",
        "  step 199, before MPI_Allreduce no. 199: 100 µs late by rank 4: the program's own work was uneven, by 100 µs",
    ];
    assert_eq!(lines[6..12], expected, "{lines:#?}");
    assert_eq!(lines[1], "  write (2): 650 µs; the longest 500 µs, in rank 0");
    assert!(lines.len() == 13 && lines[12].starts_with("remedy: make fewer system calls"), "{lines:#?}");
}

#[test]
fn a_call_in_each_step_is_no_cause_of_a_slow_one_and_a_rank_with_more_work_gets_the_remedy() {
    let job = simulate(3, 100, |rank, step| {
        (
            vec![(What::Lost(WRITE), 0, 9000)],
            9000 + if (rank, step) == (1, 70) { 35_000 } else { 0 } + if rank == 2 { 30_000 } else { 0 },
        )
    });
    let [(step, 1)] = job.slowest()[..] else { panic!("{:#?}", job.lines(9)) };
    assert_eq!((step.number, step.late_ns, step.work_ns, step.delays.len()), (70, 5000, 35_000, 0));
    assert!(job.remedy().unwrap().starts_with("remedy: divide the work more evenly; rank 2"));
}

#[test]
fn the_remedy_fits_the_layout_and_names_no_option_that_the_job_has() {
    for (cause, steps, may_keep_heap, expected) in [
        (Cause::PageFault, 100, true, "use --keep-heap or --memory;"),
        (Cause::PageFault, 100, false, "let the program map less"),
        (WRITE, 100, true, "make fewer system calls"),
        (WRITE, 10_000, true, "tacet on --siblings"),
    ] {
        let mut job = simulate(1, steps, |_, _| (vec![(What::Lost(cause), 0, 9000)], 9000));
        job.ranks[0].identity.setting = Setting { way: Some(Way::WholeCores), may_keep_heap };
        assert!(job.remedy().unwrap().contains(expected), "{:?}", job.remedy());
    }
}

#[test]
fn a_usual_call_and_a_usual_sibling_take_no_blame() {
    let job = simulate(2, 100, |rank, step| {
        let usual = vec![(What::Lost(WRITE), 0, 50_000), (What::Lost(Cause::Sibling), 50_000, 150_000)];
        match (rank, step) {
            (0, 20) => ([usual, vec![(What::Lost(Cause::PageFault), 60_000, 80_000)]].concat(), 70_000),
            (1, 40) => (usual, 60_000),
            _ => (usual, 50_000),
        }
    });
    let causes = Vec::from_iter(job.slowest().iter().map(|(step, _)| step.causes()));
    assert_eq!(causes, ["page faults 20.0 µs", "the program's own work was uneven, by 10.0 µs"]);
}

#[test]
fn steps_of_different_lengths_behind_one_wrapper_are_not_late() {
    for period in [2, 3, 8] {
        let job = simulate(2, 203, |rank, step| {
            let work = if step % period == 0 { 5_000_000 } else { 0 };
            (Vec::new(), work + if rank == 1 && [49, 199].contains(&step) { 2_000_000 } else { 0 })
        });
        let late = Vec::from_iter(job.slowest().iter().map(|(step, rank)| (step.number, *rank, step.late_ns)));
        assert_eq!(late, [(49, 1, 2_000_000), (199, 1, 2_000_000)], "period {period}");
    }
}

#[test]
fn waits_that_were_overwritten_are_told() {
    let mut recorder = Recorder::new(identity(0, 1));
    recorder.add(Batch { thread: THREAD, earlier: 9, waits: vec![Wait { begin: 1, end: 2, site: ALLREDUCE }] }, []);
    let gaps = Job { ranks: vec![recorder.account(3, true)] }.gaps();
    assert!(gaps.iter().any(|gap| gap.contains("too many waits")), "{gaps:?}");
}

#[test]
fn a_handlers_calls_count_once_and_a_handler_that_never_returns_takes_no_time() {
    let signal = (What::Diverted(Cause::Stop), 0, 1000);
    let job = simulate(1, 100, |_, step| match step {
        5 => (vec![signal, (What::Lost(WRITE), 3000, 8000), (What::Diverted(SIGRETURN), 9000, 10_000)], 10_000),
        9 => (vec![signal], 1000),
        20 => (vec![(What::Lost(WRITE), 0, 5000)], 5000),
        _ => Plant::default(),
    });
    let parts = Vec::from_iter(job.ranks[0].parts.iter().map(|part| (part.cause, part.count, part.ns)));
    assert_eq!(parts, [(WRITE, 2, 10_000), (Cause::Signal, 2, 6000)]);
    assert_eq!(job.ranks[0].outside_ns(), 16_000);
}

#[test]
fn a_full_log_is_told_and_does_not_prolong_a_handler() {
    let job = simulate(1, 100, |_, step| match step {
        5 => (vec![(What::Diverted(Cause::Stop), 0, 1000)], 1000),
        9 => (vec![(What::Lost(Cause::Unrecorded), 0, 7000)], 7000),
        20 => (vec![(What::Diverted(SIGRETURN), 0, 500)], 500),
        _ => Plant::default(),
    });
    assert_eq!(job.ranks[0].outside_ns(), 8500);
    assert_eq!(job.gaps(), ["1 of 1 ranks had too many events, so their steps may have wrong causes"]);
}

#[test]
fn an_unfinished_call_counts_until_now_and_only_once() {
    let (unfinished, sibling) = ((What::Unfinished(WRITE), 0), (What::Lost(Cause::Sibling), 300));
    let outside_ns = |rounds: &[&[(What, u64)]]| {
        let mut recorder = Recorder::new(identity(0, 1));
        for round in rounds {
            let events = round.iter().map(|&(what, end)| Event { what, thread: THREAD, begin: 100, end });
            recorder.add(Batch::default(), events);
        }
        recorder.account(1000, false).outside_ns()
    };
    assert_eq!(outside_ns(&[&[unfinished], &[unfinished, sibling]]), 900);
    assert_eq!(outside_ns(&[&[unfinished, (What::Lost(WRITE), 500)]]), 400);
    assert_eq!(outside_ns(&[&[(What::Unfinished(Cause::Call(231)), 0)]]), 0, "that is exit_group");
}

#[test]
fn a_step_on_linux_is_not_blamed_on_the_program() {
    let job = simulate(1, 100, |_, step| match step {
        40 => (vec![(What::Left, 0, 0)], 900_000),
        60 => (vec![(What::Came, 9, 9)], 0),
        _ => Plant::default(),
    });
    assert_eq!((job.slowest().len(), job.ranks[0].steps), (0, 78));
}

#[test]
fn a_million_steps_have_a_small_file_with_all_their_time() {
    let ns = |step| 1 + step * 7919 % 50_000;
    let rank = &simulate(1, 1_000_000, |_, step| (vec![(What::Lost(WRITE), 0, ns(step))], ns(step))).ranks[0];
    assert_eq!((rank.steps, rank.parts[0].count, rank.outside_ns()), (999_999, 1_000_000, 25_000_500_000));
    assert!(serde_json::to_vec(rank).unwrap().len() < 20_000);
}

#[test]
fn files_join_only_if_they_are_whole_and_of_one_job() {
    let (folder, job) = (tempfile::tempdir().unwrap(), simulate(5, 200, five_delays));
    let own = job.ranks[0].identity.folder(folder.path());
    job.ranks[1..].iter().for_each(|rank| rank.write(folder.path()).unwrap());
    let joined = Job::read(&files_in(folder.path())).unwrap();
    assert!(own.ends_with("job-a-b") && joined.ranks == job.ranks[1..]);
    assert_eq!(joined.gaps(), ["1 of 5 ranks are missing"]);
    let refusal = |files: &[_]| Job::read(files).err().unwrap().to_string();
    assert!(refusal(&[files_in(&own), files_in(&own)].concat()).contains("the same rank"));
    let requeued = Identity { began_ns: 3_600_000_000_000, ..identity(0, 5) };
    Rank { identity: requeued, ..Rank::default() }.write(folder.path()).unwrap();
    assert!(refusal(&files_in(&own)).contains("different runs"));
    Rank { identity: Identity { job: "c".into(), ..identity(0, 5) }, ..Rank::default() }.write(folder.path()).unwrap();
    assert!(refusal(&files_in(folder.path())).contains("different jobs"));
    for (text, reason) in
        [("{", "no whole file"), (r#"{"format":"tacet-account","version":2,"account":0}"#, "a later release")]
    {
        std::fs::write(own.join("rank-0.json"), text).unwrap();
        assert!(refusal(&files_in(&own)).contains(reason));
    }
}

#[test]
fn the_trace_has_a_track_for_each_rank_and_a_burst_as_one_slice() {
    let mut trace = Vec::new();
    perfetto::write(&simulate(5, 200, five_delays), &mut trace).unwrap();
    let trace: serde_json::Value = serde_json::from_slice(&trace).unwrap();
    let named = |name: &str| {
        Vec::from_iter(trace["traceEvents"].as_array().unwrap().iter().filter(|event| event["name"] == name))
    };
    assert_eq!(
        (named("process_name").len(), &named("process_name")[1]["args"]["name"]),
        (5, &"rank 1: \"</script> on ".into())
    );
    let [burst] = named("page faults")[..] else { panic!("{trace}") };
    assert_eq!((&burst["pid"], &burst["args"]["count"], &burst["dur"]), (&2.into(), &100.into(), &409.9.into()));
}

#[test]
fn slices_that_overlap_have_different_lanes() {
    let sibling = |begin| (What::Lost(Cause::Sibling), begin, begin + 5000);
    let job = simulate(1, 1, |_, _| (vec![sibling(0), (What::Lost(WRITE), 0, 10), sibling(3000)], 0));
    let mut trace = Vec::new();
    perfetto::write(&job, &mut trace).unwrap();
    let trace: serde_json::Value = serde_json::from_slice(&trace).unwrap();
    let lanes = trace["traceEvents"].as_array().unwrap().iter().filter(|event| event["name"] == "a busy sibling");
    assert!(matches!(Vec::from_iter(lanes)[..], [one, other] if one["tid"] != other["tid"]), "{trace}");
}
