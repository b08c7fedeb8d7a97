//! The machine addresses that Linux may map beside its memory. Only AML tells where devices and the firmware's data lie,
//! so Linux gets everything but RAM and the registers by which it could reach RAM or cores.

use core::ops::Range;

use abi::{MAX_IOAPICS, MAX_UNTYPED, MAX_WINDOWS, Window};

use crate::iommu::MAX_UNITS;
use crate::span::without;

/// The local APIC's registers, and the addresses of message interrupts.
const APICS: Range<u64> = 0xfee0_0000..0xfef0_0000;
const PAGE: u64 = 4096;

pub type Windows = heapless::Vec<Range<u64>, MAX_WINDOWS>;

/// `end`: the end of the machine addresses. `units`: the registers of the IOMMUs.
pub fn beside(end: u64, ram: &[Window], ioapics: &[u32], units: impl Iterator<Item = Range<u64>>) -> Windows {
    let ram = ram.iter().take(MAX_UNTYPED + 1).map(|ram| ram.address..ram.address.saturating_add(ram.bytes));
    let ioapics = ioapics.iter().take(MAX_IOAPICS).map(|&address| u64::from(address) & !(PAGE - 1));
    let kept: heapless::Vec<_, { MAX_UNTYPED + MAX_IOAPICS + MAX_UNITS + 2 }> =
        ram.chain(ioapics.map(|page| page..page + PAGE)).chain(units.take(MAX_UNITS)).chain([APICS]).collect();
    let mut windows = Windows::new();
    for span in without(0..end, &kept) {
        if let Err(span) = windows.push(span) {
            log::warn!("Linux does not get the devices at {span:#x?}: their memory is in too many pieces");
        }
    }
    windows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn linux_gets_all_but_ram_and_the_controllers() {
        let ram = [(1 << 32, 1 << 36), (0, 0x9f000), (0x10_0000, 0x7fe0_0000), (0, 0)];
        let ram = ram.map(|(address, bytes)| Window { address, bytes });
        let windows = beside(1 << 46, &ram, &[0xfec0_0000, 0xfec0_1400], core::iter::once(0xfed9_0000..0xfed9_1000));
        let expected = [
            0x9f000..0x10_0000,
            0x7ff0_0000..0xfec0_0000,
            0xfec0_2000..0xfed9_0000,
            0xfed9_1000..0xfee0_0000,
            0xfef0_0000..1 << 32,
            17 << 32..1 << 46,
        ];
        assert_eq!(windows[..], expected);
    }
}
