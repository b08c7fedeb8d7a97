//! The figures that no emulator knows, each beside Linux's, and the claims of the manual that they must confirm.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

use anyhow::{Context, Result, anyhow, ensure};
use serde::Serialize;
use serde_json::Value;

use super::outcome::Outcome;
use super::wake;
use crate::host::Host;
use crate::lock::Lock;
use crate::{programs, terminal};

const MSR_DEVICE: &str = "/dev/cpu/0/msr";
const MSR_SMI_COUNT: u64 = 0x34;

// The limits of docs/trial.md.
const SPEED_TOLERANCE: f64 = 0.05;
const MAX_SMT_PERCENT: f64 = 110.0;
const MAX_FORWARDING_US: f64 = 2.5;
const MAX_WAKE_US: f64 = 30.0;
const MAX_INTERRUPTION_US: f64 = 10.0;

#[derive(Serialize)]
pub struct Figure {
    pub key: &'static str,
    pub title: String,
    pub linux: Option<f64>,
    pub tacet: Option<f64>,
    /// The claim of the manual that this figure contradicts.
    pub contradicts: Option<&'static str>,
}

impl Figure {
    fn new(key: &'static str, title: &str, values: [Option<f64>; 2]) -> Self {
        let [linux, tacet] = values.map(|value| value.filter(|value| value.is_finite()));
        Self { key, title: title.into(), linux, tacet, contradicts: None }
    }

    /// `holds` gets Linux's value, or 0 if there is none, and Tacet's.
    fn claiming(self, claim: &'static str, holds: impl Fn(f64, f64) -> bool) -> Self {
        let is_wrong = self.tacet.is_some_and(|tacet| !holds(self.linux.unwrap_or(0.0), tacet));
        Self { contradicts: is_wrong.then_some(claim), ..self }
    }
}

/// Runs `tacet noise`, and returns its report.json.
fn noise(words: &str) -> Result<Value> {
    ensure!(programs::is_installed("tacet-noise"), "tacet-noise is not installed; it comes with the package fwq");
    let folder = tempfile::tempdir_in("/run").context("cannot write to /run")?;
    let out = folder.path().join("noise");
    let said = programs::run(programs::command("tacet-noise").args(words.split(' ')).arg("--out").arg(&out));
    // The message names the host, so the terminal gets it, and the report does not.
    said.inspect_err(|error| terminal::tell(error)).map_err(|_| anyhow!("tacet noise has failed"))?;
    Ok(serde_json::from_slice(&fs::read(out.join("report.json"))?)?)
}

fn times(lock: &Lock) -> Result<Value> {
    Ok(serde_json::from_str(&programs::run(lock.test_command("corectl")?.args(["self-test", "--times"]))?)?)
}

/// `load` loads the module. A meter that fails costs only its own figures.
pub fn measure(
    host: &Host,
    siblings: bool,
    has_mwait: bool,
    lock: &Lock,
    load: impl Fn() -> Result<()>,
) -> Result<(Vec<Figure>, Outcome)> {
    // Linux's own price of SMT needs the siblings that the module takes.
    let alone =
        (siblings && host.cpus.has_smt()).then(|| noise("--against none --rounds 1 --duration 20ms --no-trace"));
    load()?;
    // Only Intel's processors count SMIs, and `tacet noise` reads that count through the module msr.
    let is_intel = host.processor.vendor == "GenuineIntel";
    let has_loaded_msr =
        is_intel && !Path::new(MSR_DEVICE).exists() && programs::run(lock.command("modprobe")?.arg("msr")).is_ok();
    let counts_smis =
        is_intel && File::open(MSR_DEVICE).and_then(|file| file.read_at(&mut [0; 8], MSR_SMI_COUNT)).is_ok();
    let both = noise("--against decoupled --rounds 2 --duration 500ms");
    if has_loaded_msr {
        // Another program may use that module by now.
        let _ = programs::run(lock.command("rmmod")?.arg("msr"));
    }
    let results = [alone.unwrap_or(Ok(Value::Null)), both, times(lock)];
    let outcome = match results.iter().find_map(|result| result.as_ref().err()) {
        Some(error) => Outcome::NotTried(format!("figures are missing: {error:#}")),
        None => Outcome::Passed(String::new()),
    };
    let [alone, both, times] = results.map(Result::unwrap_or_default);
    let smt = if siblings { [&alone, &both] } else { [&both, &Value::Null] };
    let mut figures = of_reports(&both, smt, &times, has_mwait, counts_smis);
    let wake = [None, wake::microseconds(&times, siblings, has_mwait)];
    figures.push(Figure::new(wake::KEY, "a wake of a halted CPU, at most, µs", wake));
    Ok((figures, outcome))
}

/// `noise` is the report of both systems, and `smt` has each system's report with the price of a busy sibling.
pub fn of_reports(noise: &Value, smt: [&Value; 2], times: &Value, has_mwait: bool, counts_smis: bool) -> Vec<Figure> {
    let prices = smt.map(|report| Some(100.0 * report["nodes"][0]["shape"]["sibling_price"].as_f64()?));
    let smt = Figure::new("smt_percent", "work beside a busy sibling, % longer", prices)
        .claiming("a busy sibling halves a rank's speed at worst", |_, tacet| tacet <= MAX_SMT_PERCENT);
    let figures = of_speed(noise).into_iter().chain([smt]).chain(of_calls(times, has_mwait));
    figures.chain(of_interruptions(noise, counts_smis)).collect()
}

/// The keys of both systems in the report of `tacet noise`.
const SYSTEMS: [&str; 2] = ["linux", "other"];

fn cores(report: &Value) -> impl Iterator<Item = &Value> {
    report["nodes"][0]["cores"].as_object().into_iter().flat_map(|cores| cores.values())
}

fn of_speed(report: &Value) -> [Figure; 2] {
    const CLAIM: &str = "a compute core computes as fast as a CPU of Linux";
    let fastest = SYSTEMS.map(|system| Some(1e6 * report[system]["noiseless_seconds"].as_f64()?));
    let speed = |noise: &Value| Some(100.0 - 100.0 * noise["lost_ns"].as_f64()? / noise["wall_ns"].as_f64()?);
    // Each core is compared with itself, because a processor may have cores of two kinds.
    let all =
        cores(report).filter_map(|core| Some((&core["compute_core"], speed(&core["linux"])?, speed(&core["other"])?)));
    let worst = all.min_by(|a, b| (a.2 / a.1).total_cmp(&(b.2 / b.1)));
    let title =
        format!("speed of the slowest core{}, %", worst.map(|worst| format!(" ({})", worst.0)).unwrap_or_default());
    [
        Figure::new("work_us", "the same work on the fastest core, µs", fastest)
            .claiming(CLAIM, |linux, tacet| (tacet / linux - 1.0).abs() <= SPEED_TOLERANCE),
        Figure::new("slowest_core_percent", &title, [worst.map(|worst| worst.1), worst.map(|worst| worst.2)])
            .claiming(CLAIM, |linux, tacet| tacet >= linux * (1.0 - SPEED_TOLERANCE)),
    ]
}

fn of_calls(times: &Value, has_mwait: bool) -> [Figure; 4] {
    let figure = |key: &'static str, title| {
        let of = |system| Some(times[system][key.replace("_us", "_ns")].as_f64()? / 1e3);
        Figure::new(key, title, ["linux", "decoupled"].map(of))
    };
    let quick = |figure: Figure| {
        figure
            .claiming("a forwarded call costs at most 2.5 µs more", |linux, tacet| tacet <= linux + MAX_FORWARDING_US)
    };
    let woken = |figure: Figure| {
        figure
            .claiming("a call that wakes Linux costs at most 30 µs more", |linux, tacet| tacet <= linux + MAX_WAKE_US)
    };
    let after_pause = |figure| if has_mwait { quick(figure) } else { woken(figure) };
    [
        quick(figure("call_in_series_us", "a system call in a series, µs")),
        after_pause(figure("call_after_1_ms_us", "a system call after 1 ms, µs")),
        after_pause(figure("call_after_100_ms_us", "a system call after 100 ms, µs")),
        figure("upcall_tick_us", "a tick of a program's own timer, µs")
            .claiming("an upcall is cheaper than a signal", |linux, tacet| tacet < linux),
    ]
}

fn of_interruptions(report: &Value, counts_smis: bool) -> [Figure; 4] {
    let values =
        |system: &'static str, key: &'static str| cores(report).filter_map(move |core| core[system][key].as_f64());
    let seconds = |system| values(system, "wall_ns").sum::<f64>() / 1e9;
    // The sum of a key over Linux's interruptions of some kinds.
    let caused = |kinds: &[&str], key: &str| {
        let profiles =
            cores(report).map(|core| &core[if core["traced"]["wall_ns"] == 0 { "estimated" } else { "traced" }]);
        let costs = profiles.filter_map(|profile| profile["costs"].as_array()).flatten();
        let costs = costs.filter(|cost| kinds.iter().any(|kind| cost["cause"]["kind"] == *kind));
        costs.filter_map(|cost| cost[key].as_f64()).fold(0.0, |sum, value| sum + value)
    };
    let tick = caused(&["tick", "timer"], "lost_ns") / caused(&["tick", "timer"], "count") / 1e3;
    let rates = SYSTEMS.map(|system| Some(values(system, "detours").sum::<f64>() / seconds(system)));
    let longest = SYSTEMS.map(|system| Some(values(system, "longest_ns").reduce(f64::max)? / 1e3));
    let smis = counts_smis.then(|| caused(&["smi"], "count") / seconds("linux"));
    [
        Figure::new("tick_us", "a tick of Linux, µs", [Some(tick), None]),
        Figure::new("interruptions_per_s", "interruptions of a core per second", rates),
        Figure::new("longest_interruption_us", "the longest interruption, µs", longest)
            .claiming("only SMIs and hypervisors stop a compute core", |_, tacet| tacet <= MAX_INTERRUPTION_US),
        Figure::new("smis_per_s", "SMIs per second; they stop all cores", [smis, None]),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_core_is_slow_only_if_it_is_faster_under_linux() {
        let core = |number, linux, other| {
            let [linux, other] = [linux, other].map(|lost| json!({"wall_ns": 100, "lost_ns": lost}));
            json!({"compute_core": number, "linux": linux, "other": other})
        };
        let with = |lost| of_speed(&json!({"nodes": [{"cores": {"2": core(3, 1, lost), "4": core(5, 40, 40)}}]}));
        assert_eq!(with(0)[1].contradicts, None);
        assert!(with(20)[1].contradicts.is_some() && with(20)[1].title.contains("(3)"));
    }

    #[test]
    fn a_missing_meter_gives_no_figure_and_contradicts_nothing() {
        let none = &Value::Null;
        for figure in of_speed(none).into_iter().chain(of_calls(none, true)).chain(of_interruptions(none, true)) {
            assert_eq!((figure.linux, figure.tacet, figure.contradicts), (None, None, None), "{}", figure.key);
        }
    }
}
