//! The advice of `tacet noise` on stored reports, whose noise is known.

use crate::common;

use std::collections::BTreeMap;
use std::fs;
use std::process::Stdio;

use common::Place;
use serde_json::{Value, json};

const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/f1f471f9");
const CORES: u64 = 8;
const WALL_US: u64 = 12_000_000;

/// A kind of cause, or a task's name, with its period and its length in microseconds.
type Train = (&'static str, u64, u64);

const TICK: Train = ("tick", 4000, 2);
const DAEMON: Train = ("monitor", WALL_US, 5000);

fn noise(trains: &[Train]) -> Value {
    let sum = |each: fn(&Train) -> u64| trains.iter().map(|train| WALL_US / train.1 * each(train)).sum::<u64>();
    let longest = trains.iter().map(|train| train.2).max().unwrap_or(0);
    json!({"wall_ns": WALL_US * 1000, "lost_ns": sum(|train| train.2 * 1000), "detours": sum(|_| 1),
        "longest_ns": longest * 1000, "speed_spread": 1})
}

fn series(trains: &[Train], seconds: &[f64]) -> Value {
    let losses = [100, 1000, 10_000].map(|step| {
        let mut delays: BTreeMap<u64, u64> = BTreeMap::new();
        for (_, period, length) in trains {
            (0..WALL_US / period).for_each(|event| *delays.entry(event * period / step).or_default() += length * 1000);
        }
        let mut counts = BTreeMap::from([(0, CORES * (WALL_US / step - delays.len() as u64))]);
        delays.values().for_each(|delay| *counts.entry(*delay).or_default() += CORES);
        counts
    });
    json!({"seconds": seconds, "noise": vec![noise(trains); seconds.len()], "losses": losses})
}

fn node(hostname: &str, cores: u64, trains: &[Train]) -> Value {
    let costs = trains.iter().map(|&(name, period, length)| {
        let is_kind = ["tick", "steal", "smi", "unexplained"].contains(&name);
        let cause = if is_kind { json!({"kind": name}) } else { json!({"kind": "task", "name": name}) };
        json!({"cause": cause, "count": WALL_US / period, "lost_ns": WALL_US / period * length * 1000})
    });
    let causes = json!({"wall_ns": WALL_US * 1000, "costs": Vec::from_iter(costs)});
    let core = json!({"linux": noise(trains), "other": noise(&[]), "estimated": causes, "traced": causes});
    let cores: serde_json::Map<_, _> = (1..=cores).map(|cpu| (cpu.to_string(), core.clone())).collect();
    let machine = fwq::host::Machine { hostname: hostname.into(), cmdline: hostname.into(), ..Default::default() };
    json!({"machine": machine, "warnings": [], "cores": cores})
}

/// A report in the format of release 0.3.0.
fn alone(trains: &[Train]) -> Value {
    json!({"format": "tacet-noise", "version": 1, "date": "", "release": "", "storm": false, "unmap": false,
        "against": "none", "step_iterations": 1, "nodes": [node("a", CORES, trains)],
        "linux": series(trains, &[1.0; 3]), "other": series(&[], &[])})
}

fn compared(linux: &[Train], decoupled: &[Train], ratios: [f64; 3]) -> Value {
    let mut report = alone(linux);
    (report["against"], report["other"]) = ("decoupled".into(), series(decoupled, &ratios));
    report
}

/// Returns the terminal's text and the new report.
fn show(place: &Place, report: &Value, options: &str) -> (String, Value) {
    let _ = fs::remove_dir_all(place.path("shown"));
    fs::write(place.path("given.json"), report.to_string()).unwrap();
    (place.run(&format!("--from given.json -o shown {options}"), 0), place.report("shown"))
}

#[test]
fn the_verdict_follows_the_predicted_loss_and_not_the_mean() {
    let (tuned, tacet) = (json!({"set-up": "tuned"}), json!({"set-up": "whole-cores"}));
    let confined = json!({"set-up": "confined"});
    let remove = |kind| json!({"remove": {"kind": kind}});
    for (report, options, kind, choice) in [
        (alone(&[("steal", 1000, 5), DAEMON]), "", "change-set-up", &confined),
        (alone(&[TICK, ("smi", WALL_US, 5000)]), "", "remove-cause", &remove("smi")),
        (alone(&[("unexplained", 10_000, 200)]), "", "remove-cause", &remove("unexplained")),
        (alone(&[TICK]), "", "nothing-to-gain", &Value::Null),
        (alone(&[TICK]), "--ranks 100,000", "undecided", &Value::Null),
        (alone(&[TICK]), "--step 100us", "change-set-up", &tuned),
        (alone(&[TICK, DAEMON]), "--ranks 2", "nothing-to-gain", &Value::Null),
        (alone(&[("cc1", 8000, 4000)]), "", "busy", &Value::Null),
        (compared(&[TICK, DAEMON], &[], [1.0005; 3]), "", "change-set-up", &tacet),
        (compared(&[TICK, DAEMON], &[], [1.1, 1.101, 1.099]), "", "change-set-up", &confined),
        (compared(&[TICK], &[TICK], [0.5, 1.0, 2.0]), "", "undecided", &Value::Null),
    ] {
        let (text, shown) = show(&Place::new(), &report, options);
        assert_eq!((shown["verdict"]["kind"].as_str(), &shown["verdict"]["choice"]), (Some(kind), choice), "{text}");
        assert_eq!(text.contains("\nremedy 1: "), !choice.is_null(), "{text}");
    }
}

#[test]
fn causes_are_ranked_by_their_gain_and_each_missing_remedy_is_stated_once() {
    let (place, mut report) = (Place::new(), alone(&[("tick", 1000, 20), DAEMON, ("backup", 6_000_000, 1000)]));
    let (text, shown) = show(&place, &report, "");
    assert_eq!(shown["forecast"]["causes"][0]["cause"]["name"], "monitor");
    assert!(text.contains("watched for 12.0 s on 8 CPUs") && !text.contains("install"), "{text}");
    let page = place.text("shown/report.html");
    assert_eq!(["<code>nohz_full=1-8", "Stop the task", "`"].map(|part| page.matches(part).count()), [1, 1, 0]);
    report["nodes"][0]["machine"]["cmdline"] = "nohz_full=1-8".into();
    assert!(!show(&place, &report, "").0.contains("boot with nohz_full"));
}

#[test]
fn the_shown_gain_is_a_share_of_the_run_time_with_the_cause() {
    let (text, shown) = show(&Place::new(), &alone(&[DAEMON]), "");
    let [gain, saving] = ["gain", "saving"].map(|key| shown["forecast"]["causes"][0][key].as_f64().unwrap());
    assert!(gain > 0.1 && (saving - gain / (1.0 + gain)).abs() < 0.01, "{gain} {saving}");
    assert!(text.contains(&format!(" {:.1} %", 100.0 * saving)), "{text}");
}

#[test]
fn a_core_that_is_given_up_counts_as_a_loss() {
    let mut report = alone(&[("tick", 1000, 50)]);
    report["nodes"][0]["machine"]["cpus_online"] = "1-8".into();
    let (text, shown) = show(&Place::new(), &report, "");
    let tuned = &shown["forecast"]["set_ups"][3];
    assert_eq!((tuned["set_up"].as_str(), tuned["noise"]["loss"].as_f64()), (Some("tuned"), Some(0.0)));
    assert!((tuned["total"]["loss"].as_f64().unwrap() - 1.0 / 7.0).abs() < 1e-9);
    assert_eq!(shown["verdict"]["choice"], json!({"set-up": "siblings"}), "{text}");
}

#[test]
fn confinement_comes_with_the_commands_for_the_free_cpu() {
    let mut report = alone(&[TICK, DAEMON]);
    report["nodes"][0]["machine"]["cpus_online"] = "1-8,33".into();
    let (text, shown) = show(&Place::new(), &report, "");
    assert!(text.contains("Confine Linux's other work") && text.contains("confined Linux"), "{text}");
    for command in ["taskset -apc 33", "echo 33 | tee /proc/irq/", "echo 2,00000000 >/sys/", "watchdog_cpumask=33"] {
        assert!(shown["remedies"].to_string().contains(command), "{text}");
    }
}

#[test]
fn the_verdict_on_a_program_tells_the_price_of_its_calls() {
    let mut report = compared(&[TICK], &[], [2.0, 2.001, 1.999]);
    let waits = json!({"poll": {"count": 3000, "ns": 240_000_000}, "write": {"count": 30, "ns": 60_000_000}});
    report["program"] = json!({"command": "solver", "waits": waits, "warnings": []});
    let details = show(&Place::new(), &report, "").1["verdict"]["details"].to_string();
    assert!(details.contains("1,010 requests to Linux, the longest for poll. That is up to 5.00 %"), "{details}");
}

#[test]
fn one_warning_of_decouple_leaves_a_slower_program_undecided() {
    let mut report = compared(&[TICK], &[], [1.5, 1.501, 1.499]);
    let of_calls = "decouple: solver: warning: it lost 9.0 % of its time on the way to Linux and back (20000 write)";
    for (warnings, is_undecided) in
        [(json!([]), false), (json!([of_calls]), false), (json!(["decouple: solver: warning: a text"]), true)]
    {
        report["program"] = json!({"command": "solver", "waits": {}, "warnings": warnings});
        let (text, shown) = show(&Place::new(), &report, "");
        assert_eq!(shown["verdict"]["kind"] == "undecided", is_undecided, "{text}");
    }
}

#[test]
fn a_loss_over_the_limit_sets_the_exit_status() {
    let place = Place::new();
    show(&place, &alone(&[TICK]), "--limit 0,3%");
    assert!(place.run("--from shown --limit 0.1 -o over", 3).contains("0.200 % is over --limit"));
    assert!(place.path("over/report.html").exists());
}

#[test]
fn a_report_is_compared_with_an_earlier_one() {
    let place = Place::new();
    let (noisy, quiet) = (alone(&[TICK, DAEMON]), alone(&[TICK]));
    let with_tacet = compared(&[("monitor", 100_000, 5000)], &[], [1.0; 3]);
    for (before, now, change) in [
        (&noisy, &quiet, "better"),
        (&quiet, &noisy, "worse"),
        (&quiet, &quiet, "same"),
        (&noisy, &noisy, "undecided"),
        (&noisy, &with_tacet, "better"),
    ] {
        fs::write(place.path("before.json"), before.to_string()).unwrap();
        let (text, shown) = show(&place, now, "--compare before.json --anonymous");
        assert_eq!(shown["comparison"]["change"], change, "{text}");
        assert!(text.contains("Before and now") && !shown.to_string().contains("monitor"), "{text}");
    }
}

#[test]
fn a_report_of_release_0_3_0_opens_whole() {
    let place = Place::new();
    let text = place.run(&format!("--from '{RELEASED}' -o r"), 0).replace("\n  ", " ");
    assert!(
        text.contains("No difference") && text.contains("1.062 times") && text.contains("0.194 to 5.797"),
        "{text}"
    );
    fn assert_kept(old: &Value, new: &Value) {
        match old {
            Value::Object(fields) => fields.iter().for_each(|(key, value)| assert_kept(value, &new[key])),
            Value::Array(items) => items.iter().enumerate().for_each(|(index, item)| assert_kept(item, &new[index])),
            Value::Number(number) => assert!((number.as_f64().unwrap() - new.as_f64().unwrap()).abs() < 1e-12),
            _ => assert_eq!(old, new),
        }
    }
    let mut old: Value = serde_json::from_slice(&fs::read(format!("{RELEASED}/report.json")).unwrap()).unwrap();
    old["version"] = 2.into();
    assert_kept(&old, &place.report("r"));
}

#[test]
fn a_report_of_release_ecfa5d44_keeps_its_figures_and_its_verdict() {
    let figures = ["1.082 times", "0.083 to 14.111", "5,419", "5,281"];
    assert_undecided_with(include_str!("released/ecfa5d44/report.json"), &figures);
}

#[test]
fn a_report_of_release_5dc8a383_keeps_its_figures_and_its_verdict() {
    let figures = ["1.192 times", "0.054 to 26.188", "3,705", "2,760", "3,218"];
    assert_undecided_with(include_str!("released/5dc8a383/report.json"), &figures);
}

fn assert_undecided_with(stored: &str, figures: &[&str]) {
    let place = Place::new();
    fs::write(place.path("given.json"), stored).unwrap();
    let text = place.run("--from given.json -o r", 0).replace("\n  ", " ");
    for figure in figures {
        assert!(text.contains(figure), "{figure}: {text}");
    }
    assert_eq!(place.report("r")["verdict"]["kind"], "undecided");
    place.run("--from given.json -o limited --limit 100", 3);
    assert_eq!(fs::read_to_string(place.path("given.json")).unwrap(), stored);
}

#[test]
fn sixteen_commands_in_one_folder_get_a_directory_each() {
    let place = Place::new();
    fs::write(place.path("given.json"), alone(&[TICK]).to_string()).unwrap();
    let start = |_| place.command("--from given.json").stdout(Stdio::null()).spawn().unwrap();
    assert!(Vec::from_iter((0..16).map(start)).iter_mut().all(|child| child.wait().unwrap().success()));
    let folders = fs::read_dir(place.path("out")).unwrap().flatten();
    assert_eq!(folders.filter(|folder| folder.path().join("report.html").exists()).count(), 16);
}

#[test]
fn one_bad_node_stands_out_among_ten_thousand_ranks_and_can_stay_anonymous() {
    let (place, mut report) = (Place::new(), alone(&[TICK]));
    let mut nodes = vec![node("secret", 100, &[TICK]); 100];
    nodes[41] = node("<i>secret", 100, &[("<b>secret", 10_000, 200), ("kworker/3:1-secret", 10_000, 20)]);
    report["nodes"] = nodes.into();
    let (text, _) = show(&place, &report, "");
    assert!(text.contains("and 1 node over 3 times as much"), "{text}");
    let page = place.text("shown/report.html");
    assert!(page.contains("outlier\"><td>&lt;i&gt;secret</td>") && page.contains("task &lt;b&gt;secret"));
    assert!(page.len() < 100_000 && !page.contains("<i>") && !page.contains("<b>"));
    let text = place.run("--from shown --anonymous -o public", 0);
    for text in [text, place.text("public/report.html"), place.text("public/report.json")] {
        assert!(text.contains("node 42") && text.contains("kworker") && !text.contains("secret"));
    }
}
