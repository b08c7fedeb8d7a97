use std::fs;
use std::ops::Range;

use super::*;

/// An ACPI table whose entries begin at this offset.
fn table(offset: usize, entries: impl Iterator<Item = Vec<u32>>) -> Vec<u8> {
    vec![0; offset].into_iter().chain(entries.flatten().flat_map(u32::to_le_bytes)).collect()
}

/// A machine with this memory, whose nodes begin at these addresses and have equal shares of the CPUs.
fn server(cpus: u32, ram: Vec<Range<u64>>, nodes: &[u64]) -> Facts {
    let mut facts = Facts::default();
    let ends = nodes[1..].iter().copied().chain(ram.last().map(|last| last.end));
    let memory = nodes.iter().zip(ends).zip(0..).map(|((&start, end), node)| {
        let [start, bytes] = [start, end - start].map(|number| [number as u32, (number >> 32) as u32]);
        let [low, high] = [node << 16, node >> 16];
        vec![0x2801 | low, high, start[0], start[1], bytes[0], bytes[1], 0, 1, 0, 0]
    });
    let cores = (0..cpus).map(|id| vec![0x1802, id * nodes.len() as u32 / cpus, id, 1, 0, 0]);
    let tables = [
        ("APIC", table(44, (0..cpus).map(|id| vec![0x1009, id, 1, id]))),
        ("FACP", table(76, [vec![0x508]].into_iter())),
        ("SRAT", table(48, cores.chain(memory))),
        ("MCFG", table(44, [vec![0xe000_0000, 0, 0xff00_0000, 0]].into_iter())),
    ];
    facts.tables.extend(tables.map(|(name, bytes)| (name.into(), bytes)));
    (facts.ram, facts.flags) = (ram, FEATURES.join(" "));
    facts
}

fn small_server() -> Facts {
    server(4, vec![1 << 20..2 << 30, 4 << 30..6 << 30], &[0])
}

fn lines(facts: &Facts, label: &str) -> String {
    let lines = forecast(facts).unwrap().into_iter().filter(|line| line.0 == label);
    lines.map(|(_, text)| text + "\n").collect()
}

fn numbers(text: &str) -> Vec<u64> {
    text.split([' ', ',']).filter_map(|word| word.parse().ok()).collect()
}

#[test]
fn published_servers_keep_their_nodes_and_95_percent_of_their_memory() {
    let address = |pages: &str| u64::from_str_radix(pages, 16).unwrap() << 12;
    let paragraphs = Vec::from_iter(include_str!("../../tests/servers.txt").split("\n\n").skip(1));
    assert!(paragraphs.len() >= 8);
    for paragraph in paragraphs {
        let [name, cpus, ram, nodes] = Vec::from_iter(paragraph.lines())[..] else { panic!("{paragraph}") };
        let ram =
            ram.split(' ').flat_map(|range| range.split_once('-')).map(|(start, end)| address(start)..address(end));
        let nodes = Vec::from_iter(nodes.split(' ').map(address));
        let facts = server(cpus.parse().unwrap(), ram.collect(), &nodes);
        assert_eq!(lines(&facts, "obstacle"), "", "{name}");
        let [linux, all] = numbers(&lines(&facts, "memory"))[..] else { panic!("{name}") };
        assert!(linux * 100 >= all * 95, "{name}: {linux} of {all} MiB");
        let shares = numbers(&lines(&facts, "nodes"));
        assert_eq!(shares.len(), nodes.len(), "{name}");
        assert!(shares.iter().min().unwrap() * 100 >= shares.iter().max().unwrap() * 95, "{name}: {shares:?}");
    }
}

#[test]
fn each_obstacle_is_named() {
    type Change = fn(&mut Facts);
    let cases: [(Change, &str); 6] = [
        (|facts| facts.ram[0].start = 2 << 20, "at 1 MiB"),
        (|facts| facts.ram = vec![0..1 << 19, 1 << 20..96 << 20], "too little memory"),
        (|facts| drop(facts.tables.remove("APIC")), "no MADT"),
        (|facts| drop(facts.tables.remove("FACP")), "no timer"),
        (|facts| facts.has_vmbus = true, "Azure and Hyper-V"),
        (|facts| facts.flags.clear(), "lacks fsgsbase"),
    ];
    assert_eq!(lines(&small_server(), "obstacle"), "");
    for (change, words) in cases {
        let mut facts = small_server();
        change(&mut facts);
        assert!(lines(&facts, "obstacle").contains(words), "{words}");
    }
}

#[test]
fn a_rented_machine_without_an_mcfg_has_no_obstacle() {
    let mut facts = small_server();
    facts.tables.remove("MCFG");
    assert_eq!(lines(&facts, "obstacle"), "");
}

#[test]
fn only_a_processor_with_a_gap_is_told_to_need_consent() {
    use plan::processor::{Processor, feature};
    let warnings = |maker: &[u8; 4], signature, bugs: &str, srso: &str| {
        let mut cpuid = Processor::default().with(feature::AMD_IBPB).with(feature::AMD_STIBP);
        (cpuid.leaves[0][1], cpuid.leaves[1][0]) = (u32::from_le_bytes(*maker), signature);
        let vulnerabilities = [("spec_rstack_overflow".into(), srso.into())].into();
        let linux = crate::host::Processor { bugs: bugs.into(), vulnerabilities, ..Default::default() };
        let mut facts = small_server();
        facts.set_processor(facts::with_findings(cpuid, &linux));
        lines(&serde_json::from_slice(&serde_json::to_vec(&facts).unwrap()).unwrap(), "warning")
    };
    assert!(warnings(b"Genu", 0x4_06f1, "cpu_meltdown", "").contains("has Meltdown"));
    assert!(warnings(b"Auth", 0xa1_0f11, "srso", "Vulnerable: Safe RET, no microcode").contains("has SRSO"));
    for without_gap in [warnings(b"Genu", 0x8_06f8, "", ""), warnings(b"Auth", 0xa1_0f11, "srso", "Vulnerable")] {
        assert!(!without_gap.contains("accept-cpu-flaws") && !without_gap.contains("not know"), "{without_gap}");
    }
    assert!(lines(&small_server(), "warning").contains("save it again"));
}

#[test]
fn the_facts_of_sysfs_are_judged_after_they_were_saved() {
    let sys = tempfile::tempdir().unwrap();
    let write = |path: &str, bytes: &[u8]| {
        fs::create_dir_all(sys.path().join(path).parent().unwrap()).unwrap();
        fs::write(sys.path().join(path), bytes).unwrap();
    };
    small_server().tables.iter().for_each(|(name, bytes)| write(&format!("firmware/acpi/tables/{name}"), bytes));
    fs::rename(sys.path().join("firmware/acpi/tables/APIC"), sys.path().join("firmware/acpi/tables/APIC1")).unwrap();
    for (name, text) in [("start", "0x100000\n"), ("end", "0x800fffff\n"), ("type", "System RAM\n")] {
        write(&format!("firmware/memmap/0/{name}"), text.as_bytes());
    }
    write("bus/pci/devices/0000:3b:00.0/config", &table(8, [[vec![0x0107 << 16], vec![0; 13]].concat()].into_iter()));
    std::os::unix::fs::symlink("../aacraid", sys.path().join("bus/pci/devices/0000:3b:00.0/driver")).unwrap();
    write("saved", &serde_json::to_vec(&Facts::read(sys.path()).unwrap()).unwrap());
    let from = |name| run(&Forecast { boot_mode: true, save: None, from: Some(sys.path().join(name)) });
    let (report, _) = from("saved").unwrap();
    assert!(report.contains(" of 2048 MiB") && report.contains("driver aacraid of the disk controller"), "{report}");
    assert!(!Facts::read(sys.path()).unwrap().has_vmbus);
    write("bus/vmbus/devices/disk", b"");
    assert!(Facts::read(sys.path()).unwrap().has_vmbus);
    assert!(from("firmware/memmap/0/type").unwrap_err().to_string().contains("no file of tacet check --save"));
}

#[test]
fn saving_replaces_no_file() {
    let (file, facts) = (tempfile::NamedTempFile::new().unwrap(), Facts::default());
    facts.save(file.path()).and_then(|()| facts.save(file.path())).unwrap();
    for text in [r#"{"format":"tacet-machine","version":2}"#, "notes"] {
        std::fs::write(&file, text).unwrap();
        assert!(facts.save(file.path()).unwrap_err().to_string().contains("name a new file"));
        assert_eq!(std::fs::read_to_string(&file).unwrap(), text);
    }
}
