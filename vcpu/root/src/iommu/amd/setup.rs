//! Makes the tables for all units, and switches the units on.

use core::ops::Range;

use abi::{Ecam, RootBoot};
use plan::iommu::Unusable;
use plan::iommu::ivrs::Ivrs;

use super::tables::{self as lookup, Device, Interrupts, forget_all, interrupt};
use super::unit::{LOG_BYTES, Setup, Unit};
use crate::iommu::PAGE;
use crate::iommu::failure::Failure;
use crate::iommu::lend::{Devices, LINUX, Lender};
use crate::iommu::pages::Pages;
use crate::iommu::refusals::listen;
use crate::iommu::translation::{Form, Maker, Tables, pages_for};
use crate::iommu::unit::Unit as _;
use crate::pci;

/// Most devices, or buses of devices, that can ever get interrupts.
const INTERRUPTING: u64 = 512;

/// Confines devices to these spans of memory. Returns whether they are also confined to Linux's
/// interrupts. `blocked`: see [`Unit::enable`].
pub fn set_up(
    boot: &RootBoot,
    ivrs: &Ivrs,
    spans: &[Range<u64>],
    ecams: &[Ecam],
    blocked: bool,
) -> Result<(bool, Lender), Failure> {
    // SAFETY: `confine` has mapped the registers of all that the firmware describes.
    let unit = |number: usize| unsafe { Unit::numbered(number as u64) };
    let units = || ivrs.units.iter().enumerate().map(|(number, described)| (unit(number), number as u64, described));
    if !units().all(|(unit, ..)| unit.features().forgets_all()) {
        return Err(Unusable::Unit.into());
    }
    let interrupts = !ivrs.ioapics.is_empty() && units().all(|(unit, ..)| unit.features().wide_entries());
    let wide = boot.x2apic != 0 && units().all(|(unit, ..)| unit.features().wide_ids());
    let (setup, lender) = make_tables(boot, ivrs, spans, interrupts, wide)?;

    let message = listen::<Unit>(ivrs.units.len() as u64)?;
    for (.., described) in units() {
        pci::enable_message(ecams, described.segment, described.function, message)?;
    }
    units().try_for_each(|(unit, number, described)| unit.enable(number, described, &setup, blocked))?;
    Ok((interrupts, lender))
}

fn make_tables(
    boot: &RootBoot,
    ivrs: &Ivrs,
    spans: &[Range<u64>],
    interrupts: bool,
    wide: bool,
) -> Result<(Setup, Lender), Failure> {
    const DEVICES: u64 = 65_536 * size_of::<Device>() as u64 / PAGE;
    const OWN: u64 = INTERRUPTING * size_of::<Interrupts>() as u64 / PAGE;
    let logs = ivrs.units.len() as u64 * LOG_BYTES / PAGE;
    let mut pages = Pages::of_units(1 + logs + 2 + OWN + DEVICES + pages_for(spans))?;
    // The word that units write and the logs come first, so that a log's address follows from its
    // unit's number.
    let (done, logs) = (pages.take(1), pages.take(logs));
    let (commands, vectors) = (pages.take(1), pages.take(1));
    let (own, entries) = (pages.take(OWN), pages.take(DEVICES));

    commands.all[0].as_chunks_mut::<4>().0.fill(forget_all(done.at));
    let form = Form { maker: Maker::Amd, levels: 4, largest: 2 };
    let mut tables = Tables::new(pages.all, pages.at, form);
    let translation = tables.begin()?;
    spans.iter().try_for_each(|span| tables.allow(translation, span))?;
    let linux = tables.reach(translation, LINUX);

    let (entries_at, own_at) = (entries.at, own.at);
    let entries = entries.all.as_flattened_mut().as_chunks_mut().0;
    let own = own.all.as_flattened_mut().as_chunks_mut().0.as_chunks_mut().0;
    let mut devices = lookup::Devices::new(entries, if interrupts { own } else { &mut [] }, own_at, linux);
    for exception in &ivrs.exceptions {
        devices.except(exception.devices.clone(), exception.setting);
    }
    if interrupts {
        // Vectors below 32 belong to exceptions.
        for (vector, entry) in (0..=255).zip(vectors.all[0].as_chunks_mut::<2>().0).skip(32) {
            *entry = interrupt(vector, boot.apic_id[0]);
        }
        // Interrupts of the units and the IOAPICs need no check, since only the root task and the
        // kernel program them. And QEMU's unit would turn a level interrupt of an IOAPIC into an
        // edge, after which the pin would stay silent.
        ivrs.units.iter().for_each(|unit| devices.raise_vectors(unit.function, vectors.at));
        ivrs.ioapics.iter().for_each(|&ioapic| devices.raise_all(ioapic));
    }

    let setup = Setup { logs: logs.at, devices: entries_at, commands: commands.at, interrupts, wide };
    let devices = Devices::Amd(devices);
    Ok((setup, Lender { devices, form, bits: 48, linux, is_coherent: true, is_wide: wide }))
}
