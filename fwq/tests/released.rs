//! The files that release 0.2.0 has written open with their figures.

use std::fs;
use std::path::{Path, PathBuf};

use fwq::ops::OpRecording;
use fwq::record::Recording;
use fwq::stopwatch::Stopped;

fn sample(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/3ebbf13").join(name)
}

#[test]
fn a_recording_of_release_3ebbf13_has_the_same_times() {
    let times = fs::read_to_string(sample("fwq_0_times.dat")).unwrap();
    let times: Vec<u64> = times.lines().map(|line| line.parse().unwrap()).collect();
    assert_eq!(Recording::read(&sample("fwq.json")).unwrap().ranks[0].ticks, times);
}

#[test]
fn costs_and_a_stopped_time_of_release_3ebbf13_open() {
    let costs = OpRecording::read(&sample("opcost.json")).unwrap();
    let medians: Vec<_> = costs.ops.iter().map(|op| (op.name.as_str(), op.ticks.median)).collect();
    assert_eq!(medians, [("empty", 42), ("getppid", 2370), ("getpid", 2320)]);
    assert_eq!(
        Stopped::read(&sample("stopwatch.json")).unwrap(),
        Stopped { seconds: 0.005085923, ..Stopped::default() }
    );
}
