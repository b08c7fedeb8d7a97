//! What the facts of a machine mean for compute cores.

use std::collections::BTreeSet;

use crate::arguments::On;
use crate::host::{Host, Loaded, numbers};

/// The register sets that the microkernel saves: `LATE_XCR0` of its interface.
const KNOWN_REGISTERS: u64 = 0xe_02ff;
const MAX_CPUS: u32 = 1024;
/// AMD's processors have INVLPGB since Zen 3. Linux does not show that flag.
const FAMILY_OF_ZEN_3: u32 = 25;

pub const CUT_SHORT: &str = "an earlier tacet on was cut short: run tacet off, and then tacet on";

fn those_that_apply<const N: usize>(cases: [(bool, &str); N]) -> Vec<String> {
    cases.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.into()).collect()
}

fn has_encrypted_memory(Host { processor, kernel, .. }: &Host) -> bool {
    // Linux hides the flag of SME unless it uses SME. A host shows the flag of SEV for the sake of its guests.
    let by_flags = processor.has("sme") || processor.has("sev") && processor.has("hypervisor");
    processor.has("tdx_guest") || kernel.logs_encryption.unwrap_or(by_flags)
}

/// The reasons for which `tacet on` refuses.
pub fn obstacles(host: &Host) -> Vec<String> {
    if host.driver.is_boot_mode {
        return Vec::new();
    }
    obstacles_of_machine(host).into_iter().chain(host.journal_error.clone()).chain(host.journal.obstacles()).collect()
}

/// The reasons for which the driver would not start, in the driver's own words.
pub fn obstacles_of_machine(host: &Host) -> Vec<String> {
    let Host { processor, cpus, kernel, driver, .. } = host;
    let highest = cpus.possible.rsplit(['-', ',']).next().and_then(|cpu| cpu.parse::<u32>().ok());
    let mut found = those_that_apply([
        (!processor.has("fsgsbase") || !processor.has("xsave"), "this processor lacks FSGSBASE or XSAVE"),
        (has_encrypted_memory(host), "compute cores cannot use encrypted memory (SME, SEV, TDX)"),
        (kernel.version.contains("PREEMPT_RT"), "the module is not tested with PREEMPT_RT: boot the ordinary kernel"),
        (processor.has("fred"), "the module is not tested with FRED: boot with fred=off"),
        (highest >= Some(MAX_CPUS), "this machine may have more than 1024 CPUs: boot with nr_cpus=1024"),
        (kernel.lacks_tsc_rate, "Linux could not measure the rate of the TSC: boot with tsc_early_khz=RATE"),
        (processor.xcr0 & !KNOWN_REGISTERS != 0, "this processor has registers that the microkernel does not know"),
        (numbers(&cpus.present).len() == 1, "there is one core, and Linux needs it"),
        (
            kernel.lacks_modules && driver.loaded.is_none(),
            "this kernel cannot load modules: boot one with CONFIG_MODULES",
        ),
        (
            !kernel.has_kprobes && !kernel.lacks_modules && driver.loaded.is_none(),
            "this kernel has no kprobes, by which the module finds its hooks: boot one with CONFIG_KPROBES",
        ),
        (driver.is_unfinished && driver.loaded.is_some(), CUT_SHORT),
    ]);
    found.extend(driver.loaded.as_ref().and_then(Loaded::fault).map(String::from));
    found.extend(driver.obstacle.clone());
    found
}

/// The reason for which there can be no guard. In boot mode Linux is a program of the microkernel, and needs none.
pub fn guard_obstacle(Host { processor, kernel, driver, .. }: &Host) -> Option<&'static str> {
    let has_invlpgb = processor.vendor == "AuthenticAMD" && processor.family >= FAMILY_OF_ZEN_3;
    if driver.is_boot_mode {
        None
    } else if !processor.has("svm") && !processor.has("vmx") {
        Some("the processor has neither SVM nor VMX, or they are switched off in the firmware's settings")
    } else if !processor.has("npt") && !processor.has("ept") {
        Some("the processor lacks nested paging")
    } else if has_invlpgb && kernel.can_broadcast_flushes && !kernel.has_option("tlbi=ipi") {
        Some("Linux flushes its TLBs by INVLPGB: boot with tlbi=ipi")
    } else {
        None
    }
}

/// The settings by which Linux would slow the rank on its sibling.
pub fn sibling_warnings(Host { processor, cpus, kernel, .. }: &Host) -> Vec<String> {
    // Enhanced and automatic IBRS have other words, and cost a sibling nothing.
    let has_ibrs = processor.vulnerabilities.get("spectre_v2").is_some_and(|text| text.starts_with("Mitigation: IBRS"));
    those_that_apply([
        (
            kernel.has_option("idle=poll"),
            "an idle Linux polls, which slows the rank on its sibling: boot without idle=poll",
        ),
        (
            cpus.wake_latency_us == Some(0),
            "a program holds /dev/cpu_dma_latency at 0, so an idle Linux polls and slows the rank on its sibling: \
             end that program, or change the profile of tuned",
        ),
        (
            has_ibrs && !cpus.idles_without_ibrs,
            "an idle Linux keeps IBRS on, which slows the rank on its sibling: boot with intel_idle.ibrs_off=1",
        ),
        (
            kernel.has_other_scheduler,
            "the module does not steer the tasks of sched_ext, so they run beside ranks: stop that scheduler",
        ),
    ])
}

/// The warnings for `tacet on` with these options.
pub fn warnings(host: &Host, options: &On) -> Vec<String> {
    if options.siblings {
        return sibling_warnings(host);
    }
    let wanted = numbers(options.cores.as_deref().unwrap_or_default());
    let is_split = |core: &&String| {
        let taken = numbers(core).into_iter().filter(|cpu| wanted.contains(cpu)).count();
        taken > 0 && taken < numbers(core).len()
    };
    let warning = |core| {
        format!(
            "--cores has only a part of the physical core with the CPUs {core}. Linux then works beside a rank, and \
             mpirun may fail while that part is taken: name whole cores, or use --siblings"
        )
    };
    Vec::from_iter(host.cpus.cores.iter().find(is_split).map(warning))
}

/// The first way in which a loaded driver differs from these options, such as "without --siblings". `group` is the number
/// of their group. `linux_cpu` names the CPU that stands for another one: with siblings `--cores` may name either CPU of
/// a core.
pub fn difference(loaded: &Loaded, options: &On, group: Option<u32>, linux_cpu: impl Fn(u32) -> u32) -> Option<String> {
    let cores_of = |list: &str| BTreeSet::from_iter(numbers(list).into_iter().map(&linux_cpu));
    let has_cores = match (options.cores.as_deref(), loaded.named_cores()) {
        (Some(wanted), named) => Some(wanted) == named || cores_of(wanted) == cores_of(named.unwrap_or(&loaded.cores)),
        (None, named) => named.is_none(),
    };
    let with = |option: &str, value: Option<String>| match value {
        Some(value) => format!("with {option} {value}").trim_end().to_owned(),
        None => format!("without {option}"),
    };
    let (has_siblings, has_guard) = (loaded.has_siblings(), loaded.trust != "open");
    let differences = [
        (has_siblings != options.siblings).then(|| with("--siblings", has_siblings.then(String::new))),
        (has_guard != options.wants_guard()).then(|| with("--guarded", has_guard.then(String::new))),
        (!has_cores).then(|| with("--cores", loaded.named_cores().map(String::from))),
        (loaded.named_group() != group).then(|| with("--group", loaded.named_group().map(|group| group.to_string()))),
        (loaded.admits_all() != options.all_users).then(|| with("--all-users", loaded.admits_all().then(String::new))),
    ];
    differences.into_iter().flatten().next()
}

/// The flaws for which the module's main.c asks for `--accept-cpu-flaws`.
pub fn flaws(Host { processor, .. }: &Host) -> Vec<String> {
    let has = |bug| processor.has_bug(bug);
    those_that_apply([(has("cpu_meltdown"), "Meltdown"), (has("l1tf"), "L1TF"), (has("mds"), "MDS")])
}

/// What the flaws of the processor mean, and the option that accepts them.
pub fn words_on_flaws(host: &Host) -> Option<String> {
    let flaws = flaws(host).join(", ");
    (!flaws.is_empty()).then(|| {
        format!(
            "by this processor's flaws ({flaws}) a decoupled program could read the microkernel's memory, and data that \
             Linux has left in its core: add --accept-cpu-flaws if the site accepts that"
        )
    })
}

pub fn require_consent(host: &Host, options: &On) -> anyhow::Result<()> {
    words_on_flaws(host).filter(|_| !options.accept_cpu_flaws).map_or(Ok(()), |words| Err(anyhow::anyhow!(words)))
}

/// The side channels for which the module's siblings.c asks for `--accept-smt-risk`.
pub fn leaks_between_siblings(Host { processor, .. }: &Host) -> Vec<String> {
    let has = |bug| processor.has_bug(bug);
    those_that_apply([
        (has("mds") && !has("msbds_only"), "MDS"),
        (has("taa") && processor.has("rtm"), "TAA"),
        (has("l1tf"), "L1TF"),
        (has("mmio_stale_data"), "MMIO stale data"),
        (has("retbleed") && !processor.has("stibp"), "Retbleed"),
    ])
}

/// Whether the module's speed.c can undo that Linux slows offline CPUs down under this driver of cpufreq.
pub fn can_set_speed(host: &Host, driver: &str) -> bool {
    ["intel_pstate", "intel_cpufreq", "acpi-cpufreq"].contains(&driver)
        || driver.starts_with("amd-pstate") && host.processor.has("cppc")
}

pub fn command_for_headers(host: &Host) -> String {
    match host.package_manager.as_str() {
        "dnf" => format!("dnf install kernel-devel-{}", host.kernel.release),
        "zypper" => "zypper install kernel-default-devel".into(),
        _ => format!("apt install linux-headers-{}", host.kernel.release),
    }
}

/// The message for a kernel without the module.
pub fn no_driver(host: &Host) -> String {
    let (command, release) = (command_for_headers(host), &host.kernel.release);
    format!(
        "this kernel has no driver: {command} decouple-dkms, or install a package of the module for Linux {release}"
    )
}

pub fn advice_on_signing(host: &Host) -> String {
    let certificate = &host.signing.certificate;
    format!("the kernel takes only signed modules; enrol DKMS's key once, and restart: mokutil --import {certificate}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changed(name: &str, change: impl FnOnce(&mut Host)) -> Host {
        let mut host = Host::recorded(name);
        change(&mut host);
        host
    }

    #[test]
    fn the_usual_machines_have_no_obstacle() {
        for name in ["xeon", "epyc", "hybrid", "cloud", "secure-boot"] {
            assert_eq!(obstacles(&Host::recorded(name)), [""; 0], "{name}");
        }
    }

    #[test]
    fn each_refusal_of_the_module_is_foreseen_in_its_words() {
        let hosts = [
            changed("xeon", |host| host.processor.flags = "xsave".into()),
            changed("epyc", |host| host.kernel.logs_encryption = Some(true)),
            changed("xeon", |host| host.kernel.version = "#1 SMP PREEMPT_RT Debian".into()),
            changed("hybrid", |host| host.processor.flags += " fred"),
            changed("epyc", |host| host.cpus.possible = "0-1024".into()),
            changed("cloud", |host| host.kernel.lacks_tsc_rate = true),
            changed("xeon", |host| host.processor.xcr0 |= 1 << 20),
        ];
        let found: Vec<String> = hosts.iter().flat_map(obstacles).collect();
        let main = include_str!("../../../linux-guest-patches/module/main.c");
        let refusals = main.lines().filter_map(|line| line.trim().strip_prefix("return \"")?.strip_suffix("\";"));
        assert_eq!(found[..found.len() - 1], refusals.collect::<Vec<_>>());
        assert!(include_str!("../../../linux-guest-patches/module/core/launch.c").contains(&found[found.len() - 1]));
        assert!(include_str!("../../../vcpu/abi/src/late.rs").contains("LATE_XCR0: u64 = 0xe_02ff;"));
    }

    #[test]
    fn a_kernel_without_modules_and_a_killed_start_are_obstacles() {
        let mut host = changed("cloud", |host| host.kernel.lacks_modules = true);
        assert!(obstacles(&host)[0].contains("CONFIG_MODULES"));
        // Boot mode's driver is a part of its kernel.
        host.driver.loaded = Some(Loaded::default());
        assert_eq!(obstacles(&host), [""; 0]);
        host.driver.is_unfinished = true;
        assert_eq!(obstacles(&host), [CUT_SHORT]);
    }

    #[test]
    fn a_kernel_without_kprobes_is_an_obstacle() {
        assert!(obstacles(&changed("cloud", |host| host.kernel.has_kprobes = false))[0].contains("CONFIG_KPROBES"));
    }

    #[test]
    fn siblings_are_as_wanted_only_on_the_same_physical_cores() {
        let layout = Some("siblings".into());
        let loaded = Loaded { cores: "3,5".into(), layout, trust: "open".into(), ..Loaded::default() };
        let is_same = |cores: &str| {
            let options = On { siblings: true, cores: Some(cores.into()), ..On::default() };
            difference(&loaded, &options, None, |cpu| cpu & !1).is_none()
        };
        assert_eq!(["3,5", "2,4", "2-5", "1,3,5", "3"].map(is_same), [true, true, true, false, false]);
    }

    #[test]
    fn a_difference_is_named_by_its_option_and_a_moved_core_is_none() {
        let parameters = [("cores", "2-3"), ("group", "7")].map(|(name, value)| (name.into(), value.into())).into();
        let loaded = Loaded { cores: "2".into(), trust: "open".into(), parameters, ..Loaded::default() };
        let same = || On { cores: Some("2,3".into()), ..On::default() };
        for (options, group, expected) in [
            (same(), Some(7), None),
            (same(), None, Some("with --group 7")),
            (On { all_users: true, ..same() }, Some(7), Some("without --all-users")),
            (On::default(), Some(7), Some("with --cores 2-3")),
            (On { siblings: true, ..same() }, Some(7), Some("without --siblings")),
            (On { iommu: true, ..same() }, Some(7), Some("without --guarded")),
        ] {
            assert_eq!(difference(&loaded, &options, group, |cpu| cpu).as_deref(), expected);
        }
    }

    #[test]
    fn each_leak_that_the_module_knows_is_foreseen() {
        let source = include_str!("../../../linux-guest-patches/module/core/siblings.c");
        let bugs = source.split("X86_BUG_").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0.to_lowercase()));
        let bugs = Vec::from_iter(bugs.filter(|bug| bug != "msbds_only"));
        let leaks = |bugs: &str, flags: &str| {
            let host =
                changed("xeon", |host| (host.processor.bugs, host.processor.flags) = (bugs.into(), flags.into()));
            leaks_between_siblings(&host).len()
        };
        assert!(!bugs.is_empty() && bugs.iter().all(|bug| leaks(bug, "rtm") == 1), "{bugs:?}");
        assert_eq!(leaks("mds msbds_only taa retbleed spectre_v2", "stibp"), 0);
    }

    #[test]
    fn a_processor_with_a_flaw_that_linux_guards_against_needs_consent() {
        let with = |bugs: &str| changed("epyc", |host| host.processor.bugs = bugs.into());
        let source = include_str!("../../../linux-guest-patches/module/main.c");
        let bugs = source.split("X86_BUG_").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0.to_lowercase()));
        let hosts = Vec::from_iter(bugs.map(|bug| with(&bug)));
        assert_eq!(Vec::from_iter(hosts.iter().flat_map(flaws)), ["Meltdown", "L1TF", "MDS"]);
        for host in hosts {
            assert!(require_consent(&host, &On::default()).unwrap_err().to_string().contains("--accept-cpu-flaws"));
            assert!(require_consent(&host, &On { accept_cpu_flaws: true, ..On::default() }).is_ok());
        }
        assert!(require_consent(&with("spectre_v2"), &On::default()).is_ok());
    }

    #[test]
    fn without_the_log_the_flags_tell_of_encryption() {
        let is_refused = |name, flag| {
            let host = changed(name, |host| {
                host.kernel.logs_encryption = None;
                host.processor.flags += flag;
            });
            !obstacles(&host).is_empty()
        };
        assert_eq!(
            [is_refused("epyc", " sme"), is_refused("cloud", " sev"), is_refused("epyc", " sev")],
            [true, true, false]
        );
    }

    #[test]
    fn the_guard_needs_virtualisation_and_flushes_by_interrupt() {
        assert_eq!(guard_obstacle(&Host::recorded("xeon")), None);
        assert!(
            guard_obstacle(&changed("cloud", |host| host.processor.flags.clear())).unwrap().contains("neither SVM")
        );
        assert!(guard_obstacle(&Host::recorded("epyc")).unwrap().contains("tlbi=ipi"));
        assert_eq!(guard_obstacle(&changed("epyc", |host| host.kernel.options.push("tlbi=ipi".into()))), None);
    }

    #[test]
    fn siblings_are_warned_of_a_linux_that_polls_or_keeps_ibrs() {
        let says = |host: Host, text| matches!(&sibling_warnings(&host)[..], [only] if only.contains(text));
        assert!(says(Host::recorded("xeon"), "intel_idle.ibrs_off=1"));
        assert!(says(changed("epyc", |host| host.kernel.options.push("idle=poll".into())), "without idle=poll"));
        assert!(says(changed("epyc", |host| host.cpus.wake_latency_us = Some(0)), "cpu_dma_latency"));
        assert!(says(changed("epyc", |host| host.kernel.has_other_scheduler = true), "sched_ext"));
        for host in [changed("xeon", |host| host.cpus.idles_without_ibrs = true), Host::recorded("hybrid")] {
            assert_eq!(sibling_warnings(&host), [""; 0]);
        }
        assert_eq!(warnings(&Host::recorded("xeon"), &On::default()), [""; 0]);
    }

    #[test]
    fn half_a_core_gets_a_warning() {
        let with =
            |cores: &str| warnings(&Host::recorded("hybrid"), &On { cores: Some(cores.into()), ..On::default() });
        assert!(with("3-5")[0].contains("the CPUs 2-3"));
        assert_eq!(with("2-5,13"), [""; 0]);
    }
}
