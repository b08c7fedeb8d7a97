//! The output of `tacet check`.

use crate::host::{Host, Loaded};
use crate::journal::Failure;
use crate::judge;
use crate::stage::Stage;

fn layout(host: &Host) -> String {
    let leaks = judge::leaks_between_siblings(host).join(", ");
    match host.driver.loaded.as_ref().and_then(|loaded| loaded.layout.as_deref()) {
        Some(layout) => layout,
        None if host.cpus.has_smt() && !leaks.is_empty() => {
            return format!(
                "this machine has SMT, but leaks data between siblings ({leaks}): use tacet on --siblings \
                 --accept-smt-risk if the site accepts that, or else whole cores"
            );
        }
        None if host.cpus.has_smt() => {
            "this machine has SMT: use tacet on --siblings, with which Linux keeps every core"
        }
        None if host.cpus.smt.contains("off") => {
            "whole cores; SMT is switched off, so tacet on --siblings needs --accept-smt-risk"
        }
        None => "whole cores, because this machine has no SMT",
    }
    .into()
}

fn cores(Host { cpus, driver, .. }: &Host) -> String {
    let (online, first) = (&cpus.online, cpus.cores.first().map_or("0", String::as_str));
    match &driver.loaded {
        Some(loaded) => format!("{online} are online; threads can have {}", loaded.cores),
        None => format!(
            "{online} are online; without --siblings, Linux would keep {first} and each further socket's first core"
        ),
    }
}

fn driver(host: &Host) -> String {
    match &host.driver.loaded {
        Some(loaded) => format!("loaded, {}; users: {}", loaded.trust, crate::group::users(loaded)),
        None if host.kernel.lacks_modules => "not loaded".into(),
        None if host.driver.is_installed => "installed; tacet on loads it".into(),
        None if host.kernel.has_headers => "not installed; the kernel's headers are there to build it".into(),
        None => format!("not installed, and the headers are missing: {}", judge::command_for_headers(host)),
    }
}

fn signed(host: &Host) -> String {
    match host.signing.is_enrolled {
        true => "the kernel takes only signed modules, and DKMS's key is enrolled".into(),
        false => judge::advice_on_signing(host),
    }
}

fn speed(host: &Host, driver: &str) -> String {
    match judge::can_set_speed(host, driver) {
        true => format!("compute cores ask for the highest frequency that {driver} allows"),
        false => format!("compute cores may be slow under {driver}: boot with cpufreq.off=1"),
    }
}

fn guard(host: &Host) -> String {
    match judge::guard_obstacle(host) {
        _ if host.driver.loaded.as_ref().is_some_and(|loaded| loaded.trust.contains("guarded")) => "it runs".into(),
        Some(obstacle) => format!("none: {obstacle}"),
        None if host.processor.has("hypervisor") => "none, because this seems to be a virtual machine".into(),
        None => "possible; KVM's guests cannot run beside it".into(),
    }
}

const UNSTEERED: &str = "with siblings, Linux's other work is moved away from the ranks, but not interrupts that a \
                         driver has pinned, and never to isolated CPUs";

/// Whether the sibling layout is in use, or possible.
fn is_for_siblings(host: &Host) -> bool {
    host.driver.loaded.as_ref().map_or(host.cpus.has_smt() || host.cpus.smt == "off", Loaded::has_siblings)
}

/// The warnings of the loaded driver, of the journal, and for the sibling layout.
fn warnings(host: &Host) -> Vec<String> {
    let loaded = host.driver.loaded.as_ref();
    let mut warnings = loaded.and_then(|loaded| loaded.warnings.clone()).unwrap_or_default();
    warnings.extend(judge::sibling_warnings(host).into_iter().filter(|_| is_for_siblings(host)));
    warnings.extend(host.journal.lost_features().map(Failure::message));
    let open = host.journal.open.as_ref().map(|open| open.stage).filter(|stage| *stage != Stage::Probation);
    warnings.extend(open.map(|stage| format!("the stage {stage} runs, hangs or was killed: tacet off ends it")));
    warnings
}

pub fn table(lines: impl IntoIterator<Item = (&'static str, String)>) -> String {
    lines.into_iter().map(|(label, text)| format!("{:9} {text}\n", format!("{label}:"))).collect()
}

/// The module's needs, such as kprobes and nested paging, mean nothing here.
fn text_of_boot_mode(host: &Host) -> String {
    table([
        ("kernel", host.kernel.release.clone()),
        ("mode", "boot mode: the microkernel has started this Linux, so there is no module to load or to try".into()),
        ("cores", cores(host)),
        ("driver", driver(host)),
        ("verdict", "decoupled threads can run here; Linux cannot reach the memory of their cores".into()),
    ])
}

fn verdict(host: &Host) -> &'static str {
    match host.driver.loaded.as_ref().is_some_and(|loaded| loaded.trust.contains("guarded")) {
        true => "decoupled threads can run here; the guard keeps Linux from the memory of their cores",
        false => "decoupled threads can run here; without the guard Linux could harm their cores (open)",
    }
}

pub fn text(host: &Host) -> String {
    if host.driver.is_boot_mode {
        return text_of_boot_mode(host);
    }
    let Host { kernel, cpus, .. } = host;
    let obstacles = judge::obstacles(host);
    let when = |applies: bool, text: &str| applies.then(|| text.to_owned());
    let lines = [
        ("kernel", Some(kernel.release.clone())),
        ("layout", Some(layout(host))),
        (
            "Hyper-V",
            when(host.is_hyper_v, "tacet on moves the channels of its devices to CPU 0, and tacet off moves them back"),
        ),
        ("cores", Some(cores(host))),
        ("driver", Some(driver(host))),
        ("signed", host.signing.is_required.then(|| signed(host))),
        (
            "types",
            when(
                !kernel.has_btf,
                "this kernel has no BTF, so tacet on may refuse to hook it; see CONFIG_DEBUG_INFO_BTF",
            ),
        ),
        ("flaws", judge::words_on_flaws(host).filter(|_| host.driver.loaded.is_none())),
        ("speed", cpus.frequency_driver.as_ref().map(|driver| speed(host, driver))),
        ("steering", when(is_for_siblings(host), UNSTEERED)),
        ("guard", Some(guard(host))),
    ];
    let lines = lines.into_iter().filter_map(|(label, text)| Some((label, text?)));
    let lines = lines
        .chain(host.last_words.iter().map(|line| ("pstore", line.clone())))
        .chain(warnings(host).into_iter().map(|warning| ("warning", warning)))
        .chain(obstacles.is_empty().then(|| ("verdict", verdict(host).into())))
        .chain(obstacles.iter().map(|obstacle| ("obstacle", obstacle.clone())));
    table(lines)
}

pub fn json(host: &Host) -> String {
    let report = serde_json::json!({
        "format": "tacet-check",
        "version": 1,
        "release": env!("CARGO_PKG_VERSION"),
        "mode": if host.driver.is_boot_mode { "boot" } else { "module" },
        "cpu_flaws": judge::flaws(host),
        "smt_leaks": judge::leaks_between_siblings(host),
        "obstacles": judge::obstacles(host),
        "guard_obstacle": judge::guard_obstacle(host),
        "warnings": warnings(host),
        "host": host,
    });
    format!("{report:#}\n")
}

/// Fails unless `new` has each key of `old`, at any depth, with a value of the same type.
#[cfg(test)]
pub fn assert_keys_kept(old: &serde_json::Value, new: &serde_json::Value) {
    for (key, old) in old.as_object().into_iter().flatten() {
        assert_eq!(new.get(key).map(std::mem::discriminant), Some(std::mem::discriminant(old)), "{key}");
        assert_keys_kept(old, &new[key]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    /// A released report, and today's report of the same machine.
    fn old_and_new(released: &str) -> [Value; 2] {
        let old: Value = serde_json::from_str(released).unwrap();
        let new = serde_json::from_str(&json(&serde_json::from_value(old["host"].clone()).unwrap())).unwrap();
        [old, new]
    }

    #[test]
    fn the_keys_of_released_reports_stay_with_their_types() {
        for released in [
            include_str!("../tests/released/ecfa5d44/check.json"),
            include_str!("../tests/released/5dc8a383/check.json"),
            include_str!("../tests/released/5dc8a383/check-after-crash.json"),
        ] {
            let [old, new] = old_and_new(released);
            assert_keys_kept(&old, &new);
            assert_eq!((&new["format"], &new["obstacles"]), (&old["format"], &old["obstacles"]));
        }
    }

    #[test]
    fn a_crash_that_release_5dc8a383_has_recorded_is_a_warning() {
        let [_, new] = old_and_new(include_str!("../tests/released/5dc8a383/check-after-crash.json"));
        assert!(new["warnings"].to_string().contains("the stage steering"), "{new}");
    }

    #[test]
    fn each_machine_gets_its_advice() {
        for (name, line) in [
            ("xeon", "layout:   this machine has SMT: use tacet on --siblings"),
            ("xeon", "steering: with siblings, Linux's other work is moved away"),
            ("xeon", "warning:  an idle Linux keeps IBRS on"),
            ("xeon", "driver:   not installed, and the headers are missing: dnf install kernel-devel-5.14.0-570"),
            ("epyc", "speed:    compute cores ask for the highest frequency that amd-pstate-epp allows"),
            ("hybrid", "cores:    0-19 are online; without --siblings, Linux would keep 0-1 and each further"),
            ("cloud", "verdict:  decoupled threads can run here"),
            ("secure-boot", "signed:   the kernel takes only signed modules; enrol DKMS's key once"),
        ] {
            let report = text(&Host::recorded(name));
            assert!(report.lines().any(|other| other.starts_with(line)), "{name}: {report}");
        }
    }

    #[test]
    fn the_advice_for_a_processor_that_leaks_has_the_option_that_it_needs() {
        let mut host = Host::recorded("xeon");
        host.processor.bugs = "mds mmio_stale_data".into();
        assert!(text(&host).contains("(MDS, MMIO stale data): use tacet on --siblings --accept-smt-risk if"));
    }

    #[test]
    fn boot_mode_is_named_and_gets_no_advice_for_the_module() {
        let mut host = Host::default();
        host.driver.loaded = Some(Loaded { cores: "1-3".into(), trust: "guarded".into(), ..Loaded::default() });
        host.driver.is_boot_mode = true;
        let report = text(&host);
        assert!(report.contains("\nmode:     boot mode") && report.contains("\nverdict:  decoupled threads can run"));
        assert!(["kprobes", "BTF", "(open)", "tacet on"].iter().all(|word| !report.contains(word)), "{report}");
        let report: serde_json::Value = serde_json::from_str(&json(&host)).unwrap();
        assert!(report["mode"] == "boot" && report["guard_obstacle"].is_null() && report["obstacles"][0].is_null());
    }

    #[test]
    fn the_verdict_knows_a_running_guard() {
        let mut host = Host::recorded("xeon");
        host.driver.loaded = Some(Loaded { trust: "guarded".into(), ..Loaded::default() });
        assert!(text(&host).contains("can run here; the guard keeps Linux"));
    }

    #[test]
    fn a_loaded_driver_names_its_own_cores() {
        let mut host = Host::recorded("hybrid");
        host.driver.loaded = Some(Loaded { cores: "3,5".into(), ..Default::default() });
        assert!(text(&host).contains("are online; threads can have 3,5\n"));
    }

    #[test]
    fn an_obstacle_takes_the_place_of_the_verdict() {
        let mut host = Host::recorded("xeon");
        host.cpus.present = "0".into();
        let report = text(&host);
        assert!(report.ends_with("\nobstacle: there is one core, and Linux needs it\n") && !report.contains("verdict"));
    }
}
