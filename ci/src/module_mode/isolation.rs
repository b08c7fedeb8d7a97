//! Reads the page tables of compute cores by QEMU's monitor. With Meltdown a program could read each page in them.

use crate::microkernel::monitor::Monitor;
use abi::{LATE_CORE_BYTES, LATE_ENTRY, LATE_IMAGE, LATE_IMAGE_BYTES};
use anyhow::{Result, bail, ensure};
use std::collections::BTreeSet;
use std::time::Duration;

const PAGE: u64 = 4096;
const APIC: u64 = 0xfee0_0000;

/// Fails unless the cores 1 and 2 map only the microkernel's image, their APIC, and memory of their own.
pub fn check(monitor: &mut Monitor) -> Result<()> {
    let [one, other] = [own_pages(&mappings(monitor, 1)?)?, own_pages(&mappings(monitor, 2)?)?];
    ensure!(one.is_disjoint(&other), "both cores map {:x?}", &one & &other);
    Ok(())
}

/// The lines `ADDRESS: PHYSICAL FLAGS` of a moment at which the core runs its program.
fn mappings(monitor: &mut Monitor, core: u32) -> Result<Vec<String>> {
    for _ in 0..300 {
        let lines = monitor
            .ask_lines(&format!("stop\ncpu {core}\ninfo registers\ninfo tlb\ncont\ninfo status"), "VM status")?;
        if lines.iter().any(|line| line.contains("CPL=3")) {
            return Ok(lines);
        }
        std::thread::sleep(Duration::from_millis(200));
    }
    bail!("core {core} never runs its program")
}

/// The physical pages in the kernel's half, without image and APIC. They must be the core's memory and its shared pages.
fn own_pages(mappings: &[String]) -> Result<BTreeSet<u64>> {
    let image = LATE_IMAGE + LATE_ENTRY..LATE_IMAGE + LATE_IMAGE_BYTES;
    let mut pages = BTreeSet::new();
    for line in mappings.iter().filter(|line| line.starts_with("ffff")) {
        let [address, physical, flags] = line.split_whitespace().collect::<Vec<_>>()[..] else {
            bail!("no mapping: {line}")
        };
        ensure!(!flags.contains('P'), "a large page is mapped: {line}");
        if !image.contains(&u64::from_str_radix(address.trim_end_matches(':'), 16)?) {
            pages.insert(u64::from_str_radix(physical, 16)?);
        }
    }
    pages.remove(&APIC);
    let pieces = pages.iter().filter(|&page| !pages.contains(&(page + PAGE))).count();
    ensure!(pieces == 2 && pages.len() as u64 * PAGE <= LATE_CORE_BYTES, "the core maps {pages:x?}");
    Ok(pages)
}

#[cfg(test)]
mod tests {
    #[test]
    fn one_page_of_linux_is_found() {
        let lines =
            [0x1000, 0x2000, 0x9000, 0x7000_0000].map(|page| format!("ffff8000{page:08x}: {page:016x} X---A---W"));
        assert!(super::own_pages(&lines[..3]).is_ok() && super::own_pages(&lines).is_err());
    }
}
