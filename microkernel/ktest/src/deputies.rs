//! A vCPU on core 1 whose user context is decoupled, and its deputy on core 0.

use core::sync::atomic::Ordering;

use abi::{Answers, IDLE_ENTRIES, IDLE_POLL};
use abi::{Error, PENDING_TIMER, RIGHT_ALL, RIGHT_WRITE, TRAP_IRQ, TRAP_STOP, TRAP_SYSCALL, VCPU_ASIDE};
use abi::{RESUME_AWAY, RESUME_DECOUPLED, RESUME_HOME, RESUME_JOIN, RESUME_USER, THREAD_DEPUTY};
use rt::{invoke, send};

use crate::support::{
    DATA, Outcome, Shared, Test, copy, delete, equal, holds, object, refused, thread, tsc_hz, wait_for,
};
use crate::vcpus::{SYSCALL_CODE, Vcpu, on_vcpu_of, word};

pub const TESTS: &[Test] = &[
    Test { name: "a_call_of_a_decoupled_context_is_a_visit_on_its_core", cores: 2, run: || on_vcpu_of(1, call) },
    Test { name: "the_deputy_takes_the_timer_while_the_context_runs_on", cores: 2, run: || on_vcpu_of(1, timer) },
    Test { name: "a_trap_waits_until_the_deputy_has_finished", cores: 2, run: || on_vcpu_of(1, trap_meanwhile) },
    Test { name: "a_signal_of_a_visit_is_not_lost", cores: 2, run: || on_vcpu_of(1, held_signal) },
    Test { name: "linux_goes_to_the_deputy_and_back", cores: 2, run: || on_vcpu_of(1, away) },
    Test { name: "a_vcpu_without_a_deputy_stays_at_home", cores: 2, run: || on_vcpu_of(1, no_deputy) },
    Test { name: "a_deputy_needs_the_control_of_its_vcpu", cores: 2, run: || on_vcpu_of(1, rights) },
    Test { name: "an_endless_visit_keeps_no_native_thread_from_its_core", cores: 2, run: || on_vcpu_of(1, endless) },
    Test { name: "a_poll_that_is_longer_than_any_offer_goes_to_linux", cores: 2, run: || on_vcpu_of(1, long_poll) },
];

/// inc qword ptr [DATA]; cmp qword ptr [DATA + 8], 0; je to the start; syscall
const COUNTS: [u8; 21] =
    [0x48, 0xff, 4, 0x25, 0, 0, 0x80, 0, 0x48, 0x83, 0x3c, 0x25, 8, 0, 0x80, 0, 0, 0x74, 0xed, 0x0f, 0x05];

/// A thread on core 0 with the vCPU's spaces.
fn candidate(vcpu: &Vcpu) -> Result<u64, Error> {
    let slot = object(abi::KIND_THREAD, 0)?;
    invoke(slot, abi::THREAD_CONFIGURE, &[abi::ROOT_CAP_CSPACE, abi::ROOT_CAP_TASK, vcpu.range, 4096, 0])?;
    invoke(slot, abi::THREAD_BIND, &[abi::ROOT_CAP_CPU, 100])?;
    Ok(slot)
}

fn appoint(vcpu: &Vcpu) -> Result<u64, Error> {
    let deputy = candidate(vcpu)?;
    invoke(deputy, THREAD_DEPUTY, &[vcpu.range, 0, vcpu.slot])?;
    invoke(deputy, abi::THREAD_START, &[0; 3])?;
    Ok(deputy)
}

fn apic_id() -> u64 {
    u64::from(core::arch::x86_64::__cpuid(1).ebx >> 24)
}

fn is_aside(vcpu: &Vcpu) -> bool {
    vcpu.state().saved_flags & VCPU_ASIDE != 0
}

/// Starts [`COUNTS`], and returns its data on the deputy, in the timer's upcall.
fn step_aside(vcpu: &Vcpu) -> Result<u64, Error> {
    appoint(vcpu)?;
    let data = vcpu.context(&COUNTS)?;
    vcpu.timer(tsc_hz() / 1000)?;
    vcpu.resume(RESUME_DECOUPLED)?;
    Ok(data)
}

fn call(vcpu: &Vcpu) -> Outcome {
    let home = apic_id();
    appoint(vcpu)?;
    let data = vcpu.context(&SYSCALL_CODE)?;
    equal(vcpu.resume(RESUME_DECOUPLED)?, TRAP_SYSCALL)?;
    equal(apic_id(), home)?;
    vcpu.state().frame.regs.rax = 4711;
    equal(vcpu.resume(RESUME_DECOUPLED)?, 6)?;
    equal(word(data), 4711)
}

fn timer(vcpu: &Vcpu) -> Outcome {
    let home = apic_id();
    let data = step_aside(vcpu)?;
    for _ in 0..3 {
        holds(is_aside(vcpu) && apic_id() != home)?;
        equal(vcpu.take_pending() & PENDING_TIMER, PENDING_TIMER)?;
        let count = word(data);
        holds(wait_for(|| word(data) > count))?;
        vcpu.timer(tsc_hz() / 1000)?;
        vcpu.resume(RESUME_JOIN)?;
    }
    vcpu.take_pending();
    refused(vcpu.resume(RESUME_USER), Error::BadState)?;
    equal(vcpu.resume(RESUME_HOME)?, TRAP_STOP)?;
    equal(apic_id(), home)
}

fn trap_meanwhile(vcpu: &Vcpu) -> Outcome {
    let home = apic_id();
    let data = step_aside(vcpu)?;
    vcpu.take_pending();
    // SAFETY: a word of the context's data, which is mapped here.
    unsafe { ((data + 8) as *mut u64).write_volatile(1) };
    holds(wait_for(|| word(&raw const vcpu.state().frame.trapno as u64) == TRAP_SYSCALL))?;
    equal(vcpu.resume(RESUME_JOIN)?, TRAP_SYSCALL)?;
    equal(apic_id(), home)
}

fn held_signal(vcpu: &Vcpu) -> Outcome {
    appoint(vcpu)?;
    vcpu.context(&SYSCALL_CODE)?;
    equal(vcpu.resume(RESUME_DECOUPLED)?, TRAP_SYSCALL)?;
    send(copy(vcpu.slot, RIGHT_ALL, 0x10)?, 0, [0; 4], 0)?;
    equal(vcpu.run()?, TRAP_IRQ)?;
    equal(vcpu.take_pending(), 0x10)
}

fn away(vcpu: &Vcpu) -> Outcome {
    let home = apic_id();
    appoint(vcpu)?;
    for _ in 0..100 {
        vcpu.resume(RESUME_AWAY)?;
        holds(apic_id() != home)?;
        vcpu.resume(RESUME_HOME)?;
        equal(apic_id(), home)?;
    }
    Ok(())
}

fn no_deputy(vcpu: &Vcpu) -> Outcome {
    vcpu.context(&SYSCALL_CODE)?;
    refused(vcpu.resume(RESUME_DECOUPLED), Error::BadState)?;
    delete(appoint(vcpu)?)?;
    refused(vcpu.resume(RESUME_AWAY), Error::BadState)?;
    equal(vcpu.run()?, TRAP_SYSCALL)
}

fn rights(vcpu: &Vcpu) -> Outcome {
    let make = |of| invoke(candidate(vcpu)?, THREAD_DEPUTY, &[vcpu.range, 0, of]);
    refused(make(copy(vcpu.slot, RIGHT_WRITE, 0)?), Error::NoRights)?;
    refused(make(candidate(vcpu)?), Error::WrongType)?;
    refused(make(appoint(vcpu)?), Error::BadState)?;
    refused(make(vcpu.slot), Error::BadState)
}

fn long_poll(vcpu: &Vcpu) -> Outcome {
    const POLL: u64 = 7;
    const SYSCALL_UD2: [u8; 4] = [0x0f, 0x05, 0x0f, 0x0b];
    const INVALID_OPCODE: u64 = 6;
    const OFFSET: u64 = 2 * 4096;
    appoint(vcpu)?;
    let state = vcpu.state();
    state.answers = OFFSET;
    // SAFETY: an unused page of the vCPU's Range, which is mapped here. Zeros are valid Answers.
    let set = unsafe { &mut (*((&raw mut *state as u64 + OFFSET) as *mut Answers)).sets[0] };
    set.is_idle.store(IDLE_POLL, Ordering::Release);
    for (count, trap) in [(IDLE_ENTRIES as u32, INVALID_OPCODE), (IDLE_ENTRIES as u32 + 1, TRAP_SYSCALL)] {
        vcpu.context(&SYSCALL_UD2)?;
        let regs = &mut vcpu.state().frame.regs;
        (regs.rax, regs.rdi, regs.rsi, set.count) = (POLL, DATA, count.into(), count);
        equal(vcpu.resume(RESUME_DECOUPLED)?, trap)?;
    }
    Ok(())
}

static HAS_RUN: Shared = Shared::new();

extern "C" fn native(_: u64) -> ! {
    HAS_RUN.set(1);
    crate::support::sleep_for_ever()
}

fn endless(vcpu: &Vcpu) -> Outcome {
    appoint(vcpu)?;
    vcpu.context(&SYSCALL_CODE)?;
    equal(vcpu.resume(RESUME_DECOUPLED)?, TRAP_SYSCALL)?;
    HAS_RUN.set(0);
    thread(1, 100, 0, native, 0)?;
    holds(wait_for(|| HAS_RUN.get() == 1))?;
    // A visit that lasts gets its signals after all.
    vcpu.timer(tsc_hz() / 1000)?;
    holds(wait_for(|| vcpu.take_pending() & PENDING_TIMER != 0))
}
