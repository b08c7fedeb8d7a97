//! Devices that Linux lends to programs (by VFIO). Such a device belongs to a *domain*, and reaches
//! only the parts of Linux's memory that are mapped there, at addresses that the program chose.

use abi::{Error, RootBoot};
use plan::options::Reason;

use super::interrupts::interrupt_vector;
use super::pages::Pages;
use super::translation::{Form, Maker, Reach, Tables, Translation};
use super::unit::Unit;
use super::{PAGE, amd, intel};
use crate::memory::Memory;
use crate::slots;

/// Number of the domain of Linux's own devices, under which units cache translations. Domain n for
/// programs has the number LINUX + n.
pub const LINUX: u16 = 1;

/// Most domains at a time, and most lent devices.
const DOMAINS: usize = 32;
const LENT: usize = 64;

/// Address of the domains' tables in the root task.
const VIEW: u64 = 0x54_0000_0000;

/// The tables in which units look up devices and their interrupts.
#[expect(clippy::large_enum_variant, reason = "there is one value, and no heap")]
pub enum Devices {
    Intel(intel::tables::Devices<'static>),
    Amd(amd::tables::Devices<'static>),
}

/// Data for lending devices, from the setup of the units.
pub struct Lender {
    pub devices: Devices,
    /// Format of the domains' tables.
    pub form: Form,
    /// Bits of the addresses that devices can use.
    pub bits: u32,
    /// The reach of devices that are not lent.
    pub linux: Reach,
    /// Whether units see data that is still in the cores' caches.
    pub is_coherent: bool,
    /// Whether interrupts reach cores whose ids have more than 8 bits.
    pub is_wide: bool,
}

/// Memory for the domains' tables, which Linux pays for: 1/2048 of its memory. That is enough to
/// map all of it with large pages, or a quarter of it with small ones.
pub fn pages(memory: &Memory) -> Result<Pages, Reason> {
    let count = (memory.bytes() >> 23).max(256);
    Pages::new("the tables of devices for programs", slots::LINUX_UNTYPED, count, slots::DOMAINS, VIEW)
}

/// The lent devices and their domains.
pub struct Lending {
    lender: Lender,
    units: u64,
    /// Linux's memory.
    memory: Memory,
    tables: Tables<'static>,
    domains: [Option<Translation>; DOMAINS],
    /// Each lent device with its domain. While a device changes its domain, it is in both.
    lent: heapless::Vec<(u16, usize), { LENT + 1 }>,
}

impl Lending {
    pub fn new(lender: Lender, units: u64, memory: Memory, Pages { all, at }: Pages) -> Self {
        let tables = Tables::new(all, at, lender.form);
        Self { lender, units, memory, tables, domains: [None; DOMAINS], lent: heapless::Vec::new() }
    }

    /// Number of bits of the addresses that a program can choose.
    pub fn address_bits(&self) -> u32 {
        self.lender.bits
    }

    pub fn is_wide(&self) -> bool {
        self.lender.is_wide
    }

    /// Serves one of Linux's messages ROOT_DMA_.......
    pub fn serve(&mut self, boot: &RootBoot, label: u64, words: [u64; 4]) -> Result<(), Error> {
        let [first, second, third, fourth] = words;
        if label == abi::ROOT_DMA_INTERRUPT {
            return self.give_interrupt(boot, words);
        }
        // Domain 0 is Linux's own.
        let number = if label == abi::ROOT_DMA_LEND { second } else { first };
        let domain = usize::try_from(number).ok().filter(|&number| number <= DOMAINS).ok_or(Error::BadArgument)?;
        if label == abi::ROOT_DMA_LEND {
            return self.lend(u16::try_from(first).map_err(|_| Error::BadArgument)?, domain);
        }
        let domain = domain.checked_sub(1).ok_or(Error::BadArgument)?;
        if label == abi::ROOT_DMA_END {
            return self.end(domain);
        }
        let bytes = fourth & !(PAGE - 1);
        let end = second.checked_add(bytes).filter(|&end| end <= 1 << self.address_bits());
        let addresses = second..end.ok_or(Error::BadAddress)?;
        if (second | third) % PAGE != 0 || addresses.is_empty() {
            return Err(Error::BadAddress);
        }
        if label == abi::ROOT_DMA_UNMAP {
            self.tables.forbid(self.domains[domain].ok_or(Error::BadState)?, &addresses);
            return self.forget();
        }
        let memory = self.memory.find(third, bytes).ok_or(Error::BadAddress)?;
        let translation = self.translation(domain)?;
        let mapped = self.tables.map(translation, &addresses, memory, fourth & abi::DMA_WRITE != 0);
        // If the tables ran full, part of the range is mapped already.
        self.forget()?;
        mapped.map_err(|_| Error::TooLong)
    }

    /// The domain's translation. A new domain gets an empty one.
    fn translation(&mut self, domain: usize) -> Result<Translation, Error> {
        if self.domains[domain].is_none() {
            self.domains[domain] = Some(self.tables.begin().map_err(|_| Error::TooLong)?);
        }
        Ok(self.domains[domain].expect("just made"))
    }

    /// Moves a device to a domain, or back to Linux's own devices (0).
    fn lend(&mut self, device: u16, domain: usize) -> Result<(), Error> {
        let old = self.lent.iter().position(|&(lent, _)| lent == device);
        let reach = match domain {
            0 if old.is_none() => return Ok(()),
            0 => self.lender.linux,
            _ => {
                let translation = self.translation(domain - 1)?;
                self.tables.reach(translation, LINUX + domain as u16)
            }
        };
        if domain > 0 && self.lent.len() > LENT {
            return Err(Error::TooLong);
        }
        if let Devices::Intel(devices) = &mut self.lender.devices {
            // A unit reads an entry's words one by one. So the device has no entry while it
            // changes.
            devices.lead(device, None).map_err(|_| Error::TooLong)?;
            self.forget()?;
        }
        if domain > 0 {
            self.lent.push((device, domain - 1)).expect("counted above");
        }
        match &mut self.lender.devices {
            Devices::Intel(devices) => devices.lead(device, Some(reach)).map_err(|_| Error::TooLong)?,
            Devices::Amd(devices) => devices.lead(device, reach),
        }
        self.forget()?;
        if let Some(old) = old {
            self.lent.swap_remove(old);
        }
        Ok(())
    }

    /// Lets only this device raise Linux's interrupt of this number, or every device on its bus.
    fn give_interrupt(&mut self, boot: &RootBoot, [number, device, whole_bus, core]: [u64; 4]) -> Result<(), Error> {
        if number >= abi::MAX_MSI as u64 || core >= boot.cores {
            return Err(Error::BadArgument);
        }
        let device = u16::try_from(device).map_err(|_| Error::BadArgument)?;
        let whole_bus = whole_bus != 0;
        let vector = interrupt_vector(slots::MSI + number).map_err(|_| Error::BadArgument)?;
        let target = match boot.apic_id[core as usize] {
            id if self.lender.is_wide || id < 0xff => id,
            _ => return Err(Error::BadArgument),
        };
        let number = number as usize;
        match &mut self.lender.devices {
            Devices::Intel(devices) => {
                let by = intel::tables::raised_by(device, whole_bus);
                devices.give(number, intel::tables::interrupt(vector, target, self.lender.is_wide, by));
            }
            Devices::Amd(devices) => {
                let bus = device & 0xff00;
                let owners = if whole_bus { bus..=bus | 0xff } else { device..=device };
                let interrupt = amd::tables::interrupt(vector, target);
                devices.give(number, owners, interrupt).map_err(|_| Error::TooLong)?;
            }
        }
        self.forget()
    }

    /// Lets the pin of this number raise the interrupt of the IrqHandler in `slot`, on the core with this APIC id.
    pub fn give_pin(&mut self, number: u64, slot: u64, target: u32, is_level: bool) -> Result<(), Error> {
        let vector = interrupt_vector(slot).map_err(|_| Error::BadArgument)?;
        let Devices::Intel(devices) = &mut self.lender.devices else { return Err(Error::BadMethod) };
        devices.give(number as usize, intel::tables::pin(vector, target, self.lender.is_wide, is_level));
        self.forget()
    }

    /// Blocks all devices from memory. The units keep translating, with tables that allow nothing.
    pub fn block(mut self) -> Result<(), Error> {
        match &mut self.lender.devices {
            Devices::Intel(devices) => devices.allow_nothing(),
            Devices::Amd(devices) => devices.allow_nothing(),
        }
        self.forget()
    }

    /// Ends a domain. It must have no devices left.
    fn end(&mut self, domain: usize) -> Result<(), Error> {
        if self.lent.iter().any(|&(_, of)| of == domain) {
            return Err(Error::Busy);
        }
        if let Some(translation) = self.domains[domain].take() {
            self.tables.end(translation);
        }
        self.forget()
    }

    /// Makes all units drop their cached table entries.
    fn forget(&mut self) -> Result<(), Error> {
        let written = self.tables.take_written();
        if !self.lender.is_coherent {
            intel::write_back(written);
            if let Devices::Intel(devices) = &self.lender.devices {
                intel::write_back(devices.span());
            }
        }
        let forgets = |unit| match self.lender.form.maker {
            // SAFETY: `confine` mapped the registers of so many units.
            Maker::Intel => unsafe { intel::Unit::numbered(unit) }.forget(),
            // SAFETY: as before.
            Maker::Amd => unsafe { amd::Unit::numbered(unit) }.forget(),
        };
        (0..self.units).try_for_each(forgets).map_err(|_| {
            log::warn!("an IOMMU does not forget what a device reached");
            Error::BadState
        })
    }
}
