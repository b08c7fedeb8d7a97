//! Objects that stand for hardware: cores, interrupts, the machine, the log.

use core::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use abi::{Error, MAX_MSI, MSI_VECTORS};

use super::{Header, Kind, Object, Ref, Target, Untyped, create};
use crate::arch::{apic, ioapic, time};
use crate::percore::{Peer, core_at};
use crate::sync::SpinLock;

/// The right to run threads on one core. A badge of the capability is its ceiling: the highest
/// priority that it allows.
#[repr(C)]
pub struct Cpu {
    pub header: Header,
    pub index: usize,
}

// SAFETY: repr(C), header first, made with Kind::Cpu only.
unsafe impl Object for Cpu {
    const KIND: Kind = Kind::Cpu;
}

/// Where an interrupt comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IrqSource {
    /// A device's message.
    Msi,
    /// A pin of an IOAPIC. With `level` it is level triggered, and masked from each interrupt until
    /// that is acknowledged.
    Pin { gsi: u32, level: bool },
}

/// First interrupt vector for devices. Each pin has a vector of its own, and those for messages follow.
const FIRST_VECTOR: usize = 0x30;
const PIN_VECTORS: usize = abi::PINS as usize;

/// The handlers of pins, and then those of messages. A handler has the same vector on all cores, so an interrupt moves to
/// another core by changing only the address in the device's message, and a message that is on its way is not lost.
static HANDLERS: [SpinLock<Option<Ref<IrqHandler>>>; PIN_VECTORS + MAX_MSI] = [const { SpinLock::new(None) }; _];

/// For each vector, the cores on which each of its handlers listens: 0 for none, [`EVERYWHERE`], or else one more than a
/// core in bits 0 to 11, one more than the previous core in bits 12 to 23, and above them the TSC at the change. An
/// interrupt reads these words without a lock, so it writes no cache line of another handler.
static LISTENING: [[AtomicU64; MAX_MSI / MSI_VECTORS]; PIN_VECTORS + MSI_VECTORS] =
    [const { [const { AtomicU64::new(0) }; _] }; _];
const EVERYWHERE: u64 = u64::MAX;

/// All handlers, one after the other.
pub fn handlers() -> impl Iterator<Item = Ref<IrqHandler>> {
    HANDLERS.iter().filter_map(|slot| slot.lock().clone())
}

/// The handlers that take this vector on this core, at the TSC `now`.
pub fn handlers_of(vector: u8, core: usize, now: u64) -> impl Iterator<Item = Ref<IrqHandler>> {
    let (row, core) = (usize::from(vector).wrapping_sub(FIRST_VECTOR), core as u64 + 1);
    let listens = move |word: u64| {
        let was_here = word >> 12 & 0xfff == core && now.saturating_sub(word) < time::tsc_hz();
        word == EVERYWHERE || word & 0xfff == core || was_here
    };
    let words = LISTENING.get(row).into_iter().flatten().enumerate();
    words
        .filter(move |(_, word)| listens(word.load(Ordering::SeqCst)))
        .filter_map(move |(turn, _)| HANDLERS[row + turn * MSI_VECTORS].lock().clone())
}

/// One interrupt.
#[repr(C)]
pub struct IrqHandler {
    header: Header,
    pub source: IrqSource,
    /// Index in [`HANDLERS`].
    number: usize,
    /// Whether the interrupt has come since the last IRQ_ACK.
    pub has_come: AtomicBool,
    pub target: SpinLock<Option<Target>>,
}

// SAFETY: repr(C), header first, made with Kind::IrqHandler only.
unsafe impl Object for IrqHandler {
    const KIND: Kind = Kind::IrqHandler;

    fn orphaned(&self) -> bool {
        self.mask_pin(true);
        self.listening().store(0, Ordering::SeqCst);
        // (References are dropped only after the locks are released.)
        let (handler, target) = (self.place().lock().take(), self.target.lock().take());
        drop((handler, target));
        true
    }

    #[cfg(feature = "check")]
    fn audit(&self, audit: &mut crate::check::Audit) {
        self.tell(audit);
    }
}

impl IrqHandler {
    fn place(&self) -> &'static SpinLock<Option<Ref<Self>>> {
        &HANDLERS[self.number]
    }

    /// Row and column in [`LISTENING`].
    fn position(&self) -> (usize, usize) {
        let turn = self.number.saturating_sub(PIN_VECTORS) / MSI_VECTORS;
        (self.number - turn * MSI_VECTORS, turn)
    }

    fn vector(&self) -> u8 {
        (FIRST_VECTOR + self.position().0) as u8
    }

    fn listening(&self) -> &'static AtomicU64 {
        let (row, turn) = self.position();
        &LISTENING[row][turn]
    }

    /// Takes the vector only on this core from now on, and for a second on the previous one.
    pub fn listen_on(&self, core: usize) {
        let (place, core) = (self.place().lock(), core as u64 + 1);
        let previous = self.listening().load(Ordering::SeqCst) & 0xfff;
        // (After the last capability has gone, the word may be another handler's.)
        if previous != core && place.as_ref().is_some_and(|handler| handler.is(self)) {
            self.listening().store(time::tsc() & !0xff_ffff | previous << 12 | core, Ordering::SeqCst);
        }
    }

    /// Routes the pin to its vector. False: there is no such pin.
    pub fn route(&self, target: u32, active_low: bool) -> bool {
        let IrqSource::Pin { gsi, level } = self.source else { return false };
        ioapic::route(gsi, target, self.vector(), level, active_low)
    }

    pub fn bind(&self, target: Target) {
        let mut place = self.target.lock();
        let old = place.replace(target);
        // A vCPU that ends is marked dead first and then looks for its handlers. So either it finds
        // this handler, or it is seen to be dead here.
        let dead = place.take_if(|target| target.is_dead());
        drop(place);
        drop((old, dead));
        self.mask_pin(false);
    }

    fn mask_pin(&self, masked: bool) {
        if let IrqSource::Pin { gsi, .. } = self.source {
            ioapic::set_masked(gsi, masked);
        }
    }

    /// Masks a level triggered pin, or unmasks it.
    pub fn hold_level(&self, hold: bool) {
        if matches!(self.source, IrqSource::Pin { level: true, .. }) {
            self.mask_pin(hold);
        }
    }

    /// MSI address and data that interrupt `core`, which devices must be able to reach.
    pub fn message(&self, core: &Peer) -> [u64; 2] {
        apic::msi(core.apic_id(), self.vector())
    }
}

#[cfg(feature = "check")]
impl IrqHandler {
    fn tell(&self, audit: &mut crate::check::Audit) {
        if let Some(target) = self.target.lock().as_ref() {
            target.audit(audit);
        }
        let registered = self.place().lock().as_ref().is_some_and(|h| h.is(self));
        crate::holds!(
            &self.header,
            registered == (self.header.counts().1 > 0),
            "vector {:#x}: registered is {registered}",
            self.vector()
        );
    }
}

/// The core with this number, if devices can interrupt it.
pub fn reachable_core(index: usize) -> Result<&'static Peer, Error> {
    core_at(index).filter(|core| apic::devices_reach(core.apic_id())).ok_or(Error::BadArgument)
}

/// Makes a handler for `source`, with the first free number. Busy: none is left, or the pin
/// has a handler already.
pub fn claim_vector(source: IrqSource, payer: &Ref<Untyped>) -> Result<Ref<IrqHandler>, Error> {
    static CLAIMING: SpinLock<()> = SpinLock::new(());
    let _guard = CLAIMING.lock();
    let pin = |source| if let IrqSource::Pin { gsi, .. } = source { Some(gsi) } else { None };
    if pin(source).is_some() && handlers().any(|handler| pin(handler.source) == pin(source)) {
        return Err(Error::Busy);
    }
    let mut numbers = if pin(source).is_some() { 0..PIN_VECTORS } else { PIN_VECTORS..HANDLERS.len() };
    let number = numbers.find(|&number| HANDLERS[number].lock().is_none()).ok_or(Error::Busy)?;
    let (has_come, target) = (AtomicBool::new(false), SpinLock::new(None));
    let handler = create(payer, |header| IrqHandler { header, source, number, has_come, target })?;
    *handler.place().lock() = Some(handler.clone());
    handler.listening().store(EVERYWHERE, Ordering::SeqCst);
    Ok(handler)
}

/// The machine as a whole.
#[repr(C)]
pub struct Machine {
    pub header: Header,
    /// Pays for the objects that are made from the Machine: few and small ones, while the system
    /// starts.
    pub reserve: Ref<Untyped>,
}

// SAFETY: repr(C), header first, made with Kind::Machine only.
unsafe impl Object for Machine {
    const KIND: Kind = Kind::Machine;

    #[cfg(feature = "check")]
    fn audit(&self, audit: &mut crate::check::Audit) {
        audit.reference(&self.reserve);
    }
}

/// The kernel log.
#[repr(C)]
pub struct Log {
    pub header: Header,
}

// SAFETY: repr(C), header first, made with Kind::Log only.
unsafe impl Object for Log {
    const KIND: Kind = Kind::Log;
}
