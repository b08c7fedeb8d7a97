//! Idle polls and `clock()`, which a compute core answers itself. `abi::Answers` has the protocol.
//!
//! Each function returns `None` if the call is for Linux. It has then written only memory that Linux's own call overwrites.

use core::sync::atomic::Ordering;

use abi::{ANSWER_IS_NOTED, Answers, IDLE_ENTRIES, IDLE_EPOLL, IDLE_POLL, IDLE_SETS, IdleSet, Regs};
use kcore::answers::{elapsed_ns, has_room_for_events};

use crate::arch::time;
use crate::arch::user::Memory;
use crate::shared::Shared;
use crate::{get, part, set, word};

// Linux's numbers of the calls.
const POLL: u64 = 7;
const CLOCK_GETTIME: u64 = 228;
const EPOLL_WAIT: u64 = 232;
const PPOLL: u64 = 271;
const EPOLL_PWAIT: u64 = 281;

const CLOCK_PROCESS_CPUTIME_ID: u32 = 2;
const SECOND_NS: u64 = 1_000_000_000;

/// Whether Linux can offer an answer for a call of this number.
#[inline(always)]
pub fn is_offerable(regs: Shared<Regs>) -> bool {
    matches!(get!(regs.rax), POLL | CLOCK_GETTIME | EPOLL_WAIT | PPOLL | EPOLL_PWAIT)
}

/// False: the call is for Linux.
#[inline(always)]
pub fn answer(regs: Shared<Regs>, answers: Shared<Answers>) -> bool {
    try_call(regs, answers).is_some() && deliver(regs, answers, 0)
}

/// Gives the thread the result of a local call. False: Linux wants to check the result, so the call goes to Linux.
#[inline(always)]
pub fn deliver(regs: Shared<Regs>, answers: Shared<Answers>, result: u32) -> bool {
    let is_checked = get!(answers.is_checked) != 0;
    match is_checked {
        true => set!(answers.noted = ANSWER_IS_NOTED | u64::from(result)),
        false => set!(regs.rax = result.into()),
    }
    !is_checked
}

#[inline(never)] // keeps the path of the other calls short
fn try_call(regs: Shared<Regs>, answers: Shared<Answers>) -> Option<()> {
    let (first, second, third, fourth) = (get!(regs.rdi), get!(regs.rsi), get!(regs.rdx), get!(regs.r10));
    let user = &Memory::open();
    let is_zero = |time: u64| user.read(time) == Some(0) && user.read(time + 8) == Some(0);
    let is_brief = || fourth as u32 == 0 && has_room_for_events(second, third as i32);
    match get!(regs.rax) {
        POLL if third as u32 == 0 => poll(user, answers, first, second as u32),
        PPOLL if fourth == 0 && third != 0 && is_zero(third) => poll(user, answers, first, second as u32),
        EPOLL_WAIT if is_brief() => epoll(answers, first as u32),
        EPOLL_PWAIT if is_brief() && get!(regs.r8) == 0 => epoll(answers, first as u32),
        CLOCK_GETTIME if first as u32 == CLOCK_PROCESS_CPUTIME_ID => clock(user, answers, second),
        _ => None,
    }
}

fn poll(user: &Memory, answers: Shared<Answers>, array: u64, count: u32) -> Option<()> {
    // Linux writes the counts of the sets, so they are no bound.
    if count as usize > IDLE_ENTRIES {
        return None;
    }
    let mut places = (0..count as usize).map(|index| (index, array.wrapping_add(8 * index as u64)));
    let is_asked = |set: &Shared<IdleSet>| {
        let has = |index: usize, entry: u64| entry << 16 == get!(set.entries[index]) << 16;
        places.clone().all(|(index, place)| user.read(place).is_some_and(|entry| has(index, entry)))
    };
    idle_sets(answers, IDLE_POLL).filter(|set| get!(set.count) == count).find(is_asked)?;
    places.try_for_each(|(_, place)| user.write_16(place + 6, 0))
}

fn epoll(answers: Shared<Answers>, descriptor: u32) -> Option<()> {
    idle_sets(answers, IDLE_EPOLL).any(|set| get!(set.entries[0]) as u32 == descriptor).then_some(())
}

fn idle_sets(answers: Shared<'_, Answers>, kind: u32) -> impl Iterator<Item = Shared<'_, IdleSet>> {
    let sets = (0..IDLE_SETS).map(move |index| part!(answers.sets[index]));
    sets.filter(move |set| word!(set.is_idle).load(Ordering::Acquire) == kind)
}

fn clock(user: &Memory, answers: Shared<Answers>, place: u64) -> Option<()> {
    // Linux withdraws the clock, and then reads the TSC to learn the highest answer. So the order here is the reverse.
    let now = time::fenced_tsc();
    if word!(answers.has_clock).load(Ordering::Acquire) == 0 {
        return None;
    }
    let ns = get!(answers.process_ns) + elapsed_ns(get!(answers.clock_tsc), now, get!(answers.clock_rate));
    user.write(place, ns / SECOND_NS)?;
    user.write(place + 8, ns % SECOND_NS)
}
