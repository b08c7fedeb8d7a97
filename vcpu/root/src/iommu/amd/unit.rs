//! The registers of one unit, and the order in which they are written (48882, 3.4).

use plan::iommu::ivrs::Described;

use super::event;
use super::tables::FORGET_BYTES;
use crate::iommu::PAGE;
use crate::iommu::fault::Fault;
use crate::iommu::pages::TABLES;
use crate::iommu::unit::{self, PATIENCE, Silent, order_writes, registers};

const DEVICE_TABLE: u64 = 0x00;
const COMMANDS: u64 = 0x08;
const EVENTS: u64 = 0x10;
const CONTROL: u64 = 0x18;
const EXCLUSION: u64 = 0x20;
const FEATURES: u64 = 0x30;
const COMMAND_HEAD: u64 = 0x2000;
const COMMAND_TAIL: u64 = 0x2008;
const EVENT_HEAD: u64 = 0x2010;
const EVENT_TAIL: u64 = 0x2018;
const STATUS: u64 = 0x2020;

bitflags::bitflags! {
    /// CONTROL (3.4.1).
    #[derive(Clone, Copy)]
    struct Control: u64 {
        const TRANSLATE = 1;
        const TUNNEL = 1 << 1;
        const LOG_EVENTS = 1 << 2;
        const TELL_EVENTS = 1 << 3;
        const WAIT_A_SECOND = 4 << 5;
        const PASS_WRITES = 1 << 8;
        const RESPONSES_PASS_WRITES = 1 << 9;
        /// The unit sees data in the cores' caches when it reads tables.
        const COHERENT = 1 << 10;
        const ISOCHRONOUS = 1 << 11;
        const OBEY = 1 << 12;
        const WIDE_ENTRIES = 1 << 17;
        const WIDE_IDS = 1 << 50;
    }

    /// STATUS. Writing 1 clears the first two.
    #[derive(Clone, Copy)]
    struct Status: u64 {
        const OVERFLOW = 1;
        const TOLD = 1 << 1;
        const LOGGING = 1 << 3;
        const OBEYING = 1 << 4;
    }
}

/// The bits for the flags of an IVHD, lowest flag first.
const BUS: [Control; 4] = [Control::TUNNEL, Control::PASS_WRITES, Control::RESPONSES_PASS_WRITES, Control::ISOCHRONOUS];

/// Entries of the event log, and its bytes. A unit needs at least 256 entries. QEMU's uses only a
/// sixteenth of them, and each once.
const ENTRIES: u64 = 1024;
pub const LOG_BYTES: u64 = ENTRIES * 16;

/// The word that units write after [`super::tables::forget_all`], in the first page of the tables.
const DONE: *mut u64 = TABLES as *mut u64;

/// Addresses of a unit's registers and log in the root task.
#[derive(Clone, Copy)]
pub struct Unit {
    registers: u64,
    log: u64,
}

/// Machine addresses for the units.
pub struct Setup {
    /// The first unit's log; the others' follow.
    pub logs: u64,
    /// The table of all 65,536 devices.
    pub devices: u64,
    /// A page full of [`super::tables::forget_all`].
    pub commands: u64,
    /// Whether interrupts are checked, with entries of 16 bytes.
    pub interrupts: bool,
    /// Whether these entries can have 32-bit ids of cores.
    pub wide: bool,
}

/// A unit's features (3.4.1, Extended Feature Register).
pub struct Features(u64);

impl Features {
    /// Whether one command drops all cached entries. All units can do that which came with
    /// processors with FSGSBASE.
    pub fn forgets_all(&self) -> bool {
        self.0 >> 6 & 1 == 1
    }

    /// Whether interrupts can have entries of 16 bytes.
    pub fn wide_entries(&self) -> bool {
        self.0 >> 7 & 1 == 1
    }

    /// Whether these entries can have 32-bit ids of cores.
    pub fn wide_ids(&self) -> bool {
        self.0 >> 2 & 1 == 1
    }
}

impl Unit {
    fn read(self, register: u64) -> u64 {
        // SAFETY: `numbered` was promised that the registers are mapped.
        unsafe { ((self.registers + register) as *const u64).read_volatile() }
    }

    fn write(self, register: u64, value: u64) {
        // SAFETY: as in `read`. The unit's accesses to memory depend on the tables in `Setup`.
        unsafe { ((self.registers + register) as *mut u64).write_volatile(value) }
    }

    fn control(self) -> Control {
        Control::from_bits_retain(self.read(CONTROL))
    }

    fn set_control(self, control: Control) {
        self.write(CONTROL, control.bits());
    }

    fn status(self) -> Status {
        Status::from_bits_retain(self.read(STATUS))
    }

    pub fn features(self) -> Features {
        Features(self.read(FEATURES))
    }

    /// Switches the unit off, so that devices reach everything.
    pub fn disable(self) -> Result<(), Silent> {
        self.set_control(Control::empty());
        self.wait_until_idle(Status::LOGGING | Status::OBEYING)
    }

    fn wait_until_idle(self, running: Status) -> Result<(), Silent> {
        let idle = (0..PATIENCE).any(|_| !self.status().intersects(running));
        if idle { Ok(()) } else { Err(Silent) }
    }

    /// Switches on unit `number`, so that devices reach only what the tables allow. `blocked`: the
    /// unit already translates, with tables that allow nothing, and goes on without a gap.
    pub fn enable(self, number: u64, described: &Described, setup: &Setup, blocked: bool) -> Result<(), Silent> {
        const DEVICE_PAGES: u64 = 65_536 * 32 / 4096;
        const WORK: Control = Control::LOG_EVENTS.union(Control::TELL_EVENTS).union(Control::OBEY);
        let entries = |count: u64| u64::from(count.ilog2()) << 56;
        order_writes();
        let translates = if blocked {
            // The memory of the old commands and events is about to be reused.
            self.set_control(self.control() - WORK);
            self.wait_until_idle(Status::LOGGING | Status::OBEYING)?;
            Control::TRANSLATE
        } else {
            self.disable()?; // the firmware may have switched it on
            Control::empty()
        };
        self.write(DEVICE_TABLE, setup.devices | (DEVICE_PAGES - 1));
        self.write(COMMANDS, setup.commands | entries(256));
        self.write(EVENTS, (setup.logs + number * LOG_BYTES) | entries(ENTRIES));
        for register in [EXCLUSION, COMMAND_HEAD, COMMAND_TAIL, EVENT_HEAD, EVENT_TAIL] {
            self.write(register, 0);
        }
        let bus = BUS.iter().enumerate().filter(|(bit, _)| described.flags >> bit & 1 == 1);
        let mut control = bus.fold(Control::COHERENT | Control::WAIT_A_SECOND, |control, (_, &bit)| control | bit);
        control.set(Control::WIDE_ENTRIES, setup.interrupts);
        control.set(Control::WIDE_IDS, setup.interrupts && setup.wide);
        self.set_control(control | translates);
        self.set_control(control | Control::TRANSLATE | WORK);
        // The unit reads commands only while it translates.
        self.forget()
    }

    /// Makes the unit drop all cached table entries.
    pub fn forget(self) -> Result<(), Silent> {
        order_writes();
        let tail = (self.read(COMMAND_TAIL) + FORGET_BYTES) % 4096;
        // SAFETY: mapped with the other tables; volatile, since the units write there, too.
        unsafe { DONE.write_volatile(0) };
        self.write(COMMAND_TAIL, tail);
        // SAFETY: as before.
        let is_done = || unsafe { DONE.read_volatile() } == 1;
        // (QEMU's head is at the end of the page for a moment, not at its beginning.)
        let done = (0..PATIENCE).any(|_| self.read(COMMAND_HEAD) % 4096 == tail && is_done());
        if done { Ok(()) } else { Err(Silent) }
    }

    /// The log's next entry: its offset and address.
    fn next(self) -> (u64, *mut [u64; 2]) {
        let head = self.read(EVENT_HEAD) % LOG_BYTES;
        (head, (self.log + head) as *mut [u64; 2])
    }

    /// The next event, if there is one. (The log tells, not EVENT_TAIL, which can be ahead of the
    /// log, and stays 0 in QEMU.)
    fn event(self) -> Option<Fault> {
        // SAFETY: in the log, which is mapped; volatile, since the unit writes there.
        event::read(unsafe { self.next().1.read_volatile() })
    }

    /// Restarts the log after an overflow. Nothing is logged before that (2.5.1).
    fn restart_log(self) {
        let control = self.control();
        self.set_control(control - Control::LOG_EVENTS);
        if self.wait_until_idle(Status::LOGGING).is_ok() {
            self.write(STATUS, Status::OVERFLOW.bits());
        }
        self.set_control(control);
    }
}

impl unit::Unit for Unit {
    unsafe fn numbered(number: u64) -> Self {
        Self { registers: registers(number), log: TABLES + PAGE + number * LOG_BYTES }
    }

    fn has_faults(self) -> bool {
        self.event().is_some()
    }

    fn take_faults(self, tell: &mut dyn FnMut(Fault)) {
        self.write(STATUS, Status::TOLD.bits());
        // At most once through the log, so that other units get their turn.
        for _ in 0..ENTRIES {
            let Some(fault) = self.event() else { break };
            tell(fault);
            let (head, entry) = self.next();
            // SAFETY: as in `event`.
            unsafe { entry.write_volatile([0; 2]) };
            self.write(EVENT_HEAD, (head + 16) % LOG_BYTES);
        }
        if self.status().contains(Status::OVERFLOW) {
            self.restart_log();
        }
    }
}
