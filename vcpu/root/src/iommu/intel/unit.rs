//! The registers of one unit, and the order in which they are written (VT-d specification, revision
//! 4.1, chapter 11; the registers have their names there).

use core::ops::Range;

use super::abilities::records;
use super::record;
use super::tables::FORGET_BYTES;
use crate::iommu::PAGE;
use crate::iommu::fault::Fault;
use crate::iommu::unit::{self, PATIENCE, Silent, order_writes, registers};

const CAP: u64 = 0x08;
const ECAP: u64 = 0x10;
const GCMD: u64 = 0x18;
const GSTS: u64 = 0x1c;
const RTADDR: u64 = 0x20;
const FSTS: u64 = 0x34;
const FECTL: u64 = 0x38;
const FEDATA: u64 = 0x3c;
const FEADDR: u64 = 0x40;
const FEUADDR: u64 = 0x44;
const PMEN: u64 = 0x64;
const IQT: u64 = 0x88;
const IQA: u64 = 0x90;
const ICS: u64 = 0x9c;
const IRTA: u64 = 0xb8;

bitflags::bitflags! {
    /// GCMD, and GSTS, where the unit confirms each command.
    #[derive(Clone, Copy)]
    struct Command: u32 {
        const TRANSLATE = 1 << 31;
        const SET_ROOT = 1 << 30;
        const QUEUE = 1 << 26;
        const REMAP = 1 << 25;
        const SET_INTERRUPTS = 1 << 24;
    }

    /// FSTS.
    struct Faults: u32 {
        /// Some faults found no room.
        const OVERFLOW = 1;
        const RECORDED = 2;
    }
}

/// Bits of GSTS that the next command must repeat in GCMD. One-time commands are not repeated, nor
/// the permission for devices to write plain vectors.
const KEPT: Command = Command::from_bits_retain(0x967f_ffff);

/// Machine addresses and values for the units.
pub struct Setup {
    pub root: u64,
    /// IRTA's value: the table of interrupts, its size and its mode.
    pub interrupts: Option<u64>,
    /// A page full of [`super::tables::forget_all`].
    pub queue: u64,
    /// Address and data of the message that reports faults.
    pub message: [u64; 2],
}

#[derive(Clone, Copy)]
pub struct Unit(u64);

impl Unit {
    fn read(self, register: u64) -> u32 {
        // SAFETY: `numbered` was promised that the first page is mapped, and all registers that are used here lie in it: `Abilities` refuses others.
        unsafe { ((self.0 + register) as *const u32).read_volatile() }
    }

    fn write(self, register: u64, value: u32) {
        // SAFETY: as in `read`. The unit's accesses to memory depend on the tables in `Setup`.
        unsafe { ((self.0 + register) as *mut u32).write_volatile(value) }
    }

    fn read_long(self, register: u64) -> u64 {
        u64::from(self.read(register)) | u64::from(self.read(register + 4)) << 32
    }

    /// Writes the upper half first, since the unit acts on the write of the lower one.
    fn write_long(self, register: u64, value: u64) {
        self.write(register + 4, (value >> 32) as u32);
        self.write(register, value as u32);
    }

    /// CAP and ECAP.
    pub fn capabilities(self) -> (u64, u64) {
        (self.read_long(CAP), self.read_long(ECAP))
    }

    fn wait(self, register: u64, bit: u32, set: bool) -> Result<(), Silent> {
        let done = (0..PATIENCE).any(|_| (self.read(register) & bit != 0) == set);
        if done { Ok(()) } else { Err(Silent) }
    }

    fn state(self) -> Command {
        Command::from_bits_retain(self.read(GSTS))
    }

    fn command(self, command: Command, set: bool) -> Result<(), Silent> {
        let mut state = self.state() & KEPT;
        state.set(command, set);
        self.write(GCMD, state.bits());
        self.wait(GSTS, command.bits(), set)
    }

    /// Switches the unit off, so that devices reach everything.
    pub fn disable(self) -> Result<(), Silent> {
        self.stop()?;
        self.unlock_memory()
    }

    fn stop(self) -> Result<(), Silent> {
        let mut used =
            [Command::TRANSLATE, Command::REMAP, Command::QUEUE].into_iter().filter(|&bit| self.state().contains(bit));
        used.try_for_each(|bit| self.command(bit, false))
    }

    /// The firmware may have blocked memory for all devices.
    fn unlock_memory(self) -> Result<(), Silent> {
        self.write(PMEN, 0);
        self.wait(PMEN, 1, false)
    }

    /// Switches the unit on, so that devices reach only what the tables allow. `blocked`: the unit
    /// already translates, with tables that allow nothing, and goes on without a gap.
    pub fn enable(self, setup: &Setup, blocked: bool) -> Result<(), Silent> {
        order_writes();
        if blocked {
            self.command(Command::QUEUE, false)?; // the queue's memory is about to be reused
        } else {
            self.stop()?; // the firmware may have switched it on
        }
        self.write(FEDATA, setup.message[1] as u32);
        self.write(FEADDR, setup.message[0] as u32);
        self.write(FEUADDR, (setup.message[0] >> 32) as u32);
        self.write(FECTL, 0);
        self.write_long(RTADDR, setup.root);
        self.command(Command::SET_ROOT, true)?;
        if let Some(table) = setup.interrupts {
            self.write_long(IRTA, table);
            self.command(Command::SET_INTERRUPTS, true)?;
        }
        // Cached entries of earlier tables must be dropped before the new tables are used (6.5.2).
        self.write_long(IQT, 0);
        self.write_long(IQA, setup.queue);
        self.command(Command::QUEUE, true)?;
        self.forget()?;
        if setup.interrupts.is_some() {
            self.command(Command::REMAP, true)?;
        }
        self.command(Command::TRANSLATE, true)?;
        self.unlock_memory()
    }
}

impl Unit {
    /// Makes the unit drop all cached table entries.
    pub fn forget(self) -> Result<(), Silent> {
        order_writes();
        self.write(ICS, 1);
        self.write_long(IQT, (self.read_long(IQT) + FORGET_BYTES) % PAGE);
        self.wait(ICS, 1, true)
    }
}

impl unit::Unit for Unit {
    unsafe fn numbered(number: u64) -> Self {
        Self(registers(number))
    }

    fn has_faults(self) -> bool {
        !Faults::from_bits_truncate(self.read(FSTS)).is_empty()
    }

    fn take_faults(self, tell: &mut dyn FnMut(Fault)) {
        for place in records(self.read_long(CAP)).step_by(16) {
            if let Some(fault) = record::read([self.read_long(place), self.read_long(place + 8)]) {
                tell(fault);
                self.write(place + 12, 1 << 31);
            }
        }
        self.write(FSTS, Faults::OVERFLOW.bits());
    }
}

/// Writes the caches' content of this memory back.
pub fn write_back(span: Range<u64>) {
    for line in (span.start & !63..span.end).step_by(64) {
        // SAFETY: CLFLUSH changes nothing that a program sees; the lines are mapped.
        unsafe { core::arch::asm!("clflush [{}]", in(reg) line, options(nostack, preserves_flags)) };
    }
}
