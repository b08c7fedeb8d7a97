//! Cells as text, for people and for Prometheus.

use comfy_table::{Table, presets};
use decouple::memory::readable;

use crate::wire::Status;

fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "-".into())
}

fn cores_of(cell: &Status) -> String {
    or_dash((!cell.cores.is_empty()).then(|| cores::list(&cell.cores)))
}

fn user(cell: &Status) -> String {
    nix::unistd::User::from_uid(cell.uid.into()).ok().flatten().map_or_else(|| cell.uid.to_string(), |user| user.name)
}

fn memory(cell: &Status) -> String {
    let limit = cell.limits.memory.map(|limit| format!(" of {}", readable(limit))).unwrap_or_default();
    or_dash(cell.memory_bytes.map(readable)) + &limit
}

fn troubles(cells: &[Status]) -> String {
    cells.iter().filter_map(|cell| Some(format!("{} stands still: {}\n", cell.name, cell.trouble.as_ref()?))).collect()
}

/// The answer to a change.
pub fn summary(cells: &[Status]) -> String {
    let line =
        |cell: &Status| format!("{}: {}, cores {}, memory {}\n", cell.name, cell.state, cores_of(cell), memory(cell));
    cells.iter().map(line).collect()
}

pub fn list(cells: &[Status]) -> String {
    if cells.is_empty() {
        return "no cells: `cell create` makes one\n".into();
    }
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header([
        "NAME",
        "STATE",
        "USER",
        "CORES",
        "TIME",
        "PROCESSES",
        "MEMORY",
        "CPU",
        "ENERGY",
    ]);
    for cell in cells {
        let (seconds, joules) =
            (format!("{:.1} s", cell.cpu_seconds), or_dash(cell.joules.map(|joules| format!("{joules} J"))));
        let (name, time, processes) = (cell.name.to_string(), cell.time.to_string(), cell.processes.to_string());
        table.add_row([
            name,
            cell.state.clone(),
            user(cell),
            cores_of(cell),
            time,
            processes,
            memory(cell),
            seconds,
            joules,
        ]);
    }
    table.column_iter_mut().for_each(|column| _ = column.set_padding((0, 2)));
    format!("{}\n{}", table.trim_fmt(), troubles(cells))
}

pub fn details(cells: &[Status]) -> String {
    let lines = cells.iter().flat_map(|cell| {
        let share =
            cell.limits.cpu_share.map(|share| format!(", at most {share}% of the service cores")).unwrap_or_default();
        let each = 1e3 * cell.switch_seconds / cell.switches.max(1) as f64;
        let energy = cell.joules.map_or("not measured: this machine has no RAPL counters".into(), |joules| {
            format!("about {joules} J: the processors' energy, shared by processor time, without memory and devices")
        });
        [
            ("cell", format!("{}, of user {}", cell.name, user(cell))),
            ("state", cell.state.clone()),
            ("cores", format!("{}, {}", cores_of(cell), cell.time)),
            ("processes", format!("{}, with {} decoupled thread(s)", cell.processes, cell.decoupled_threads)),
            ("thread limit", cell.limits.processes.to_string()),
            ("memory", memory(cell)),
            ("I/O weight", cell.limits.io_weight.unwrap_or(100).to_string()),
            ("CPU time", format!("{:.1} s{share}", cell.cpu_seconds)),
            ("switches", format!("{}, {each:.2} ms each", cell.switches)),
            ("energy", energy),
        ]
        .into_iter()
        .chain(cell.class.as_ref().map(|class| match &cell.class_lapse {
            Some(reason) => ("class", format!("not in force, because {reason}")),
            None => ("class", class.to_string()),
        }))
    });
    lines.map(|(key, value)| format!("{key:14}{value}\n")).collect::<String>() + &troubles(cells)
}

pub fn prometheus(cells: &[Status]) -> String {
    let metric = |name: &str, help: &str, value: fn(&Status) -> Option<f64>| {
        let (name, kind) = (format!("tacet_cell_{name}"), if name.ends_with("_total") { "counter" } else { "gauge" });
        let samples =
            cells.iter().filter_map(|cell| Some(format!("{name}{{cell=\"{}\"}} {}\n", cell.name, value(cell)?)));
        format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{}", samples.collect::<String>())
    };
    [
        metric("cores", "Compute cores; 0 while the cell is paused.", |cell| Some(cell.cores.len() as f64)),
        metric("processes", "Processes.", |cell| Some(cell.processes as f64)),
        metric("memory_bytes", "Memory in use.", |cell| cell.memory_bytes.map(|bytes| bytes as f64)),
        metric("cpu_seconds_total", "Processor time on all cores.", |cell| Some(cell.cpu_seconds)),
        metric("joules_total", "The processors' energy, shared by processor time.", |cell| cell.joules),
    ]
    .concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_of_releases_ecfa5d44_and_5dc8a383_stay() {
        for text in [
            include_str!("../tests/released/ecfa5d44/cells.json"),
            include_str!("../tests/released/5dc8a383/cells.json"),
        ] {
            let old: serde_json::Value = serde_json::from_str(text).unwrap();
            let cells: Vec<Status> = serde_json::from_value(old["cells"].clone()).unwrap();
            assert_eq!(serde_json::json!(cells), old["cells"]);
        }
    }

    #[test]
    fn the_keys_and_metrics_of_release_f1f471f9_stay() {
        let old: serde_json::Value =
            serde_json::from_str(include_str!("../tests/released/f1f471f9/cells.json")).unwrap();
        let cells: Vec<Status> = serde_json::from_value(old["cells"].clone()).unwrap();
        assert_eq!(serde_json::json!(cells), old["cells"]);
        let metrics = prometheus(&cells);
        for line in include_str!("../tests/released/f1f471f9/cells-metrics.txt").lines() {
            assert!(metrics.contains(line.rsplit_once(' ').unwrap().0), "{line}");
        }
    }
}
