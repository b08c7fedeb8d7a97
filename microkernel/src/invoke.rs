//! Methods of kernel objects: decode (check all, change nothing), then perform.
//!
//! The caller of [`invoke`] looks up the invoked capability. The capabilities that the arguments
//! name are looked up once, in one hold of the caller's CSpace. Threads that share the CSpace may
//! change a slot between two holds. So an operation that derives something from a slot later checks
//! that it still holds the same capability (`Parent`).

mod thread;

use core::sync::atomic::Ordering;

use abi::Error;

use crate::arch::{self, Registers, late, loader, machine_check, memory, ports, sensor, speculation};
use crate::object::{
    CSpace, Capability, Cpu, Endpoint, Header, Held, IrqHandler, IrqSource, Kind, Machine, Notification, Object, Pages,
    Parent, Range, Recall, Ref, Reply, Target, Task, Thread, Untyped, claim_vector, create, create_child,
    reachable_core,
};
use crate::percore::{core, core_count};
use crate::{get, idle, log, panic, set};

/// Revocation steps of one system call, at least; see [`CSpace::revoke_some`].
const REVOKE_STEPS: usize = 64;

/// Why a method was refused: the error, and the number of the wrong argument (`NO_ARGUMENT`: none
/// in particular).
pub struct Refusal {
    pub error: Error,
    pub argument: u64,
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        Self { error, argument: abi::NO_ARGUMENT }
    }
}

/// Says which argument an error is about.
trait Argument<T> {
    fn argument(self, index: u64) -> Result<T, Refusal>;
}

impl<T> Argument<T> for Result<T, Error> {
    #[inline]
    fn argument(self, index: u64) -> Result<T, Refusal> {
        self.map_err(|error| Refusal { error, argument: index })
    }
}

/// A method call of `thread`. Its registers `regs` hold the arguments, and take the answer.
struct Call<'a> {
    thread: &'a Thread,
    invoked: &'a Capability,
    regs: &'a Registers,
}

/// The answer is in the caller's registers.
pub struct Answered(());

impl<'a> Call<'a> {
    fn method(&self) -> u64 {
        self.regs.rsi.get() & 0xffff_ffff
    }

    fn words(&self) -> [u64; 4] {
        self.regs.words()
    }

    /// Ends a successful method with words 0 and 1 of the answer. (A refusal leaves the arguments
    /// unchanged, for `trace`.)
    fn answer(&self, [first, second]: [u64; 2]) -> Result<Answered, Refusal> {
        self.regs.rax.set(0);
        self.regs.rdx.set(first);
        self.regs.r10.set(second);
        Ok(Answered(()))
    }

    fn cspace(&self) -> Result<&'a CSpace, Error> {
        self.thread.cspace()
    }

    /// The caller's CSpace, held to look up all capabilities that the arguments name.
    fn operands(&self) -> Result<Held<'a>, Error> {
        Ok(self.cspace()?.hold())
    }

    /// The invoked capability, as the parent of a new object's first capability.
    fn parent(&self) -> Result<Parent<'a>, Error> {
        Ok(self.invoked.parent(self.cspace()?, self.regs.rdi.get()))
    }
}

/// Invoke a capability.
pub fn invoke(thread: &Thread, invoked: &Capability, regs: &Registers) -> Result<Answered, Refusal> {
    let (call, object) = (Call { thread, invoked, regs }, &invoked.object);
    match object.kind() {
        Kind::CSpace => cspace(call, known(object)?),
        Kind::Untyped => untyped(call, known(object)?),
        Kind::Task => task(call, known(object)?),
        _ => rare(call),
    }
}

/// All methods but those of the three kinds that [`invoke`] tries first.
#[cold]
fn rare(call: Call) -> Result<Answered, Refusal> {
    let object = &call.invoked.object;
    match object.kind() {
        Kind::Thread if call.invoked.rights & abi::RIGHT_CONTROL == 0 => Err(Error::NoRights.into()),
        _ if call.method() == abi::OBJECT_NAME => {
            object.set_name([call.words()[0], call.words()[1]]);
            call.answer([0; 2])
        }
        Kind::Thread => thread::method(call, known(object)?),
        Kind::IrqHandler => irq(call, known(object)?),
        Kind::Machine => machine(call, known(object)?),
        Kind::Log => log_method(call),
        Kind::Cpu => cpu(call, known(object)?),
        Kind::Range => range(call, known(object)?),
        _ => Err(Error::BadMethod.into()),
    }
}

/// Invoke a capability of a guest thread, which has only a decoupled thread and a borrowed Task to
/// call. (A second caller of [`invoke`] would cost each call of other threads 40 instructions.)
pub fn invoke_as_guest(guest: &Thread, invoked: &Capability) -> Result<Answered, Refusal> {
    let call = Call { thread: guest, invoked, regs: guest.regs() };
    match invoked.object.kind() {
        Kind::Thread => thread::method(call, known(&invoked.object)?),
        Kind::Task if call.method() == abi::TASK_BORROW => borrow(call, known(&invoked.object)?),
        _ => Err(Error::BadMethod.into()),
    }
}

fn borrow(call: Call, task: &Task) -> Result<Answered, Refusal> {
    let [table, controls, ..] = call.words();
    let lender = task.lender().ok_or(Error::BadMethod)?;
    // (No other core has a capability to the Task.)
    if !core().current.get().is_null() {
        return Err(Error::BadState.into());
    }
    if !speculation::separate_programs(controls) {
        return Err(Error::BadArgument).argument(1);
    }
    lender.change(table).argument(0)?;
    call.answer([0; 2])
}

/// The object as its own type, which its kind tells.
fn known<T: Object>(object: &Ref<Header>) -> Result<&Ref<T>, Error> {
    object.downcast_ref().ok_or(Error::WrongType)
}

fn untyped(call: Call, untyped: &Ref<Untyped>) -> Result<Answered, Refusal> {
    match call.method() {
        abi::UNTYPED_FREE => call.answer([untyped.free_bytes(), 0]),
        abi::UNTYPED_RETYPE => {
            let [kind, size, slot, _] = call.words();
            let space = call.cspace()?;
            space.check_empty(slot).argument(2)?;
            let object = make(untyped, kind, size)?;
            space.insert_new(slot, object, Some(call.parent()?)).argument(2)?;
            call.answer([0; 2])
        }
        _ => followers(call, untyped),
    }
}

#[cold]
fn followers(call: Call, untyped: &Ref<Untyped>) -> Result<Answered, Refusal> {
    let [first, slot, next, _] = call.words();
    match call.method() {
        abi::UNTYPED_CHAIN if untyped.is_from_boot() => {
            let space = call.cspace()?;
            let pages = Some(first).filter(|&pages| pages != 0).ok_or(Error::BadArgument).argument(0)?;
            space.check_empty(slot).argument(1)?;
            let next = call.operands()?.take::<Untyped>(next, abi::RIGHT_ALL).argument(2)?;
            let leader = create_child(untyped, pages, Some(next.object)).argument(0)?;
            space.insert_new(slot, leader.any(), Some(call.parent()?)).argument(1)?;
        }
        abi::UNTYPED_PREFER if first < core_count() as u64 => untyped.prefer(first as usize),
        abi::UNTYPED_PREFER => Err(Error::BadArgument).argument(0)?,
        _ => return rare(call),
    }
    call.answer([0; 2])
}

#[inline(never)] // keeps other calls' stack frames small: a new Thread is made on the stack
fn make(payer: &Ref<Untyped>, kind: u64, size: u64) -> Result<Ref<Header>, Refusal> {
    Ok(match kind {
        abi::KIND_UNTYPED | abi::KIND_RANGE if size == 0 || size > 1 << 32 => Err(Error::BadArgument).argument(1)?,
        abi::KIND_UNTYPED => create_child(payer, size, None).argument(1)?.any(),
        abi::KIND_RANGE => Range::create(payer, size, Pages::wiped).argument(1)?.any(),
        abi::KIND_RAW_RANGE if payer.is_from_boot() => Range::create(payer, size, Pages::unwiped).argument(1)?.any(),
        abi::KIND_CSPACE => CSpace::create(payer, size).argument(1)?.any(),
        abi::KIND_TASK => Task::create(payer)?.any(),
        abi::KIND_THREAD => create(payer, Thread::new)?.any(),
        abi::KIND_ENDPOINT => create(payer, Endpoint::new)?.any(),
        abi::KIND_REPLY => create(payer, Reply::new)?.any(),
        abi::KIND_NOTIFICATION => create(payer, Notification::new)?.any(),
        _ => Err(Error::BadArgument).argument(0)?,
    })
}

fn cspace(call: Call, space: &CSpace) -> Result<Answered, Refusal> {
    let [a, b, rights, badge] = call.words();
    match call.method() {
        abi::CSPACE_COPY => space.copy_from(space, a, b, rights, badge).map_err(of_copy)?,
        abi::CSPACE_PUT => space.copy_from(call.cspace()?, a, b, rights, badge).map_err(of_copy)?,
        abi::CSPACE_MOVE => space.move_within(a, b).map_err(of_copy)?,
        abi::CSPACE_DELETE => space.delete(a).argument(0)?,
        abi::CSPACE_REVOKE => revoke(call.thread, space, a)?,
        _ => return rare(call),
    }
    call.answer([0; 2])
}

#[inline(never)]
fn revoke(thread: &Thread, space: &CSpace, slot: u64) -> Result<(), Refusal> {
    let done = space.revoke_some(slot, REVOKE_STEPS.max(4 * core_count())).argument(0)?;
    // more to do: the caller calls again, and interrupts are served between the calls
    let (object, depth) = done.ok_or(Error::Cancelled)?;
    if let Ok(range) = object.downcast::<Range>() {
        thread.recall.set(Some(Recall::new(range, depth)));
        core().reschedule.store(true, Ordering::Relaxed); // `leave` finishes the recall before the thread goes on
    }
    Ok(())
}

/// The argument that an error of a copy or move is about: source, destination or badge.
#[cold]
fn of_copy(error: Error) -> Refusal {
    let argument = match error {
        Error::NoCapability => 0,
        Error::Occupied | Error::BadArgument => 1,
        _ => 3,
    };
    Refusal { error, argument }
}

fn task(call: Call, task: &Task) -> Result<Answered, Refusal> {
    let [a, b, c, d] = call.words();
    match call.method() {
        abi::TASK_MAP => {
            let flags = call.thread.message_word(4);
            let source = || {
                let operands = call.operands()?;
                let (range, allowed) = operands.view::<Range>(a, rights_to_map(flags)).argument(0)?;
                range.source(allowed.depth, b, d, flags).map_err(of_source)
            };
            task.map(c, d, source).map_err(of_map)?;
        }
        abi::TASK_UNMAP => {
            task.unmap(a, b).argument(0)?;
            return call.answer([task.table_count(), 0]);
        }
        abi::TASK_TABLES => return call.answer([task.table_count(), 0]),
        _ => return rare(call),
    }
    call.answer([0; 2])
}

/// The argument of TASK_MAP that an error about the Range is about: offset or flags.
#[cold]
fn of_source(error: Error) -> Refusal {
    Refusal { error, argument: if error == Error::BadAddress { 1 } else { 4 } }
}

/// The argument of TASK_MAP that any other error is about: the address, or the one already named.
#[cold]
fn of_map(Refusal { error, argument }: Refusal) -> Refusal {
    let about_address = error == Error::BadAddress && argument == abi::NO_ARGUMENT;
    Refusal { error, argument: if about_address { 2 } else { argument } }
}

/// Rights to the Range that a mapping with these flags requires.
fn rights_to_map(flags: u64) -> u64 {
    let needs = [(abi::MAP_WRITE, abi::RIGHT_WRITE), (abi::MAP_EXEC, abi::RIGHT_EXEC)];
    needs.iter().filter(|(flag, _)| flags & flag != 0).fold(abi::RIGHT_READ, |rights, (_, right)| rights | right)
}

fn range(call: Call, range: &Ref<Range>) -> Result<Answered, Refusal> {
    let [other, slot, ..] = call.words();
    match call.method() {
        abi::RANGE_ADDRESS => return call.answer(range.extent()),
        abi::RANGE_JOIN => {
            let space = call.cspace()?;
            let operands = call.operands()?;
            let (_, by) = operands.view::<Range>(call.regs.rdi.get(), abi::RIGHT_ALL)?;
            let depth = by.depth.saturating_add(1);
            let other = operands.take::<Range>(other, abi::RIGHT_ALL).argument(0)?;
            drop(operands);
            space.check_empty(slot).argument(1)?;
            let joined = Range::join(range, &other.object, depth).argument(0)?;
            space.insert_new(slot, joined.any(), Some(call.parent()?)).argument(1)?;
        }
        _ => return Err(Error::BadMethod.into()),
    }
    call.answer([0; 2])
}

fn irq(call: Call, handler: &IrqHandler) -> Result<Answered, Refusal> {
    let named_core = || -> Result<usize, Refusal> {
        Ok(call.operands()?.take::<Cpu>(call.words()[0], abi::RIGHT_WRITE).argument(0)?.object.index)
    };
    match call.method() {
        abi::IRQ_BIND => {
            let target = call.operands()?.take_any(call.words()[0], abi::RIGHT_WRITE);
            handler.bind(target.and_then(Target::new).argument(0)?)
        }
        abi::IRQ_ACK => {
            let has_come = handler.has_come.swap(false, Ordering::SeqCst);
            handler.hold_level(false);
            return call.answer([has_come.into(), 0]);
        }
        abi::IRQ_CORE => handler.listen_on(named_core()?),
        abi::IRQ_MSI => return call.answer(handler.message(reachable_core(named_core()?).argument(0)?)),
        _ => return Err(Error::BadMethod.into()),
    }
    call.answer([0; 2])
}

fn cpu(call: Call, cpu: &Cpu) -> Result<Answered, Refusal> {
    match call.method() {
        abi::CPU_ID => call.answer([cpu.index as u64, 0]),
        abi::CPU_ERROR..=abi::CPU_SLEEP if cpu.index != core().index => Err(Error::BadState.into()),
        abi::CPU_SLEEP => call.answer(idle::choose(core(), call.words()).ok_or(Error::BadArgument).argument(0)?),
        abi::CPU_ERROR => call.answer(machine_check::take().map_or([0; 2], |(_, error)| error)),
        abi::CPU_REGISTER => call.answer([sensor(call.words()[0]).ok_or(Error::BadArgument).argument(0)?, 0]),
        abi::CPU_SPECULATION if !speculation::set_controls(call.words()[0]) => Err(Error::BadArgument).argument(0),
        abi::CPU_SPECULATION => {
            (call.words()[1] != 0).then(speculation::barrier);
            call.answer([0; 2])
        }
        _ => Err(Error::BadMethod.into()),
    }
}

fn machine(call: Call, machine: &Machine) -> Result<Answered, Refusal> {
    let [a, b, c, d] = call.words();
    let space = call.cspace()?;
    let payer = &machine.reserve;
    match call.method() {
        abi::MACHINE_MSI => {
            space.check_empty(a).argument(0)?;
            insert_handler(&call, a, claim_vector(IrqSource::Msi, payer)?)?;
        }
        abi::MACHINE_GSI => {
            space.check_empty(c).argument(2)?;
            let core = reachable_core(b as usize).argument(1)?;
            let gsi = u32::try_from(a).map_err(|_| Error::BadArgument).argument(0)?;
            let (level, low) = (d & abi::IRQ_LEVEL != 0, d & abi::IRQ_LOW != 0);
            let target = if d >> 32 == 0 { core.apic_id() << 24 } else { (d >> 32) as u32 };
            let handler = claim_vector(IrqSource::Pin { gsi, level }, payer)?;
            if !handler.route(target, low) {
                handler.orphaned();
                return Err(Error::BadArgument).argument(0);
            }
            insert_handler(&call, c, handler)?;
        }
        abi::MACHINE_DEVICE => {
            space.check_empty(c).argument(2)?;
            let bytes = b.checked_mul(4096).filter(|&n| n > 0).ok_or(Error::BadArgument).argument(1)?;
            let end = a.checked_add(bytes).ok_or(Error::BadAddress).argument(0)?;
            if a % 4096 != 0 || end > 1 << 52 || loader::overlaps_ram(a..end) {
                return Err(Error::BadAddress).argument(0);
            }
            let range = create(payer, |h| Range::new_borrowed(h, a, bytes, true))?;
            space.insert_new(c, range.any(), Some(call.parent()?))?;
        }
        #[cfg(feature = "check")]
        kcore::check::MACHINE_CHECK => return call.answer(crate::check::run(a != 0)),
        abi::MACHINE_EXIT if a > 127 => Err(Error::BadArgument).argument(0)?,
        abi::MACHINE_EXIT => panic::exit(a as u32, b),
        abi::MACHINE_DEFEND => speculation::choose(a & (speculation::NO_SMAP - 1), b),
        abi::MACHINE_REGISTER => {
            let done = |number| {
                if b == 0 { arch::read_register(number) } else { late::write_register(number, c).then_some(0) }
            };
            return call.answer([u32::try_from(a).ok().and_then(done).ok_or(Error::BadArgument).argument(0)?, 0]);
        }
        abi::MACHINE_PORT => {
            let port = u16::try_from(a).map_err(|_| Error::BadArgument).argument(0)?;
            // SAFETY: the holder of the Machine capability is trusted with all devices.
            let value = unsafe { ports::access(port, b, c as u32) };
            return call.answer([value.ok_or(Error::BadArgument).argument(1)?.into(), 0]);
        }
        _ => return Err(Error::BadMethod.into()),
    }
    call.answer([0; 2])
}

/// Stores the first capability to a new IrqHandler. If that fails, the handler gives its vector
/// back.
fn insert_handler(call: &Call, slot: u64, handler: Ref<IrqHandler>) -> Result<(), Error> {
    let inserted = call.cspace()?.insert_new(slot, handler.clone().any(), Some(call.parent()?));
    if inserted.is_err() {
        handler.orphaned();
    }
    inserted
}

fn log_method(call: Call) -> Result<Answered, Refusal> {
    let page = call.thread.message().ok_or(Error::BadState)?;
    let mut bytes = [0u8; abi::LOG_BYTES];
    match call.method() {
        abi::LOG_WRITE => {
            let length = call.words()[0] as usize;
            let target = bytes.get_mut(..length).ok_or(Error::TooLong).argument(0)?;
            for (i, part) in target.chunks_mut(8).enumerate() {
                part.copy_from_slice(&get!(page.words[4 + i]).to_le_bytes()[..part.len()]);
            }
            log::write(target);
        }
        abi::LOG_LEAVE_SCREEN => log::leave_screen(),
        abi::LOG_READ => {
            let (length, position) = log::read(call.words()[0], &mut bytes);
            for (i, part) in bytes[..length.next_multiple_of(8)].chunks_exact(8).enumerate() {
                set!(page.words[4 + i] = u64::from_le_bytes(part.try_into().expect("8 bytes")));
            }
            return call.answer([length as u64, position]);
        }
        _ => return Err(Error::BadMethod.into()),
    }
    call.answer([0; 2])
}

const _: () = assert!(4 * 8 + abi::LOG_BYTES <= abi::MSG_WORDS * 8);
const _: () = assert!(memory::DIRECT_BYTES <= 1 << 52);
