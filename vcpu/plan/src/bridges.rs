//! The NUMA nodes of PCI's host bridges (ACPI 6.5: 6.2.14, 6.5.5, 6.5.6; 20.2 for the encoding).
//!
//! Tacet does not run AML. But firmware mostly declares a bridge's bus and proximity domain as constants, or by methods that
//! only return one. Other bridges get their node from the DMAR, or none.

use abi::{MAX_ROOT_BUSES, RootBus};

use crate::numa::Numa;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bridge {
    pub segment: u16,
    pub bus: u8,
    /// The proximity domain.
    pub domain: u32,
}

const NAME: u8 = 0x08;
const METHOD: u8 = 0x14;
const RETURN: u8 = 0xa4;
const DEVICE: [u8; 2] = [0x5b, 0x82];
/// The ids PNP0A03 and PNP0A08, as numbers.
const HOST_BRIDGES: [u32; 2] = [0x030a_d041, 0x080a_d041];

/// The bridges of a DSDT whose segment, bus and domain are constants.
pub fn declared(dsdt: &[u8]) -> impl Iterator<Item = Bridge> {
    (0..dsdt.len()).filter_map(|at| device(&dsdt[at..])).filter_map(|(body, _)| {
        let value = |name| own_terms(body).find_map(|rest| definition(dsdt, rest, name));
        value(b"_HID").flatten().filter(|id| HOST_BRIDGES.contains(id))?;
        let [segment, bus] = [b"_SEG", b"_BBN"].map(|name| value(name).unwrap_or(Some(0)));
        Some(Bridge { segment: segment?.try_into().ok()?, bus: bus?.try_into().ok()?, domain: value(b"_PXM")?? })
    })
}

/// The content of a package that begins with its length, and the bytes after the package.
fn package(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (&first, rest) = bytes.split_first()?;
    let more = rest.get(..usize::from(first >> 6))?;
    let high = more.iter().rev().fold(0, |length, &byte| length << 8 | usize::from(byte));
    let length = if more.is_empty() { usize::from(first) } else { high << 4 | usize::from(first & 0xf) };
    Some((bytes.get(1 + more.len()..length)?, &bytes[length..]))
}

fn device(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    package(bytes.strip_prefix(&DEVICE)?).filter(|(body, _)| matches!(body.first(), Some(b'A'..=b'Z' | b'_' | b'\\')))
}

/// The rest of a device's body from each place on that is not inside another device.
fn own_terms(body: &[u8]) -> impl Iterator<Item = &[u8]> {
    core::iter::successors(Some(body), |&rest| device(rest).map(|(_, after)| after).or(rest.get(1..)))
}

/// `None`: the bytes do not begin with a definition of this name. `Some(None)`: its value is no constant.
fn definition(dsdt: &[u8], bytes: &[u8], name: &[u8; 4]) -> Option<Option<u32>> {
    match bytes.split_first()? {
        (&NAME, rest) => Some(constant(rest.strip_prefix(name)?)),
        (&METHOD, rest) => match package(rest)?.0.strip_prefix(name)? {
            [_, RETURN, value @ ..] => Some(constant(value).or_else(|| named(dsdt, value))),
            _ => Some(None),
        },
        _ => None,
    }
}

/// The constant of this name, if the table defines the name once.
fn named(dsdt: &[u8], name: &[u8]) -> Option<u32> {
    let mut values = (0..dsdt.len()).filter_map(|at| dsdt[at..].strip_prefix(&[NAME])?.strip_prefix(name));
    constant(values.next().filter(|_| name.len() == 4 && values.next().is_none())?)
}

fn constant(bytes: &[u8]) -> Option<u32> {
    match *bytes {
        [value @ (0 | 1), ..] | [0x0a, value, ..] => Some(value.into()),
        [0x0b, a, b, ..] => Some(u16::from_le_bytes([a, b]).into()),
        [0x0c, a, b, c, d, ..] => Some(u32::from_le_bytes([a, b, c, d])),
        _ => None,
    }
}

/// The root buses for Linux. The first bridge of a bus counts: firmware declares absent ones with a bus of others.
pub fn nodes(numa: &Numa, bridges: impl Iterator<Item = Bridge>) -> heapless::Vec<RootBus, MAX_ROOT_BUSES> {
    let mut buses = heapless::Vec::<RootBus, MAX_ROOT_BUSES>::new();
    for Bridge { segment, bus, domain } in bridges {
        let is_known = buses.iter().any(|known| (known.segment, known.bus) == (segment, bus));
        let Some(node) = numa.node_of_domain(domain).filter(|_| !is_known) else { continue };
        if buses.push(RootBus { segment, bus, node }).is_err() {
            log::warn!(
                "the devices behind bus {segment:04x}:{bus:02x} get no NUMA node: there are too many root buses"
            );
        }
    }
    if buses.is_empty() && numa.nodes() > 1 {
        log::warn!("PCI devices get no NUMA node: neither the DMAR nor constants of the DSDT tell it");
    }
    buses
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packaged(opening: &[u8], content: &[u8]) -> Vec<u8> {
        let length = content.len() + 2;
        [opening, &[0x40 | length as u8 & 0xf, (length >> 4) as u8], content].concat()
    }

    fn bridge(terms: &[&[u8]]) -> Vec<u8> {
        packaged(&DEVICE, &[b"PC01\x08_HID\x0c\x41\xd0\x0a\x08", &terms.concat()[..]].concat())
    }

    fn dsdt() -> Vec<u8> {
        let returns = |name: &[u8], value: &[u8]| packaged(&[METHOD], &[name, &[0, RETURN], value].concat());
        let inner = packaged(&DEVICE, b"SLOT\x08_PXM\x0a\x09");
        [
            bridge(&[b"\x08_PXM\x00"]),
            bridge(&[&inner, b"\x08_BBN\x0a\x80\x08_SEG\x01", &returns(b"_PXM", b"\x0a\x03")]),
            b"\x08BN02\x0a\xc0".to_vec(),
            bridge(&[&returns(b"_BBN", b"BN02"), b"\x08_PXM\x01"]),
            // The bus is in a field, the domain is computed, or there is none.
            bridge(&[&returns(b"_BBN", b"BB03"), b"\x08_PXM\x01"]),
            bridge(&[b"\x08_BBN\x0a\x40", &packaged(&[METHOD], b"_PXM\x00\xa0\x03\x01\xa4\x01")]),
            bridge(&[b"\x08_BBN\x0a\x20", &inner]),
        ]
        .concat()
    }

    #[test]
    fn only_bridges_with_constants_are_found() {
        let found = Vec::from_iter(declared(&dsdt()).map(|bridge| (bridge.segment, bridge.bus, bridge.domain)));
        assert_eq!(found, [(0, 0, 0), (1, 0x80, 3), (0, 0xc0, 1)]);
    }

    #[test]
    fn random_damage_is_survived() {
        let mut random = fastrand::Rng::with_seed(2);
        for _ in 0..3000 {
            let mut dsdt = dsdt();
            let at = random.usize(..dsdt.len());
            dsdt[at] = random.u8(..);
            assert!(declared(&dsdt[..random.usize(at..=dsdt.len())]).count() <= 6);
        }
    }
}
