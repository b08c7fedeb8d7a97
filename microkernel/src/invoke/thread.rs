//! Methods of threads.

use core::sync::atomic::Ordering;

use abi::{Error, Regs};
use kcore::handshake;

use super::{Answered, Argument, Call, Refusal};
use crate::object::{Cpu, Held, Place, Range, Ref, Target, Thread, ThreadKind};
use crate::percore;
use crate::{arch, context, decoupled, sched, timer};
use kobj::Sleeper;

/// Rights to the Range of a message page: through the kernel, the thread reads and writes it.
const MESSAGE_RIGHTS: u64 = abi::RIGHT_READ | abi::RIGHT_WRITE;
/// Rights to the Range of a vCPU's or decoupled thread's page. All three, since map items may map
/// any part of it with any flags.
const SHARED_RIGHTS: u64 = abi::RIGHT_READ | abi::RIGHT_WRITE | abi::RIGHT_EXEC;

/// Each method looks up everything before it changes anything, and releases the CSpace in between.
#[inline(never)] // keeps the stack frame of other calls small
pub fn method(call: Call, thread: &Ref<Thread>) -> Result<Answered, Refusal> {
    let [a, b, c, d] = call.words();
    let page_of = |operands: &Held, slot, rights, offset| -> Result<Place, Error> {
        let range = operands.take::<Range>(slot, rights)?;
        Ok(Place { by: Some(range.parent(call.cspace()?, slot)), range: range.object, offset })
    };
    let target = |operands: &Held, slot| operands.take_any(slot, abi::RIGHT_WRITE).and_then(Target::new);
    match call.method() {
        abi::THREAD_CONFIGURE => {
            let operands = call.operands()?;
            let cspace = optional(a, |slot| operands.take(slot, abi::RIGHT_WRITE)).argument(0)?;
            let task = operands.take(b, abi::RIGHT_WRITE).argument(1)?.object;
            let message = optional(c, |slot| page_of(&operands, slot, MESSAGE_RIGHTS, d)).argument(2)?;
            let fault = call.thread.message_word(4);
            let fault = optional(fault, |slot| operands.take(slot, abi::RIGHT_WRITE)).argument(4)?;
            drop(operands);
            let (cspace, fault) = (cspace.map(|cspace| cspace.object), fault.map(|fault| (fault.object, fault.badge)));
            thread.set_spaces(cspace, task, message, fault).map_err(|error| Refusal {
                error,
                argument: match error {
                    Error::NoCapability => 2,
                    Error::BadAddress => 3,
                    _ => abi::NO_ARGUMENT,
                },
            })?;
        }
        abi::THREAD_BIND => {
            let cpu = call.operands()?.take::<Cpu>(a, abi::RIGHT_WRITE).argument(0)?;
            let priority = u8::try_from(b).map_err(|_| Error::BadArgument).argument(1)?;
            if cpu.badge != 0 && b > cpu.badge {
                return Err(Error::NoRights).argument(1);
            }
            let by = cpu.parent(call.cspace()?, a);
            thread.bind(cpu.object.index, priority, Some(by)).map_err(only(Error::NoCapability, 0))?;
        }
        abi::THREAD_START => {
            thread.start(Regs { rip: a, rsp: b, rdi: c, ..Regs::default() })?;
            sched::wake(thread.clone());
        }
        abi::THREAD_WAKE => _ = thread.core().map(percore::poke),
        abi::THREAD_STOP => with_deputy(thread, |thread| {
            handshake::request_stop(thread.requests());
            thread.core().map(percore::poke);
        }),
        abi::THREAD_RESUME => with_deputy(thread, |thread| {
            if thread.rest.state.go_on(thread.requests()) {
                sched::wake(thread.clone());
            }
        }),
        abi::THREAD_CANCEL => {
            if !thread.cancel(Error::Cancelled) {
                return Err(Error::BadState.into());
            }
        }
        abi::THREAD_VCPU => {
            let place = page_of(&call.operands()?, a, SHARED_RIGHTS, b).argument(0)?;
            let register = || match thread.core() {
                Some(core) if sched::add_vcpu(core, thread) => Ok(()),
                _ => Err(Error::Busy),
            };
            thread.share(ThreadKind::Vcpu, place, register).map_err(only(Error::BadAddress, 1))?;
            if thread.is_dead()
                && let Some(core) = thread.core()
            {
                sched::remove_vcpu(core, thread); // deleted before it was a vCPU, so `Thread::end` did not remove it
            }
        }
        abi::THREAD_TIMER => {
            let core = thread.core().filter(|_| thread.kind() == ThreadKind::Vcpu).ok_or(Error::BadState)?;
            timer::set(core, thread, a);
        }
        abi::THREAD_DEPUTY => {
            let operands = call.operands()?;
            let place = page_of(&operands, a, SHARED_RIGHTS, b).argument(0)?;
            let vcpu = operands.take::<Thread>(c, abi::RIGHT_WRITE | abi::RIGHT_CONTROL).argument(2)?.object;
            drop(operands);
            let register = || sched::add_deputy(thread.core().ok_or(Error::BadState)?, thread, &vcpu);
            thread.share(ThreadKind::Vcpu, place, register).map_err(only(Error::BadAddress, 1))?;
            // Either this core sees the end of one of the two threads, or that end sees the deputy.
            core::sync::atomic::fence(Ordering::SeqCst);
            if thread.is_dead() || vcpu.is_dead() {
                thread.end();
            }
            timer::tell_deputy(&vcpu);
        }
        abi::THREAD_DECOUPLE => {
            let operands = call.operands()?;
            let place = page_of(&operands, a, SHARED_RIGHTS, b).argument(0)?;
            let doorbell = target(&operands, c).argument(2)?;
            drop(operands);
            let register = || {
                *thread.doorbell.lock() = Some(doorbell);
                Ok(())
            };
            thread.share(ThreadKind::Decoupled, place, register).map_err(only(Error::BadAddress, 1))?;
        }
        abi::THREAD_RUN => {
            let task = call.operands()?.take(a, abi::RIGHT_WRITE).argument(0)?.object;
            decoupled::run(thread, task)?;
        }
        abi::THREAD_TILES if arch::fpu::has_tiles() => {
            let set = || {
                // SAFETY: the thread is the caller, or `configure` keeps it from being started.
                let (range, _) = unsafe { thread.shared_range() }.ok_or(Error::BadState)?;
                let area = range.page::<[u8; abi::TILES_AREA]>(a)?.cast();
                thread.tiles.set(if a == 0 { core::ptr::null_mut() } else { area });
                Ok(())
            };
            let own = core::ptr::eq(call.thread, &**thread);
            (if own { set() } else { thread.configure(set) })?;
            context::fit_tiles(percore::core(), call.thread);
        }
        _ => return Err(Error::BadMethod.into()),
    }
    call.answer([0; 2])
}

/// Does `work` for a thread, and for its deputy if it has one.
fn with_deputy(thread: &Ref<Thread>, work: impl Fn(&Ref<Thread>)) {
    core::iter::once(thread).chain(&thread.pair.deputy()).for_each(work);
}

/// Looks up an optional argument: slot 0 means none.
fn optional<T>(slot: u64, take: impl FnOnce(u64) -> Result<T, Error>) -> Result<Option<T>, Error> {
    if slot == 0 { Ok(None) } else { take(slot).map(Some) }
}

/// Turns an error into a refusal: the error `about` is about argument `index`, others about none in
/// particular.
fn only(about: Error, index: u64) -> impl Fn(Error) -> Refusal {
    move |error| Refusal { error, argument: if error == about { index } else { abi::NO_ARGUMENT } }
}
