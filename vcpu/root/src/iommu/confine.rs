//! Finds the units, and sets them up as far as that is the same for Intel and AMD.

use core::fmt;
use core::ops::Range;

use abi::{MAP_READ, MAP_WRITE, MAX_PIECES, RootBoot};
use plan::Plan;
use plan::iommu::{MAX_RESERVED, Units, ivrs};
use plan::memory::Use;
use plan::options::Reason;

use super::failure::Failure;
use super::lend::{self, Lending};
use super::translation::Maker;
use super::unit::{Silent, Unit as _, registers};
use super::{PAGE, amd, intel};
use crate::memory::Memory;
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

    /// The tables of the units that know the interrupts of pins by numbers.
    pub fn checker_of_pins(&mut self) -> Option<&mut Lending> {
        self.lending.as_mut().filter(|_| self.interrupts && self.maker == Some(Maker::Intel))
    }
}

/// The words for Linux's command line.
impl fmt::Display for Confined {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        if let Some(lending) = &self.lending {
            write!(f, "mk.dma_confined=1 mk.dma_bits={} ", lending.address_bits())?;
            if self.interrupts && lending.is_wide() {
                f.write_str("mk.msi_wide=1 ")?;
            }
        }
        f.write_str(match self.maker {
            Some(Maker::Intel) if self.interrupts => "mk.msi_remapped=1 ",
            Some(Maker::Amd) if self.interrupts => "mk.msi_remapped=2 ",
            _ => "",
        })
    }
}

/// Switches a unit off, so that devices reach everything. Its registers must be mapped.
fn switch_off(units: &Units, unit: u64) -> Result<(), Silent> {
    match units {
        // SAFETY: the caller has mapped the registers of all units that the firmware lists.
        Units::Intel(_) => unsafe { intel::Unit::numbered(unit) }.disable(),
        // SAFETY: as before.
        Units::Amd(_) => unsafe { amd::Unit::numbered(unit) }.disable(),
    }
}

/// Confines all devices to Linux's memory and interrupts, as far as the machine can, and logs how
/// far. `before`: the state of the units after the crash of an earlier Linux.
pub fn confine(boot: &RootBoot, plan: &Plan, wanted: bool, linux: &Memory, before: Option<Blocked>) -> Confined {
    let blocked = before.is_some_and(|before| before.translates);
    let confined = match set_up(boot, plan, wanted, linux, blocked) {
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
    };
    let is_wide = confined.interrupts && confined.lending.as_ref().is_some_and(Lending::is_wide);
    let far = boot.apic_id.iter().filter(|&&id| id >= 0xff).count();
    if far > 0 && !is_wide {
        log::warn!(
            "without interrupt remapping no device reaches {far} of the cores: other cores pass their interrupts on"
        );
    }
    confined
}

fn set_up(boot: &RootBoot, plan: &Plan, wanted: bool, linux: &Memory, blocked: bool) -> Result<Confined, Failure> {
    let units = plan.units.as_ref().map_err(|&reason| if wanted { reason.into() } else { Failure::Off })?;
    if matches!(units, Units::Intel(dmar) if dmar.wants_xapic) && boot.x2apic != 0 {
        log::warn!("the firmware asks for xAPIC mode, and has x2APIC: its own interrupts (SMI) may fail");
    }
    for (number, span) in (0..).zip(units.registers()) {
        let (slot, bytes) = (slots::UNITS + number, ivrs::REGISTERS.min(span.end - span.start));
        must("a unit's registers", abi::ROOT_CAP_MACHINE, abi::MACHINE_DEVICE, &[span.start, bytes / PAGE, slot])?;
        let view = [slot, 0, registers(number), bytes, MAP_READ | MAP_WRITE];
        must("a unit's registers", abi::ROOT_CAP_TASK, abi::TASK_MAP, &view)?;
    }
    let made = if wanted { make(boot, plan, units, linux, blocked) } else { Err(Failure::Off) };
    made.map_err(|failure| {
        // Linux's devices will use plain addresses and vectors everywhere. So switch off all units,
        // also those that the firmware or an earlier Linux had switched on.
        let stuck = (0..).zip(units.registers()).filter(|&(unit, _)| switch_off(units, unit).is_err()).count();
        if stuck == 0 { failure } else { Failure::Stuck }
    })
}

/// Makes the tables for all units, whose registers are mapped, and switches the units on.
fn make(boot: &RootBoot, plan: &Plan, units: &Units, linux: &Memory, blocked: bool) -> Result<Confined, Failure> {
    let kept: heapless::Vec<_, { 2 * MAX_RESERVED }> =
        plan.memory.of(Use::Devices).map(|part| part.span.clone()).take(2 * MAX_RESERVED).collect();
    let is_free = |span: &&Range<u64>| plan::span::without((*span).clone(), &kept).all(|rest| is_no_ram(&rest));
    let mut reached: heapless::Vec<Range<u64>, { MAX_RESERVED + MAX_PIECES }> = linux.pieces.iter().cloned().collect();
    reached.extend(units.reserved().iter().filter(is_free).cloned());
    let domains = lend::pages(linux)?;
    let (interrupts, lender) = match units {
        Units::Intel(dmar) => intel::set_up(boot, dmar, &reached, blocked)?,
        Units::Amd(ivrs) => amd::set_up(boot, ivrs, &reached, &plan.ecams, blocked)?,
    };
    let (maker, units) = (Some(lender.form.maker), units.registers().count() as u64);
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
