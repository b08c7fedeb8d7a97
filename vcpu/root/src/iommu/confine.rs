//! Finds the units, and sets them up as far as that is the same for Intel and AMD.

use core::fmt;
use core::ops::Range;

use abi::{Ecam, MAP_READ, MAP_WRITE, RootBoot};

use super::failure::Failure;
use super::interrupts::has_x2apic;
use super::lend::{self, Lending};
use super::translation::Maker;
use super::unit::{Silent, Unit as _, registers};
use super::{MAX_RESERVED, PAGE, amd, intel};
use crate::acpi;
use crate::memory::{MAX_PIECES, Memory};
use crate::options::Reason;
use crate::slots::{self, must};

/// How far devices are confined, and by which units.
#[derive(Default)]
pub struct Confined {
    /// The maker of the units that confine devices to Linux's memory; `None`: devices reach all
    /// memory.
    pub maker: Option<Maker>,
    /// Whether devices can raise only Linux's interrupts.
    interrupts: bool,
    pub units: u64,
    pub lending: Option<Lending>,
}

/// Proof that no device reaches memory, as far as the units can prevent it. Memory that devices
/// could reach, and the units' tables, may be given back only with this proof.
pub struct Blocked {
    /// Whether the units translate, with the tables in [`slots::OLD_TABLES`], which allow nothing.
    translates: bool,
}

impl Confined {
    /// Blocks the devices of a crashed Linux from all memory, until the next Linux takes them over.
    pub fn block(&mut self) -> Result<Blocked, Reason> {
        let Some(lending) = self.lending.take() else { return Ok(Blocked { translates: false }) };
        let what = "keeping devices from memory";
        lending.block().map_err(|error| Reason::Kernel(what, error))?;
        must(what, abi::ROOT_CAP_CSPACE, abi::CSPACE_MOVE, &[slots::TABLES, slots::OLD_TABLES])?;
        Ok(Blocked { translates: true })
    }

    /// Whether the unit also has numbers for the interrupts of pins.
    pub fn numbers_pins(&self) -> bool {
        self.interrupts && self.maker == Some(Maker::Intel)
    }
}

/// The words for Linux's command line.
impl fmt::Display for Confined {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        if let Some(lending) = &self.lending {
            write!(f, "mk.dma_confined=1 mk.dma_bits={} ", lending.address_bits())?;
        }
        f.write_str(match self.maker {
            Some(Maker::Intel) if self.interrupts => "mk.msi_remapped=1 ",
            Some(Maker::Amd) if self.interrupts => "mk.msi_remapped=2 ",
            _ => "",
        })
    }
}

enum Described {
    Intel(intel::dmar::Dmar),
    Amd(amd::ivrs::Ivrs),
}

impl Described {
    /// Switches a unit off, so that devices reach everything. Its registers must be mapped.
    fn switch_off(&self, unit: u64) -> Result<(), Silent> {
        match self {
            // SAFETY: the caller has mapped the registers of all units that the firmware lists.
            Self::Intel(_) => unsafe { intel::Unit::numbered(unit) }.disable(),
            // SAFETY: as before.
            Self::Amd(_) => unsafe { amd::Unit::numbered(unit) }.disable(),
        }
    }
}

/// The machine's units, as the firmware describes them.
pub struct Units(Result<Described, Failure>);

impl Units {
    pub fn find(boot: &RootBoot) -> Self {
        let [.., dmar, ivrs] = boot.tables;
        let units = match (dmar[1], ivrs[1]) {
            (0, 0) => Err(Failure::Absent),
            (0, _) => acpi::table(ivrs, slots::IVRS)
                .map_err(Failure::from)
                .and_then(|table| Ok(Described::Amd(amd::ivrs::read(table)?))),
            _ => acpi::table(dmar, slots::DMAR)
                .map_err(Failure::from)
                .and_then(|table| Ok(Described::Intel(intel::dmar::read(table)?))),
        };
        if matches!(&units, Ok(Described::Intel(dmar)) if dmar.wants_xapic) && has_x2apic() {
            log::warn!("the firmware asks for xAPIC mode, and has x2APIC: its own interrupts (SMI) may fail");
        }
        Self(units)
    }

    /// Addresses of the units' registers, which Linux must not reach.
    pub fn registers(&self) -> heapless::Vec<Range<u64>, { super::MAX_UNITS }> {
        let span = |address: u64, bytes| address..address + bytes;
        match &self.0 {
            Ok(Described::Intel(dmar)) => dmar.units.iter().map(|&unit| span(unit, PAGE)).collect(),
            Ok(Described::Amd(ivrs)) => {
                ivrs.units.iter().map(|unit| span(unit.registers, amd::ivrs::REGISTERS)).collect()
            }
            Err(_) => heapless::Vec::new(),
        }
    }
}

/// Confines all devices to Linux's memory and interrupts, as far as the machine can, and logs how
/// far. `before`: the state of the units after the crash of an earlier Linux.
pub fn confine(
    boot: &RootBoot,
    units: Units,
    wanted: bool,
    linux: &Memory,
    ecams: &[Ecam],
    before: Option<Blocked>,
) -> Confined {
    let blocked = before.is_some_and(|before| before.translates);
    let set_up = if wanted { set_up(boot, units, linux, ecams, blocked) } else { Err(Failure::Off) };
    match set_up {
        Ok(confined) => {
            if blocked {
                // No unit uses the old tables any more. (After a failure a unit might, so they are
                // kept then.)
                let _ = rt::invoke(abi::ROOT_CAP_CSPACE, abi::CSPACE_DELETE, &[slots::OLD_TABLES]);
            }
            let interrupts = if confined.interrupts { " and interrupts" } else { "; their interrupts are not checked" };
            log::info!("devices are confined to Linux's memory{interrupts}");
            confined
        }
        Err(failure) => {
            log::warn!("DMA is not confined: {failure}");
            Confined::default()
        }
    }
}

fn set_up(boot: &RootBoot, units: Units, linux: &Memory, ecams: &[Ecam], blocked: bool) -> Result<Confined, Failure> {
    let spans = units.registers();
    let described = units.0?;
    for (number, span) in (0..).zip(&spans) {
        let (slot, bytes) = (slots::UNITS + number, span.end - span.start);
        must("a unit's registers", abi::ROOT_CAP_MACHINE, abi::MACHINE_DEVICE, &[span.start, bytes / PAGE, slot])?;
        let view = [slot, 0, registers(number), bytes, MAP_READ | MAP_WRITE];
        must("a unit's registers", abi::ROOT_CAP_TASK, abi::TASK_MAP, &view)?;
    }
    let count = spans.len() as u64;
    make(boot, &described, count, linux, ecams, blocked).map_err(|failure| {
        // Linux's devices will use plain addresses and vectors everywhere. So switch off all units,
        // also those that the firmware or an earlier Linux had switched on.
        match (0..count).try_for_each(|unit| described.switch_off(unit)) {
            Ok(()) => failure,
            Err(Silent) => Failure::Stuck,
        }
    })
}

/// Makes the tables for all units, whose registers are mapped, and switches the units on.
fn make(
    boot: &RootBoot,
    described: &Described,
    units: u64,
    linux: &Memory,
    ecams: &[Ecam],
    blocked: bool,
) -> Result<Confined, Failure> {
    let reserved = match described {
        Described::Intel(dmar) => &dmar.reserved,
        Described::Amd(ivrs) => &ivrs.reserved,
    };
    let mut reached: heapless::Vec<Range<u64>, { MAX_RESERVED + MAX_PIECES }> = linux.pieces.iter().cloned().collect();
    reached.extend(reserved.iter().filter(|span| is_no_ram(span)).cloned());
    let domains = lend::pages(linux)?;
    let (interrupts, lender) = match described {
        Described::Intel(dmar) => intel::set_up(boot, dmar, &reached, blocked)?,
        Described::Amd(ivrs) => amd::set_up(boot, ivrs, &reached, ecams, blocked)?,
    };
    let maker = Some(lender.form.maker);
    let lending = Some(Lending::new(lender, units, linux.clone(), domains));
    Ok(Confined { maker, interrupts, units, lending })
}

/// Whether reserved memory is outside the RAM that the kernel or others use. (The kernel makes
/// device Ranges only from such memory.)
fn is_no_ram(span: &Range<u64>) -> bool {
    let pages = (span.end - span.start) / PAGE;
    let made = rt::invoke(abi::ROOT_CAP_MACHINE, abi::MACHINE_DEVICE, &[span.start, pages, slots::TRIAL]);
    if made.is_err() {
        log::warn!("devices do not reach {span:#x?}, which the firmware reserved for them: there is RAM");
        return false;
    }
    rt::invoke(abi::ROOT_CAP_CSPACE, abi::CSPACE_DELETE, &[slots::TRIAL]).is_ok()
}
