//! `tacet check --boot-mode`: makes the root task's plan for a machine that still runs its own Linux.

mod facts;
mod lines;
#[cfg(test)]
mod tests;

use std::ops::RangeInclusive;

use anyhow::{Context, Result};
use kcore::acpi::Platform;
use kcore::memory_map::{self, FreeRegions};
use plan::defences::Defences;
use plan::memory::Use;
use plan::options::Reason;
use plan::{Machine, Plan};

use crate::arguments::Forecast;
use facts::{Facts, Function};

/// GRUB loads the microkernel here, and the boot archive behind it. The sizes are rounded up from today's.
const LOADED: std::ops::Range<u64> = 1 << 20..64 << 20;
const MICROKERNEL_BYTES: u64 = 4 << 20;
const LINUX_BYTES: u64 = 64 << 20;
/// The word of `mk image --disk` that changes the plan.
const WORDS: &[u8] = b"tacet.crash=192M";
const FEATURES: [&str; 3] = ["pdpe1gb", "fsgsbase", "constant_tsc"];
/// PCI's classes with the drivers that the guest Linux has for them, by their names in sysfs.
const DRIVERS: [(RangeInclusive<u32>, &str, &str); 3] = [
    (0x100..=0x1ff, "disk controller", "nvme ahci ata_piix megaraid_sas mpt3sas mpi3mr smartpqi hpsa virtio-pci"),
    (0xc04..=0xc04, "Fibre Channel adapter", ""),
    (
        0x200..=0x2ff,
        "network card",
        "e1000 e1000e igb igc ixgbe ixgbevf i40e ice r8169 tg3 bnxt_en mlx4_core mlx5_core ena efa gve gvnic vmxnet3 virtio-pci",
    ),
];

type Line = (&'static str, String);

/// The report, and whether boot mode would start.
pub fn run(options: &Forecast) -> Result<(String, bool)> {
    let facts = options.from.as_deref().map_or_else(Facts::of_this_machine, Facts::load)?;
    if let Some(file) = &options.save {
        facts.save(file).with_context(|| format!("--save {}", file.display()))?;
    }
    let mut lines = forecast(&facts)?;
    let starts = lines.iter().all(|(label, _)| *label != "obstacle");
    let verdict = match (facts.has_secure_boot, defences(&facts).map(|defences| defences.gap())) {
        (true, _) => "boot mode starts only after you have followed the warning of Secure Boot",
        (false, Some(None)) => "boot mode would start, if its disk has a driver",
        (false, _) => "boot mode would start with tacet.accept-cpu-flaws, if its disk has a driver",
    };
    lines.extend(starts.then(|| ("verdict", verdict.into())));
    // A file's text must not reach the terminal as control characters.
    let printable = |(label, text): Line| (label, plumbing::text::escaped(text));
    Ok((crate::report::table(lines.into_iter().map(printable)), starts))
}

fn forecast(facts: &Facts) -> Result<Vec<Line>> {
    let (planned, logged) = lines::collect(|| planned(facts))?;
    let mut lines = vec![("machine", facts.product.clone())];
    lines.extend(logged);
    lines.extend(planned.unwrap_or_else(|obstacle| vec![("obstacle", obstacle)]));
    lines.extend(DRIVERS.into_iter().flat_map(|drivers| without_driver(&facts.functions, drivers)));
    if facts.has_secure_boot {
        lines.push(("warning", "Secure Boot is on: switch it off in the firmware's setup".into()));
    }
    if facts.has_vmbus {
        let text =
            "Azure and Hyper-V offer disks and cards by VMBus, for which boot mode has no driver: use the module";
        lines.push(("obstacle", text.into()));
    }
    lines.extend(on_defences(facts));
    let lacking = FEATURES.into_iter().filter(|feature| !facts.flags.split(' ').any(|flag| flag == *feature));
    lines.extend(lacking.map(|feature| ("obstacle", format!("the processor lacks {feature}: use the module"))));
    Ok(lines)
}

fn defences(facts: &Facts) -> Option<Defences> {
    facts.processor().map(|processor| Defences::choose(&processor, true))
}

fn on_defences(facts: &Facts) -> Vec<Line> {
    let Some(defences) = defences(facts) else {
        return vec![("warning", "the file does not tell which defences the processor needs: save it again".into())];
    };
    let unknown = (!defences.knows_processor()).then(|| plan::defences::UNKNOWN.to_owned());
    let gap = defences.gap().map(|flaw| Reason::Flaw(flaw).to_string());
    unknown.into_iter().chain(gap).map(|text| ("warning", text)).collect()
}

fn without_driver(functions: &[Function], (classes, what, known): (RangeInclusive<u32>, &str, &str)) -> Vec<Line> {
    let unknown = |function: &Function| {
        let driver = function.driver.as_ref().filter(|_| classes.contains(&(function.header[2] >> 16)))?;
        let text = format!("the guest Linux lacks the driver {driver} of the {what} {}", function.name);
        (!known.split(' ').any(|name| name == driver)).then_some(("warning", text))
    };
    functions.iter().filter_map(unknown).collect()
}

/// The memory that the microkernel would pass on, largest first.
fn free_memory(facts: &Facts) -> Result<Vec<abi::Window>, String> {
    let mut free = FreeRegions::default();
    facts.ram.iter().for_each(|ram| free.add(ram.start..ram.end.min(memory_map::END)));
    if !free.regions().iter().any(|ram| ram.start <= LOADED.start && LOADED.start + MICROKERNEL_BYTES <= ram.end) {
        return Err("the firmware uses the memory at 1 MiB, where GRUB must load the microkernel".into());
    }
    if facts.ram.iter().any(|ram| ram.end > memory_map::END) {
        log::warn!("the memory above {} TiB stays unused", memory_map::END >> 40);
    }
    free.remove(0..LOADED.end);
    let mut windows = Vec::from_iter(free.regions().iter().cloned().map(abi::Window::from));
    windows.sort_by_key(|window| std::cmp::Reverse(window.bytes));
    Ok(windows)
}

fn planned(facts: &Facts) -> Result<Vec<Line>, String> {
    let [madt, fadt, srat, slit, mcfg, dmar, ivrs] = facts::TABLES.map(|name| facts.table(name));
    let platform = Platform::read(madt, fadt, dmar).map_err(|error| format!("ACPI: {error}"))?;
    platform.timer.ok_or("ACPI's FADT names no timer")?;
    if platform.cores_left_out > 0 {
        log::warn!("{} CPUs beyond the first {} stay off", platform.cores_left_out, abi::MAX_CORES);
    }
    let machine = Machine {
        cores: &platform.cores,
        free: &free_memory(facts)?,
        address_bits: 52,
        ram: &Vec::from_iter(facts.ram.iter().cloned().map(abi::Window::from)),
        ioapics: &Vec::from_iter(platform.ioapics.iter().map(|ioapic| ioapic.address as u32)),
        srat,
        slit,
        mcfg,
        dmar,
        ivrs,
        image_bytes: LINUX_BYTES,
    };
    let plan =
        plan::options::parse(WORDS, platform.cores.len() as u64).and_then(|options| Plan::make(&machine, &options));
    Ok(summary(facts, &plan.map_err(|reason| reason.to_string())?))
}

fn summary(facts: &Facts, plan: &Plan) -> Vec<Line> {
    let all = facts.ram.iter().fold(0, |sum: u64, ram| sum.saturating_add(ram.end.saturating_sub(ram.start)));
    let of_node = |node| plan.memory.of(Use::Linux).filter(move |part| usize::from(part.node) == node);
    let nodes =
        (0..plan.numa.nodes()).map(|node| (of_node(node).map(|part| part.bytes()).sum::<u64>() >> 20).to_string());
    let linux = plan.memory.bytes(Use::Linux) >> 20;
    let mut lines = vec![
        ("memory", format!("Linux gets about {linux} of {} MiB", all >> 20)),
        ("nodes", format!("{} MiB", Vec::from_iter(nodes).join(", "))),
    ];
    lines.extend(plan.units.as_ref().err().map(|reason| ("warning", format!("devices are not confined: {reason}"))));
    lines
}
