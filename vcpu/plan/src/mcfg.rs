//! Reads ACPI's MCFG, which lists the configuration space of PCI Express (PCI Firmware 3.3, 4.1.2).

use core::ops::Range;

use abi::{Ecam, MAX_ECAMS};
use kcore::bytes::u64_at;

/// The configuration space of a machine without ECAM, which the root task reaches by the chipset's ports.
const BY_PORTS: Ecam = Ecam { address: 0, bytes: 256 << 20, segment: 0, first_bus: 0 };

/// The pieces of configuration space that Linux is told of.
pub fn pieces(mcfg: &[u8]) -> heapless::Vec<Ecam, MAX_ECAMS> {
    let mut all = ecams(mcfg);
    let pieces: heapless::Vec<_, MAX_ECAMS> = all.by_ref().take(MAX_ECAMS).collect();
    if let Some(Ecam { segment, first_bus, .. }) = all.next() {
        log::warn!("Linux does not get PCI from bus {segment:04x}:{first_bus:02x} on: there are too many ranges");
    }
    if pieces.is_empty() { [BY_PORTS].into_iter().collect() } else { pieces }
}

/// The memory of a piece. `None`: only ports reach it.
pub fn span(ecam: &Ecam) -> Option<Range<u64>> {
    (ecam.address != 0).then(|| ecam.address..ecam.address + ecam.bytes)
}

/// All pieces with plausible values.
pub fn ecams(mcfg: &[u8]) -> impl Iterator<Item = Ecam> {
    let entries = (44..).step_by(16).zip(mcfg.get(44..).unwrap_or(&[]).chunks(16));
    entries.filter_map(|(at, entry)| {
        let ecam = entry.try_into().ok().and_then(read);
        if ecam.is_none() {
            kcore::acpi::malformed("MCFG", at);
        }
        ecam
    })
}

fn read(entry: &[u8; 16]) -> Option<Ecam> {
    // The address is that of bus 0, even if the piece begins with another bus.
    let (base, first, last) = (u64_at(entry, 0)?, entry[10], entry[11]);
    let address = base.checked_add(u64::from(first) << 20)?;
    let bytes = (u64::from(last) + 1).checked_sub(first.into())? << 20;
    let segment = u16::from_le_bytes([entry[8], entry[9]]).into();
    let sound = base != 0 && base % (1 << 20) == 0 && bytes > 0 && address.checked_add(bytes).is_some();
    sound.then_some(Ecam { address, bytes, segment, first_bus: first.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mcfg(entries: &[(u64, u8, u8, u8)]) -> Vec<u8> {
        let entry = |&(address, segment, first, last): &(u64, _, _, _)| {
            [&address.to_le_bytes()[..], &[segment, 0, first, last, 0, 0, 0, 0]].concat()
        };
        [vec![0; 44], entries.iter().flat_map(entry).collect()].concat()
    }

    #[test]
    fn each_piece_has_its_segment_and_buses() {
        let found: Vec<_> = ecams(&mcfg(&[(0xb000_0000, 0, 0, 127), (0xb000_0000, 1, 128, 255)])).collect();
        let piece = |address, segment, first_bus| Ecam { address, bytes: 128 << 20, segment, first_bus };
        assert_eq!(found, [piece(0xb000_0000, 0, 0), piece(0xb800_0000, 1, 128)]);
        assert_eq!(pieces(&[])[..], [BY_PORTS]);
    }

    #[test]
    fn configuration_space_that_cannot_be_is_not_believed() {
        for bad in [(0, 0, 0, 255), (0x1234, 0, 0, 255), (0xb000_0000, 0, 9, 8), (u64::MAX << 20, 0, 0, 255)] {
            assert_eq!(ecams(&mcfg(&[bad])).count(), 0);
        }
    }
}
