//! Records Linux's tracepoints through perf_event, which changes no setting of tracefs and disturbs no other tracer.

use std::collections::BTreeMap;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use fwq::mapping::{Mapping, PAGE};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, sched_getcpu, unshare};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use perf_event::data::Record;
use perf_event::events::{Software, Tracepoint};
use perf_event::{Builder, Clock, Counter, SampleFlag, Sampler};

use super::traced::{Event, Trace};
use super::{Cause, rank_name};
use crate::proc;

const TRACEFS: &str = "/sys/kernel/tracing";

/// A CPU's buffer has space for about 100,000 events. It is read after the run, because a reader would be noise.
const BUFFER_BYTES: usize = 4 << 20;
const RECORD_HEADER_BYTES: usize = 8;
const MAX_RECORD_BYTES: usize = 4096;

/// The names that the function of the tick's timer has had.
const TICK_FUNCTIONS: [&str; 3] = ["tick_sched_timer", "tick_nohz_highres_handler", "tick_nohz_handler"];

/// Of Linux's `enum tlb_flush_reason`: TLB_REMOTE_SHOOTDOWN.
const REMOTE_SHOOTDOWN: u32 = 1;

nix::ioctl_write_int_bad!(set_output, nix::request_code_none!(b'$', 5));

/// The way from a record to its event. Numbers are the offsets of fields.
enum Decoder {
    Always(Event),
    Switch { name: usize, pid: usize },
    Device { name: usize },
    Timer { function: usize },
    Flush { reason: usize },
}

pub struct Tracepoints {
    /// By the ID of the tracepoint.
    decoders: BTreeMap<u16, Decoder>,
    tick_functions: Vec<u64>,
    /// Disabled counters, which keep the tracepoints registered. Linux takes most of a second to remove them all, which
    /// would happen before each round with whole cores. They are of a thread, because a CPU's event keeps its core with Linux.
    _registered: Vec<Counter>,
}

fn offset(tracepoint: &str, field: &str) -> Option<usize> {
    proc::text(format!("{TRACEFS}/events/{tracepoint}/format")).lines().find_map(|line| {
        let (declaration, rest) = line.split_once(";\toffset:")?;
        let name = declaration.rsplit(' ').next()?.split('[').next()?;
        rest.split(';').next().filter(|_| name == field)?.parse().ok()
    })
}

/// Mounts tracefs for the calling thread alone.
fn mount_privately() -> nix::Result<()> {
    let none = None::<&str>;
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none)?;
    mount(Some("tracefs"), TRACEFS, Some("tracefs"), MsFlags::empty(), none)
}

/// A tracepoint that this kernel lacks is left out, and its time stays unexplained.
fn decoders() -> Result<BTreeMap<u16, Decoder>> {
    if !Path::new(TRACEFS).join("events").exists() {
        mount_privately().context("cannot mount tracefs")?;
    }
    let mut decoders = BTreeMap::new();
    let mut add = |name: &str, decoder: &dyn Fn(&str) -> Option<Decoder>| {
        let id = proc::text(format!("{TRACEFS}/events/{name}/id")).trim().parse::<u16>().ok();
        decoders.extend(id.zip(decoder(name)));
    };
    add("sched/sched_switch", &|of| {
        Some(Decoder::Switch { name: offset(of, "next_comm")?, pid: offset(of, "next_pid")? })
    });
    add("irq/irq_handler_entry", &|of| Some(Decoder::Device { name: offset(of, "name")? }));
    add("timer/hrtimer_expire_entry", &|of| Some(Decoder::Timer { function: offset(of, "function")? }));
    add("tlb/tlb_flush", &|of| Some(Decoder::Flush { reason: offset(of, "reason")? }));
    for (name, event) in [
        ("irq/irq_handler_exit", Event::Exit),
        ("irq/softirq_entry", Event::Softirq),
        ("irq/softirq_exit", Event::Exit),
        ("irq_vectors/local_timer_entry", Event::Enter(Cause::Timer)),
        ("irq_vectors/local_timer_exit", Event::Exit),
        ("irq_vectors/call_function_entry", Event::Enter(Cause::FunctionCall)),
        ("irq_vectors/call_function_exit", Event::Exit),
        ("irq_vectors/call_function_single_entry", Event::Enter(Cause::FunctionCall)),
        ("irq_vectors/call_function_single_exit", Event::Exit),
        ("irq_vectors/reschedule_entry", Event::Point(Cause::Reschedule)),
        // Linux refuses to sample irq_work_exit.
        ("irq_vectors/irq_work_entry", Event::Point(Cause::IrqWork)),
        ("nmi/nmi_handler", Event::Point(Cause::Nmi)),
        ("exceptions/page_fault_user", Event::Point(Cause::PageFault)),
    ] {
        add(name, &|_| Some(Decoder::Always(event.clone())));
    }
    ensure!(decoders.values().any(|decoder| matches!(decoder, Decoder::Switch { .. })), "cannot read sched_switch");
    Ok(decoders)
}

fn bytes<const N: usize>(raw: &[u8], offset: usize) -> Option<[u8; N]> {
    raw.get(offset..)?.first_chunk().copied()
}

fn string(raw: &[u8], offset: usize) -> Option<String> {
    Some(String::from_utf8_lossy(raw.get(offset..)?.split(|byte| *byte == 0).next()?).into_owned())
}

impl Tracepoints {
    /// Fails if this process may not trace, as in most containers.
    pub fn find() -> Result<Self> {
        // A private mount ends with its thread.
        let decoders = std::thread::spawn(decoders).join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        let symbols = proc::text("/proc/kallsyms");
        let ticks = symbols.lines().filter(|line| TICK_FUNCTIONS.iter().any(|name| line.ends_with(name)));
        let tick_functions = ticks.filter_map(|line| u64::from_str_radix(line.split(' ').next()?, 16).ok()).collect();
        // Each tracepoint on each CPU is a file descriptor.
        let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
        setrlimit(Resource::RLIMIT_NOFILE, hard, hard)?;
        let register = |id: &u16| Builder::new(Tracepoint::with_id((*id).into())).exclude_kernel(false).build();
        let _registered = decoders.keys().map(register).collect::<Result<_, _>>().context("perf_event_open")?;
        let tracepoints = Tracepoints { decoders, tick_functions, _registered };
        // A CPU's events need more rights than a thread's.
        tracepoints.open(sched_getcpu()? as u32).context("perf_event_open")?;
        Ok(tracepoints)
    }

    pub fn open(&self, cpu: u32) -> Result<Tracer<'_>> {
        let mut builder = Builder::new(Software::DUMMY);
        builder.any_pid().one_cpu(cpu as usize).exclude_kernel(false).clockid(Clock::new(libc::CLOCK_MONOTONIC));
        builder.sample(SampleFlag::TIME | SampleFlag::RAW).sample_period(1);
        let buffer = builder.build()?.sampled(BUFFER_BYTES)?;
        let counters = self.decoders.keys().map(|id| {
            let counter = builder.event(Tracepoint::with_id((*id).into())).build()?;
            // SAFETY: both numbers are open descriptors of perf_event, and the request touches no memory.
            unsafe { set_output(counter.as_raw_fd(), buffer.as_raw_fd()) }?;
            Ok(counter)
        });
        Ok(Tracer { tracepoints: self, counters: counters.collect::<Result<_>>()?, buffer })
    }

    fn decode(&self, raw: &[u8], rank: &str) -> Option<Event> {
        match self.decoders.get(&u16::from_ne_bytes(bytes(raw, 0)?))? {
            Decoder::Always(event) => Some(event.clone()),
            Decoder::Switch { pid, .. } if bytes(raw, *pid)? == [0; 4] => Some(Event::Switch(Some(Cause::Paused))),
            Decoder::Switch { name, .. } => {
                Some(Event::Switch(Some(string(raw, *name)?).filter(|name| name != rank).map(Cause::Task)))
            }
            // The field holds the position of the text.
            Decoder::Device { name } => {
                Some(Event::Enter(Cause::Device(string(raw, u16::from_ne_bytes(bytes(raw, *name)?).into())?)))
            }
            Decoder::Timer { function } => {
                let function = u64::from_ne_bytes(bytes(raw, *function)?);
                self.tick_functions.contains(&function).then_some(Event::Refine(Cause::Tick))
            }
            Decoder::Flush { reason } => (u32::from_ne_bytes(bytes(raw, *reason)?) == REMOTE_SHOOTDOWN)
                .then_some(Event::Refine(Cause::Shootdown)),
        }
    }
}

/// The fastest of some page faults. They only read, so Linux allocates no page.
fn page_fault_ns() -> Result<u64> {
    const PAGES: usize = 128;
    let memory = Mapping::small_pages(PAGES * PAGE)?;
    let times = (0..PAGES).map(|page| {
        let began = Instant::now();
        memory.read(page * PAGE);
        began.elapsed().as_nanos() as u64
    });
    Ok(times.min().unwrap_or(0))
}

/// The tracepoints of one CPU, with their common buffer.
pub struct Tracer<'a> {
    tracepoints: &'a Tracepoints,
    counters: Vec<Counter>,
    buffer: Sampler,
}

/// Runs `work`, and returns a trace for each tracer. The first tracer is that of the calling thread's CPU.
pub fn record<T>(tracers: &mut [Tracer], work: impl FnOnce() -> T) -> Result<(T, Vec<Trace>)> {
    if tracers.is_empty() {
        return Ok((work(), Vec::new()));
    }
    // A page fault writes one record, so its two times give the price of a record.
    let untraced = page_fault_ns()?;
    tracers.iter_mut().flat_map(|tracer| &mut tracer.counters).try_for_each(Counter::enable)?;
    let record_ns = page_fault_ns()?.saturating_sub(untraced);
    let result = work();
    tracers.iter_mut().flat_map(|tracer| &mut tracer.counters).try_for_each(Counter::disable)?;
    Ok((result, tracers.iter_mut().map(|tracer| tracer.drain(record_ns)).collect::<Result<_>>()?))
}

impl Tracer<'_> {
    fn drain(&mut self, record_ns: u64) -> Result<Trace> {
        let (mut events, mut used, rank) = (Vec::new(), 0, rank_name());
        while let Some(record) = self.buffer.next_record() {
            used += RECORD_HEADER_BYTES + record.len();
            if let Record::Sample(sample) = record.parse_record().context("cannot read a tracepoint's record")? {
                let event = sample.raw().and_then(|raw| self.tracepoints.decode(raw, &rank)).unwrap_or(Event::Other);
                events.extend(sample.time().map(|time| (time, event)));
            }
        }
        // An NMI can write its record before that of an earlier event.
        events.sort_by_key(|event| event.0);
        Ok(Trace { events, is_cut: used + MAX_RECORD_BYTES > BUFFER_BYTES, record_ns })
    }
}
