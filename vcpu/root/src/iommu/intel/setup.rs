//! Makes the tables for all units, and switches the units on.

use core::ops::Range;

use abi::{MAX_MSI, PINS, RootBoot};
use plan::iommu::dmar::Dmar;

use super::abilities::Abilities;
use super::tables::{self as lookup, FORGET_BYTES, forget_all};
use super::unit::{Setup, Unit, write_back};
use crate::iommu::PAGE;
use crate::iommu::failure::Failure;
use crate::iommu::lend::{Devices, LINUX, Lender};
use crate::iommu::pages::{Pages, TABLES};
use crate::iommu::refusals::listen;
use crate::iommu::translation::{Tables, pages_for};
use crate::iommu::unit::Unit as _;

/// Number of context tables for buses with lent devices.
const LENDING_BUSES: u64 = 64;
/// Entries of the table of interrupts, and its pages.
const ENTRIES: u64 = (MAX_MSI as u64 + PINS).next_power_of_two();
const INTERRUPT_PAGES: u64 = ENTRIES * 16 / PAGE;

/// Confines devices to these spans of memory. Returns whether they are also confined to Linux's
/// interrupts. `blocked`: see [`Unit::enable`].
pub fn set_up(boot: &RootBoot, dmar: &Dmar, spans: &[Range<u64>], blocked: bool) -> Result<(bool, Lender), Failure> {
    // SAFETY: `confine` has mapped the registers of all that the firmware describes.
    let units = || (0..dmar.units.len() as u64).map(|number| unsafe { Unit::numbered(number) });
    let mut abilities = Abilities::ALL;
    abilities.interrupts = dmar.interrupts;
    for unit in units() {
        let (cap, ecap) = unit.capabilities();
        abilities = abilities.with(cap, ecap)?;
    }
    // The units must use the same mode as the APICs (IRTA, EIME).
    abilities.wide &= boot.x2apic != 0;
    let (mut setup, lender) = make_tables(spans, &abilities)?;
    setup.message = listen::<Unit>(dmar.units.len() as u64)?;
    units().try_for_each(|unit| unit.enable(&setup, blocked))?;
    Ok((abilities.interrupts, lender))
}

fn make_tables(spans: &[Range<u64>], abilities: &Abilities) -> Result<(Setup, Lender), Failure> {
    let form = abilities.form(spans.iter().map(|span| span.end).max().unwrap_or(0))?;
    let count = 2 + INTERRUPT_PAGES + 1 + LENDING_BUSES + pages_for(spans);
    let mut pages = Pages::of_units(count)?;
    let (queue, interrupts, buses) = (pages.take(1), pages.take(INTERRUPT_PAGES), pages.take(1));
    let devices = pages.take(1 + LENDING_BUSES);

    queue.all[0].as_chunks_mut::<{ FORGET_BYTES as usize / 8 }>().0.fill(forget_all(abilities.interrupts));
    let mut tables = Tables::new(pages.all, pages.at, form);
    let translation = tables.begin()?;
    spans.iter().try_for_each(|span| tables.allow(translation, span))?;
    let linux = tables.reach(translation, LINUX);
    let devices =
        lookup::Devices::new(interrupts.all.as_flattened_mut(), &mut buses.all[0], devices.all, devices.at, linux);
    if !abilities.coherent {
        write_back(TABLES..TABLES + count * PAGE);
    }
    let form = abilities.widest();
    let bits = abilities.bits.min(12 + 9 * form.levels);
    let lender = Lender {
        devices: Devices::Intel(devices),
        form,
        bits,
        linux,
        is_coherent: abilities.coherent,
        is_wide: abilities.wide,
    };
    // IRTA has the size as n for 2^(n + 1) entries.
    let mode = u64::from(abilities.wide) << 11 | u64::from(ENTRIES.ilog2() - 1);
    let interrupts = abilities.interrupts.then_some(interrupts.at | mode);
    Ok((Setup { root: buses.at, interrupts, queue: queue.at, message: [0; 2] }, lender))
}
