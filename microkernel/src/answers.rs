//! The calls of waiting and timing that a core answers after a late start. `abi::Answers` has the protocol.
//!
//! Each function returns `None` if the call is for Linux. It has then written only memory that Linux's own call overwrites.

use core::sync::atomic::Ordering;

use abi::{
    Answers, CLOCK_OF_PROCESS, CLOCK_OF_THREAD, CLOCK_OF_USAGE, DecoupledFrame, IDLE_EPOLL, IDLE_POLL, IDLE_SETS,
    IdleSet, Regs,
};
use kcore::answers::{changed_mask, elapsed_ns, known_mask, takes_events};

use crate::arch::user::Memory;
use crate::arch::{memory, time};
use crate::shared::Shared;
use crate::{get, part, set, word};

// Linux's numbers of the calls.
const POLL: u64 = 7;
const SIGPROCMASK: u64 = 14;
const GETPID: u64 = 39;
const GETRUSAGE: u64 = 98;
const CLOCK_GETTIME: u64 = 228;
const EPOLL_WAIT: u64 = 232;
const PPOLL: u64 = 271;
const EPOLL_PWAIT: u64 = 281;

const SECOND_NS: u64 = 1_000_000_000;

/// False: the call is for Linux. If `getpid` is not local, an observer must see all calls.
#[inline(always)]
pub fn answer(page: Shared<DecoupledFrame>, answers: Shared<Answers>) -> bool {
    let call = get!(page.frame.regs.rax);
    matches!(call, POLL | SIGPROCMASK | GETRUSAGE | CLOCK_GETTIME | EPOLL_WAIT | PPOLL | EPOLL_PWAIT)
        && get!(page.local.numbers[0]) >> GETPID & 1 != 0
        && try_call(part!(page.frame.regs), answers)
}

#[inline(never)] // keeps the path of the other calls short
fn try_call(regs: Shared<Regs>, answers: Shared<Answers>) -> bool {
    let (first, second, third, fourth) = (get!(regs.rdi), get!(regs.rsi), get!(regs.rdx), get!(regs.r10));
    let user = &Memory::open();
    let is_zero = |time: u64| user.read(time) == Some(0) && user.read(time + 8) == Some(0);
    let answered = match get!(regs.rax) {
        POLL if third as u32 == 0 => poll(user, answers, first, second as u32),
        PPOLL if fourth == 0 && third != 0 && is_zero(third) => poll(user, answers, first, second as u32),
        call @ (EPOLL_WAIT | EPOLL_PWAIT) if fourth as u32 == 0 && (call == EPOLL_WAIT || get!(regs.r8) == 0) => {
            let is_named = |set: Shared<IdleSet>| get!(set.entries[0]) == u64::from(first as u32);
            let is_valid = takes_events(second, third as i32, memory::user_end());
            (is_valid && idle_sets(answers, IDLE_EPOLL, 1).any(is_named)).then_some(())
        }
        CLOCK_GETTIME => clock(user, answers, first as u32, second),
        GETRUSAGE if first as u32 == 0 => usage(user, answers, second),
        SIGPROCMASK if fourth == 8 => mask(user, answers, first as u32, second, third),
        _ => None,
    };
    answered.map(|()| set!(regs.rax = 0)).is_some()
}

fn idle_sets(answers: Shared<'_, Answers>, kind: u32, count: u32) -> impl Iterator<Item = Shared<'_, IdleSet>> {
    (0..IDLE_SETS)
        .map(move |index| part!(answers.sets[index]))
        .filter(move |set| word!(set.kind).load(Ordering::Acquire) == kind && get!(set.count) == count)
}

fn poll(user: &Memory, answers: Shared<Answers>, array: u64, count: u32) -> Option<()> {
    let mut places = (0..count as usize).map(|index| (index, array.wrapping_add(8 * index as u64)));
    let is_asked = |set: &Shared<IdleSet>| {
        let has = |index: usize, entry: u64| entry << 16 == get!(set.entries[index]) << 16;
        places.clone().all(|(index, place)| user.read(place).is_some_and(|entry| has(index, entry)))
    };
    idle_sets(answers, IDLE_POLL, count).find(is_asked)?;
    places.try_for_each(|(_, place)| user.write_16(place + 6, 0))
}

/// The nanoseconds by which the clock `bit` has advanced.
fn advance(answers: Shared<Answers>, bit: u64) -> Option<u64> {
    let runs = word!(answers.clocks).load(Ordering::Acquire) & bit != 0;
    runs.then(|| elapsed_ns(get!(answers.clock_tsc), time::tsc(), get!(answers.clock_rate)))
}

fn clock(user: &Memory, answers: Shared<Answers>, id: u32, place: u64) -> Option<()> {
    let ns = match 1u64.checked_shl(id)? {
        CLOCK_OF_PROCESS => advance(answers, CLOCK_OF_PROCESS)? + get!(answers.process_ns),
        CLOCK_OF_THREAD => advance(answers, CLOCK_OF_THREAD)? + get!(answers.thread_ns),
        _ => return None,
    };
    user.write(place, ns / SECOND_NS)?;
    user.write(place + 8, ns % SECOND_NS)
}

fn usage(user: &Memory, answers: Shared<Answers>, place: u64) -> Option<()> {
    let ns = advance(answers, CLOCK_OF_USAGE)? + get!(answers.user_ns);
    user.write(place, ns / SECOND_NS)?;
    user.write(place + 8, ns % SECOND_NS / 1000)?;
    (0..16).try_for_each(|index| user.write(place + 16 + 8 * index as u64, get!(answers.usage[index])))
}

fn mask(user: &Memory, answers: Shared<Answers>, how: u32, set: u64, old_set: u64) -> Option<()> {
    let word = word!(answers.mask);
    let old = word.load(Ordering::Acquire);
    let mask = known_mask(old)?;
    let new = match set {
        0 => old,
        // Linux's own call would find the set overwritten.
        _ if set.abs_diff(old_set) < 8 => return None,
        _ => changed_mask(old, how, user.read(set)?, get!(answers.mask_limit))?,
    };
    if old_set != 0 {
        user.write(old_set, mask)?;
    }
    (new == old || word.compare_exchange(old, new, Ordering::SeqCst, Ordering::SeqCst).is_ok()).then_some(())
}
