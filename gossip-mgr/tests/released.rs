//! Users of earlier releases have configurations, and programs that read JSON and metrics. All of
//! these go on working. Their checkpoints: gossip-checkpoint's tests/released.rs.

use crate::common;

use std::path::{Path, PathBuf};

use common::site::Site;
use common::{Cluster, http_get, wait_for};
use gossip_mgr::config::Config;
use gossip_mgr::daemon::view::Status;
use serde_json::Value;

const RELEASES: [&str; 3] = ["9a6c987", "6faa96f", "3ebbf13"];

fn sample(release: &str, name: &str) -> (PathBuf, String) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(release).join(name);
    let text = std::fs::read_to_string(&path).unwrap();
    (path, text)
}

#[test]
fn configurations_are_read() {
    for release in RELEASES {
        let (path, text) = sample(release, "gossip-mgr.toml");
        let config = Config::parse(&text, &path).unwrap_or_else(|error| panic!("{release}: {error}"));
        assert!(config.node.key_file.is_some(), "{release}");
        assert_eq!(config.checkpoint.is_some(), release == "6faa96f");
    }
}

/// All keys of `old` are in `new`, with values of the same kind unless one is null.
fn has_all(old: &Value, new: &Value, place: &str) {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            for (key, value) in old {
                let new = new.get(key).unwrap_or_else(|| panic!("{place}.{key} is gone"));
                has_all(value, new, &format!("{place}.{key}"));
            }
        }
        (Value::Array(old), Value::Array(new)) => {
            old.iter().zip(new).for_each(|(old, new)| has_all(old, new, place));
        }
        (old, new) => {
            let same = std::mem::discriminant(old) == std::mem::discriminant(new);
            assert!(same || old.is_null() || new.is_null(), "{place} was {old} and is {new}");
        }
    }
}

#[test]
fn the_answer_of_an_old_daemon_is_understood_and_a_new_one_has_all_its_keys() {
    for release in ["9a6c987", "3ebbf13"] {
        let (_, text) = sample(release, "status.json");
        let old: Value = serde_json::from_str(&text).unwrap();
        let understood: Status = serde_json::from_str(&text).unwrap();
        has_all(&old, &serde_json::to_value(&understood).unwrap(), "status");
    }
}

#[test]
fn metrics_keep_their_names() {
    let mut cluster = Cluster::new(2, "");
    cluster.wait_alive(0, 2);
    let metrics = common::free_addrs(1)[0];
    cluster.kill(0);
    cluster.configure(0, "key", &format!("[metrics]\nlisten = '{metrics}'\n"));
    cluster.start(0);
    let text =
        wait_for("metrics", || Some(http_get(metrics, "/metrics")).filter(|text| text.contains("gossip_mgr_nodes{")));
    let old = ["9a6c987", "3ebbf13"].map(|release| sample(release, "metrics.txt").1).concat();
    for line in old.lines().filter(|line| !line.starts_with('#')) {
        let name = line.rsplit_once(' ').map_or(line, |(name, _)| name);
        assert!(text.contains(name), "{name} is gone:\n{text}");
    }
}

#[test]
fn a_node_stays_in_maintenance_and_continues_its_audit_log() {
    let mut cluster = Cluster::new(2, "");
    cluster.kill(0);
    let (audit, old) = (cluster.path("audit"), sample("3ebbf13", "audit.jsonl").1);
    std::fs::write(&audit, &old).unwrap();
    let maintenance = cluster.path(&format!("{}.maintenance", cluster.addrs[0]));
    std::fs::write(maintenance, sample("3ebbf13", "maintenance").1).unwrap();
    let advice = "[advice]\ninterval_s = 1\ndry_run = false\nhook = '/bin/cat'\nhook_events = true";
    cluster.configure(0, "key", &format!("{advice}\naudit_log = '{}'\n", audit.display()));
    cluster.start(0);
    for line in old.lines() {
        let line: Value = serde_json::from_str(line).unwrap();
        let new = wait_for(&format!("a line like {line}"), || {
            let text = std::fs::read_to_string(&audit).unwrap();
            let added = text.strip_prefix(&old).expect("the old lines stay").lines();
            let is_alike = |new: &Value| ["event", "kind", "maintenance"].iter().all(|key| new[key] == line[key]);
            added.filter_map(|new| serde_json::from_str(new).ok()).find(is_alike)
        });
        has_all(&line, &new, "audit");
    }
}

#[test]
fn the_list_of_jobs_keeps_its_keys() {
    let site = Site::new(1, 4, "");
    assert!(site.run("sample", &["--keep", "-r", "1"], &["1", "200", "sample", "1"], "log").wait().unwrap().success());
    let new: Value = serde_json::from_slice(&site.ask(0, &["jobs", "--json"]).stdout).unwrap();
    assert!(new[0]["newest"][0].is_object(), "{new}");
    has_all(&serde_json::from_str(&sample("3ebbf13", "jobs.json").1).unwrap(), &new, "jobs");
}
