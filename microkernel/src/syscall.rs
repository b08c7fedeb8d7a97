//! The five system calls, and the entry code with the offsets and constants that it needs.

use core::arch::global_asm;
use core::sync::atomic::Ordering;

use abi::{Error, TAG_POLL};

use crate::arch::{self, FAST_CALLS, FLAGS_USER, Registers, USER_CODE, USER_DATA, memory};
use crate::dispatch;
use crate::guest::Trap;
use crate::ipc::Manner;
use crate::object::{Capability, Endpoint, Kind, Notification, Ref, Reply, Target, Thread, ThreadKind};
use crate::percore::Core;
use crate::vcpu;
use crate::{decoupled, destroy, forward, invoke, ipc, resume, trace, visit};

global_asm!(
    include_str!("arch/trap.s"),
    basic = const abi::DEFENCE_BASIC,
    clear_buffers = const abi::DEFENCE_CLEAR_BUFFERS,
    no_smap = const arch::speculation::NO_SMAP,
    safe_return = const abi::DEFENCE_SAFE_RETURN,
    safe_offset = const abi::SAFE_RETURN_OFFSET,
    decoupled = const abi::RESUME_DECOUPLED,
    fast_calls = sym FAST_CALLS,
    flags_user = const FLAGS_USER,
    kernel_stack_bit = const memory::STACK_BIT,
    reschedule = const Core::RESCHEDULE,
    sleep_mwait = const abi::SLEEP_MWAIT,
    user_end = sym memory::USER_END,
    user_code = const USER_CODE,
    user_data = const USER_DATA,
    resume = const abi::SYS_VCPU_RESUME,
    thread_in_user = const Thread::IN_USER,
    thread_home = const Thread::HOME,
    thread_special = const Thread::HINDERED_KIND,
);

/// A system call for the kernel that the fast path did not complete.
#[unsafe(no_mangle)]
extern "C" fn handle_syscall(core: &Core, thread: &Thread) -> ! {
    let regs = thread.regs();
    if let Err(error) = dispatch(core, thread, regs) {
        refuse(thread, regs, error);
    }
    leave(core, thread, regs)
}

/// A SYSCALL instruction of a Linux user context (of a vCPU or decoupled thread). Its registers are
/// all in its frame.
#[unsafe(no_mangle)]
extern "C" fn handle_user_syscall(core: &Core, thread: &Thread) -> ! {
    if thread.kind() == ThreadKind::Vcpu {
        if thread.pair.side.is_home() {
            vcpu::upcall_from_user(core, thread, Trap::plain(abi::TRAP_SYSCALL));
        }
        if visit::answers_call(thread) {
            arch::return_to_current();
        }
        visit::trap(core, thread, Trap::plain(abi::TRAP_SYSCALL));
        dispatch::leave();
    }
    if decoupled::is_local(core, thread) {
        // An NMI that has met the kernel has only set this flag. A loop of local calls meets most NMIs so.
        if core.reschedule.load(Ordering::Relaxed) {
            dispatch::leave();
        }
        arch::return_to_current();
    }
    forward::trap(core, thread, Trap::plain(abi::TRAP_SYSCALL));
    decoupled::trap(core, thread, Trap::plain(abi::TRAP_SYSCALL));
    dispatch::leave()
}

/// SYS_VCPU_RESUME of a vCPU.
#[unsafe(no_mangle)]
extern "C" fn handle_resume(core: &Core, thread: &Thread) -> ! {
    let regs = thread.regs();
    refuse(thread, regs, resume::resume(core, thread, regs.rdi.get()));
    leave(core, thread, regs)
}

/// Leaves the kernel after a system call. The common case is fast: the same ordinary thread goes
/// on, and only its registers have changed.
#[inline(always)]
fn leave(core: &Core, thread: &Thread, regs: &Registers) -> ! {
    destroy::finish(core);
    if thread.kind() == ThreadKind::Ordinary && !core.reschedule.load(Ordering::Relaxed) && thread.is_running() {
        arch::return_from_current_syscall(regs);
    }
    dispatch::leave()
}

/// Invoke a method of a kernel object, and leave the kernel.
pub fn invoke(core: &Core, thread: &Thread, capability: Capability, regs: &Registers) -> ! {
    let answer = invoke::invoke(thread, &capability, regs);
    drop(capability); // before `leave`, which does not return
    if let Err(refusal) = answer {
        if trace::ENABLED.load(Ordering::Relaxed) {
            trace::refused(thread, regs, refusal.error, refusal.argument);
        }
        regs.rax.set(refusal.error.status() as u64);
        regs.rdx.set(refusal.argument);
    }
    leave(core, thread, regs)
}

fn dispatch(core: &Core, thread: &Thread, regs: &Registers) -> Result<(), Error> {
    match regs.rax.get() {
        abi::SYS_CALL => call(core, thread, regs),
        abi::SYS_REPLY_RECV => answer_and_receive(thread, regs),
        abi::SYS_SEND => send(thread, regs),
        abi::SYS_RECV => receive(thread, regs),
        _ => Err(Error::BadMethod),
    }
}

#[cold]
fn refuse(thread: &Thread, regs: &Registers, error: Error) {
    if trace::ENABLED.load(Ordering::Relaxed) {
        trace::refused(thread, regs, error, abi::NO_ARGUMENT);
    }
    regs.rax.set(error.status() as u64);
}

fn call(core: &Core, thread: &Thread, regs: &Registers) -> Result<(), Error> {
    ipc::check_tag(regs.rsi.get())?;
    let capability = thread.cspace()?.take_only(regs.rdi.get(), abi::RIGHT_WRITE)?;
    if capability.object.kind() == Kind::Endpoint {
        let endpoint = capability.object.downcast::<Endpoint>()?;
        ipc::send(&Ref::of(thread), endpoint, capability.badge, capability.rights, Manner::Call);
        return Ok(());
    }
    invoke(core, thread, capability, regs)
}

fn send(thread: &Thread, regs: &Registers) -> Result<(), Error> {
    ipc::check_tag(regs.rsi.get())?;
    let capability = thread.cspace()?.take_only(regs.rdi.get(), abi::RIGHT_WRITE)?;
    if capability.object.kind() != Kind::Endpoint {
        Target::new(capability)?.signal();
        regs.rax.set(0);
        return Ok(());
    }
    let (badge, rights) = (capability.badge, capability.rights);
    let endpoint = capability.object.downcast::<Endpoint>()?;
    let manner = if regs.rsi.get() & TAG_POLL != 0 { Manner::Poll } else { Manner::Send };
    if ipc::send(&Ref::of(thread), endpoint, badge, rights, manner) {
        regs.rax.set(0);
    }
    Ok(())
}

fn answer_and_receive(thread: &Thread, regs: &Registers) -> Result<(), Error> {
    ipc::check_tag(regs.rsi.get())?;
    let operands = thread.cspace()?.hold();
    let reply = operands.take::<Reply>(regs.rbx.get(), abi::RIGHT_WRITE)?.object;
    let endpoint = operands.take::<Endpoint>(regs.rdi.get(), abi::RIGHT_READ)?.object;
    drop(operands);
    ipc::reply(thread, &reply);
    ipc::receive(&Ref::of(thread), endpoint, Some(reply), false)
}

fn receive(thread: &Thread, regs: &Registers) -> Result<(), Error> {
    let poll = regs.rsi.get() & TAG_POLL != 0;
    let operands = thread.cspace()?.hold();
    let capability = operands.take_any(regs.rdi.get(), abi::RIGHT_READ)?;
    if capability.object.kind() == Kind::Notification {
        drop(operands);
        let notification = capability.object.downcast::<Notification>()?;
        if let Some(word) = notification.wait(&Ref::of(thread), poll)? {
            regs.set_result(0, word, 0);
        }
        return Ok(());
    }
    let endpoint = capability.object.downcast::<Endpoint>()?;
    let reply = match regs.rbx.get() {
        0 => None,
        handle => Some(operands.take(handle, abi::RIGHT_WRITE)?.object),
    };
    drop(operands);
    debug_assert!(thread.is_running());
    ipc::receive(&Ref::of(thread), endpoint, reply, poll)
}
