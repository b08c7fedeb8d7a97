//! The calling thread as a receiver of upcalls.

use std::cell::Cell;
use std::ffi::c_void;
use std::mem::offset_of;
use std::os::fd::OwnedFd;
use std::sync::Once;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};

use nix::errno::Errno;

use crate::driver::Registration;
use crate::error::{Error, Result, because, ensure};
use crate::inbox::Inbox;
use crate::processor::{self, gs_base, set_gs_base};
use crate::queue::{CAPACITY, Message};
use crate::timer::{NEVER, Timer};
use crate::{signal, uninherited};

const SHORTEST_PERIOD: Duration = Duration::from_micros(2);
/// A revocation waits so long for senders that stand still in the middle of a message.
const REVOCATION_TIMEOUT: Duration = Duration::from_secs(5);
/// A thread that gets a core just before its sleep is woken by no signal. So no sleep is longer.
const LONGEST_SLEEP_NS: u64 = 100_000_000;
/// The GS base of a thread whose upcalls are masked.
const MASKED: u64 = 1;
const NOT_STARTED: Error = Error { errno: Errno::ENOENT, text: c"this thread takes no upcalls: start them first" };

/// Each handler gets `argument` last, and runs with upcalls masked.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Handlers {
    pub tick: Option<unsafe extern "C" fn(*mut c_void)>,
    pub message: Option<unsafe extern "C" fn(&Message, *mut c_void)>,
    pub argument: *mut c_void,
}

struct State {
    handlers: Handlers,
    module: Option<Registration>,
    timer: Timer,
    inbox: Option<Inbox>,
    /// Of the inbox's next message.
    position: u64,
}

/// The thread-local words that entry.s reads. They begin as zeros.
struct Receiver {
    state: Cell<*mut State>,
    /// The place of the thread's `rseq_cs`.
    sequence: Cell<*const AtomicU64>,
    next_stamp: Cell<*const AtomicU64>,
    awaited_stamp: Cell<u64>,
    due: Cell<u64>,
    /// 0 or 1, and a futex.
    is_signalled: AtomicU32,
    /// Of the running handler, or 0.
    interrupted: Cell<usize>,
}

/// Stands for a missing sequence or queue.
static ZERO: AtomicU64 = AtomicU64::new(0);

std::arch::global_asm!(
    include_str!("entry.s"),
    receiver_bytes = const size_of::<Receiver>(),
    sequence = const offset_of!(Receiver, sequence),
    next_stamp = const offset_of!(Receiver, next_stamp),
    awaited_stamp = const offset_of!(Receiver, awaited_stamp),
    due = const offset_of!(Receiver, due),
    is_signalled = const offset_of!(Receiver, is_signalled),
    masked = const MASKED,
    dispatch = sym dispatch,
    call_saving = sym processor::CALL_SAVING,
);

unsafe extern "C" {
    fn decouple_upcall_entry();
    fn decouple_upcall_unmask();
    fn decouple_upcall_unmasked();
}

/// The result is valid until the next call of a handler, which may return in another thread.
#[inline(always)]
fn receiver() -> &'static Receiver {
    let address: *const Receiver;
    // SAFETY: the calling thread's variable. The reference cannot go to another thread.
    unsafe {
        std::arch::asm!("mov {0}, fs:[0]", "add {0}, [rip + decouple_receiver@GOTTPOFF]", out(reg) address,
            options(nostack));
        &*address
    }
}

impl Receiver {
    /// Upcalls are masked, and `work` calls no handler.
    #[inline(always)]
    fn with_state<T>(&self, work: impl FnOnce(&mut State) -> T) -> Option<T> {
        // SAFETY: by these two rules there is no second reference.
        unsafe { self.state.get().as_mut() }.map(work)
    }

    /// The thread has started upcalls at some time.
    #[inline(always)]
    fn has_message(&self) -> bool {
        // SAFETY: the stamp is `ZERO`, or lies in the open inbox.
        unsafe { &*self.next_stamp.get() }.load(SeqCst) == self.awaited_stamp.get()
    }

    #[inline(always)]
    fn may_have_tick(&self) -> bool {
        self.is_signalled.load(SeqCst) != 0 || processor::tsc() >= self.due.get()
    }
}

#[inline(always)]
fn with_state<T>(work: impl FnOnce(&mut State) -> T) -> Option<T> {
    receiver().with_state(work)
}

fn masked<T>(work: impl FnOnce() -> T) -> T {
    let was_masked = mask();
    let result = work();
    if !was_masked {
        unmask();
    }
    result
}

fn change<T>(work: impl FnOnce(&mut State) -> Result<T>) -> Result<T> {
    masked(|| with_state(work).ok_or(NOT_STARTED)?)
}

impl State {
    #[inline(always)]
    fn watch_inbox(&self, own: &Receiver) {
        own.next_stamp.set(self.inbox.as_ref().map_or(&ZERO, |inbox| inbox.queue.stamp(self.position)));
        own.awaited_stamp.set(self.position + 1);
    }

    /// Returns whether the thread has a core.
    fn arm(&mut self) -> bool {
        let is_on_core = self.timer.arm(self.module.as_ref());
        receiver().due.set(self.timer.due_on_core());
        is_on_core
    }

    /// Returns whether a tick is due.
    #[cold]
    #[inline(never)]
    fn answer_signal(&mut self) -> bool {
        receiver().is_signalled.store(0, SeqCst);
        self.inbox.iter().for_each(Inbox::drain_socket);
        let is_due = self.timer.take_tick();
        self.arm();
        is_due
    }

    #[inline(always)]
    fn take_tick(&mut self, own: &Receiver) -> Option<Handlers> {
        if own.is_signalled.load(SeqCst) != 0 {
            return self.answer_signal().then_some(self.handlers);
        }
        let now = Some(processor::tsc()).filter(|&now| now >= own.due.get())?;
        own.due.set(self.timer.advance(now));
        Some(self.handlers)
    }

    #[inline(always)]
    fn take_message(&mut self, own: &Receiver) -> Option<(Handlers, Message)> {
        let message = self.inbox.as_ref()?.queue.pop(self.position)?;
        self.position += 1;
        self.watch_inbox(own);
        Some((self.handlers, message))
    }
}

/// False: no message is ready.
#[inline(always)]
fn deliver_message(own: &Receiver, interrupted: usize) -> bool {
    let Some((handlers, message)) = own.with_state(|state| state.take_message(own)).flatten() else { return false };
    own.interrupted.set(interrupted);
    // SAFETY: by the promise of the caller of `start`.
    handlers.message.inspect(|handler| unsafe { handler(&message, handlers.argument) });
    true
}

/// Runs the handlers for the ready messages, until a tick is due, and then that tick. Returns the number of handlers.
#[inline(always)]
fn deliver(interrupted: usize) -> u32 {
    let (mut own, mut count) = (receiver(), 0);
    while own.has_message()
        && (count == 0 || count < CAPACITY as u32 && !own.may_have_tick())
        && deliver_message(own, interrupted)
    {
        (own, count) = (receiver(), count + 1);
    }
    if let Some(Handlers { tick: Some(handler), argument, .. }) = own.with_state(|state| state.take_tick(own)).flatten()
    {
        own.interrupted.set(interrupted);
        // SAFETY: by the promise of the caller of `start`.
        unsafe { handler(argument) };
        count += 1;
    }
    count
}

/// entry.s calls this until nothing is left.
extern "C" fn dispatch(interrupted: usize) {
    deliver(interrupted);
}

/// Does what a compute core does at an interrupt. The handlers run after the signal's return.
extern "C" fn on_signal(_: i32, _: *mut libc::siginfo_t, context: &mut libc::ucontext_t) {
    if receiver().state.get().is_null() {
        return;
    }
    receiver().is_signalled.store(1, SeqCst);
    if gs_base() == 0 {
        let address = &mut context.uc_mcontext.gregs[libc::REG_RIP as usize];
        set_gs_base(std::mem::replace(address, decouple_upcall_entry as *const () as i64) as u64);
    }
}

/// The C library registers an area of rseq from release 2.35 on.
fn own_sequence() -> *const AtomicU64 {
    const RSEQ_CS: isize = 8;
    // SAFETY: the symbol has the area's offset from the thread pointer.
    unsafe {
        let offset = libc::dlsym(libc::RTLD_DEFAULT, c"__rseq_offset".as_ptr()).cast::<isize>().as_ref();
        offset.map_or(&raw const ZERO, |offset| (processor::thread_pointer() as isize + offset + RSEQ_CS) as *const _)
    }
}

/// Ends the thread's upcalls, which are masked, and clears the mask.
fn retire(finish: impl FnOnce(State)) {
    let state = receiver().state.replace(std::ptr::null_mut());
    if !state.is_null() {
        receiver().is_signalled.store(0, SeqCst);
        receiver().next_stamp.set(&ZERO);
        receiver().due.set(NEVER);
        // SAFETY: the box of `start`.
        finish(*unsafe { Box::from_raw(state) });
        set_gs_base(0);
    }
}

extern "C" fn forget_in_child() {
    retire(drop);
}

fn end() {
    mask();
    retire(|state| {
        state.inbox.inspect(|inbox| _ = inbox.close());
        state.timer.delete();
    });
}

struct EndsWithThread;

impl Drop for EndsWithThread {
    fn drop(&mut self) {
        end();
    }
}

/// Lets the calling thread take upcalls until [`stop`] or its end.
///
/// # Safety
/// The handlers interrupt any unmasked code of the thread, so the rules of signal handlers hold for them.
pub unsafe fn start(handlers: Handlers) -> Result<()> {
    thread_local!(static END: EndsWithThread = const { EndsWithThread });
    static FORKS: Once = Once::new();
    processor::prepare()?;
    ensure(receiver().state.get().is_null(), Errno::EALREADY, c"this thread takes upcalls already")?;
    // A thread inherits its creator's mask.
    ensure(gs_base() <= MASKED, Errno::EBUSY, c"the thread uses the GS register, which upcalls need")?;
    signal::take(on_signal)?;
    uninherited::watch_forks();
    // SAFETY: the handler touches only the calling thread's state.
    FORKS.call_once(|| _ = unsafe { libc::pthread_atfork(None, None, Some(forget_in_child)) });
    END.with(|_| ());
    // A core raises one upcall as soon as it listens.
    receiver().sequence.set(own_sequence());
    receiver().next_stamp.set(&ZERO);
    receiver().awaited_stamp.set(1);
    receiver().due.set(NEVER);
    let module = Registration::new(decouple_upcall_entry as *const () as u64);
    let module = module.map_err(because(c"the driver refuses upcalls"))?;
    let timer = Timer::new(module.as_ref()).map_err(because(c"cannot create a timer: see ulimit -i"))?;
    set_gs_base(MASKED);
    receiver().state.set(Box::into_raw(Box::new(State { handlers, module, timer, inbox: None, position: 0 })));
    unmask();
    Ok(())
}

/// Revokes the thread's inbox, and ends its upcalls.
pub fn stop() -> Result<()> {
    let revoked = revoke();
    end();
    revoked
}

/// Holds upcalls back. Returns whether they were masked before.
pub fn mask() -> bool {
    if receiver().state.get().is_null() {
        return false;
    }
    let was_masked = gs_base() != 0;
    if !was_masked {
        set_gs_base(MASKED);
    }
    was_masked
}

/// Admits upcalls, and first runs the ones that were held back.
pub fn unmask() {
    if !receiver().state.get().is_null() {
        // SAFETY: `start` has set the words that the code reads.
        unsafe { decouple_upcall_unmask() };
    }
}

/// In a handler: the address at which the interrupted code goes on. 0 if a function of this library runs the handler.
pub fn interrupted_address() -> usize {
    Some(receiver().interrupted.get())
        .filter(|&address| address != decouple_upcall_unmasked as *const () as usize)
        .unwrap_or(0)
}

/// Runs the handlers that are due, even while upcalls are masked. Returns their number.
pub fn poll() -> Result<u32> {
    let own = receiver();
    ensure(!own.state.get().is_null(), NOT_STARTED.errno, NOT_STARTED.text)?;
    Ok(if own.has_message() || own.may_have_tick() { masked(|| deliver(0)) } else { 0 })
}

/// As [`poll`], but first waits until a handler is due. Returns 0 after the time limit. A thread on a core waits there,
/// and any other sleeps.
pub fn wait(limit: Duration) -> Result<u32> {
    masked(|| {
        let end = change(|state| Ok(state.timer.after(nanoseconds(limit))))?;
        loop {
            let count = deliver(0);
            let left = change(|state| Ok(state.timer.until(end)))?;
            if count > 0 || left == 0 {
                return Ok(count);
            }
            let own = receiver();
            if change(|state| Ok(state.arm()))? {
                // The loss of the core raises the signal.
                while !own.has_message() && !own.may_have_tick() && processor::tsc() < end {
                    std::hint::spin_loop();
                }
            } else if !own.has_message() {
                sleep_until_signal(own, left.min(LONGEST_SLEEP_NS));
            }
        }
    })
}

/// `nanoseconds` is less than a second.
fn sleep_until_signal(own: &Receiver, nanoseconds: u64) {
    let limit = libc::timespec { tv_sec: 0, tv_nsec: nanoseconds as i64 };
    let operation = libc::FUTEX_WAIT | libc::FUTEX_PRIVATE_FLAG;
    // SAFETY: the call only reads the word and the limit. Each result leads to another look.
    unsafe { libc::syscall(libc::SYS_futex, own.is_signalled.as_ptr(), operation, 0, &raw const limit) };
}

fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(NEVER)
}

/// Replaces the thread's timer. It ticks after `delay`, and then after each `period`.
pub fn set_timer(delay: Duration, period: Option<Duration>) -> Result<()> {
    ensure(period.is_none_or(|period| period >= SHORTEST_PERIOD), Errno::EINVAL, c"a period is at least 2,000 ns")?;
    change(|state| {
        ensure(state.handlers.tick.is_some(), Errno::EINVAL, c"the thread has no handler for ticks")?;
        state.timer.set(Some(nanoseconds(delay)), period.map_or(0, nanoseconds));
        // A thread on a core makes no call of Linux here.
        if state.arm() { Ok(()) } else { signal::check(on_signal) }
    })
}

pub fn cancel_timer() -> Result<()> {
    change(|state| {
        state.timer.set(None, 0);
        state.arm();
        Ok(())
    })
}

/// Opens the thread's inbox, and returns the right to send to it.
pub fn open_inbox() -> Result<OwnedFd> {
    change(|state| {
        ensure(state.handlers.message.is_some(), Errno::EINVAL, c"the thread has no handler for messages")?;
        ensure(state.inbox.is_none(), Errno::EEXIST, c"the thread has an inbox: copy its descriptor, or revoke it")?;
        signal::check(on_signal)?;
        let permit = state.module.as_ref().map_or(Ok(None), Registration::open_permit);
        let (inbox, right) = permit.and_then(Inbox::open).map_err(because(c"cannot open an inbox"))?;
        (state.inbox, state.position) = (Some(inbox), 0);
        state.watch_inbox(receiver());
        Ok(right)
    })
}

/// Ends all copies of the inbox's right. The handler gets the accepted messages before this returns, and none afterwards.
pub fn revoke() -> Result<()> {
    masked(|| {
        let end = change(|state| {
            let end = state.inbox.as_ref().map_or(0, Inbox::close);
            state.module.iter().for_each(Registration::revoke);
            Ok(end.min(state.position + CAPACITY))
        })?;
        let (begin, mut is_whole) = (Instant::now(), true);
        while change(|state| Ok(state.inbox.is_some() && state.position < end))? {
            if deliver_message(receiver(), 0) {
                continue;
            }
            if begin.elapsed() < REVOCATION_TIMEOUT {
                std::thread::yield_now();
            } else {
                is_whole = false;
                with_state(|state| state.position += 1);
            }
        }
        with_state(|state| {
            state.inbox = None;
            state.watch_inbox(receiver());
        });
        ensure(is_whole, Errno::ETIMEDOUT, c"the right is revoked, but a sender has not finished its message")
    })
}
