//! mpi-fwq: the fixed work quantum on MPI ranks, in StepSync or StartSync.
//!
//! Rank 0 takes every decision that could differ between ranks, and broadcasts it. So the ranks end
//! together, and one message is printed.

use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use clap::{CommandFactory, Parser};
use fwq::cli::{MAX_SAMPLES, WorkArgs};
use fwq::engine::{Mode, Plan, SpinBarrier, calibrate, measure};
use fwq::error::{Error, Result};
use fwq::gathering::{Collector, portions, share};
use fwq::host::{Machine, Placement, pin};
use fwq::mapping::Mapping;
use fwq::mpi::{Mpi, Threading};
use fwq::record::{Common, Part};
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;

const PROGRAM: &str = "mpi-fwq";

/// A storm takes minutes to begin on emulated nodes that share a host.
const LONGEST_MEETING: Duration = Duration::from_secs(600);

/// Run the same work many times on each MPI rank, or each thread of it, and record how long each quantum takes
///
/// Start it with mpirun. Writes OUT/mpi-fwq_<rank>_times.dat, one tick count a line, or what --format says. Exit status of each rank: 0 done,
/// 2 bad arguments, too little memory, or output that cannot be written, 1 any other error.
#[derive(Parser)]
#[command(
    version,
    after_help = "The word --next separates the options of several measurements within one start of MPI."
)]
struct Args {
    /// step: a barrier after each quantum (StepSync); start: one barrier at the start (StartSync)
    #[arg(long, value_enum, default_value_t = Mode::Step)]
    mode: Mode,
    /// Threads of each rank; each should have a CPU of its own. Thread t of rank r is reported as
    /// rank r * THREADS + t
    #[arg(long, short, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=255))]
    threads: u8,
    /// Start one more thread in each rank, on the CPUs that the rank had before it was bound. About
    /// every millisecond it takes KIB of memory, writes to it and gives it back
    #[arg(long, default_value_t = 0, value_name = "KIB", hide_default_value = true)]
    free: u32,
    /// Coordinate with a disturbance on each node through files in FOLDER: create `computes` before
    /// the first quantum, wait for `ready`, and create `measured` after the last one. So the
    /// disturbance does not delay the job's start and end
    #[arg(long, value_name = "FOLDER")]
    meet: Option<PathBuf>,
    /// Measure more quanta than --samples if those would take fewer seconds
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=3600))]
    min_seconds: Option<u64>,
    #[command(flatten)]
    work: WorkArgs,
}

/// Whether this is rank 0, by the launcher's environment, since MPI has not started yet. Only rank
/// 0 prints messages.
fn is_first_by_environment() -> bool {
    ["OMPI_COMM_WORLD_RANK", "PMI_RANK", "SLURM_PROCID"]
        .iter()
        .find_map(|name| std::env::var(name).ok())
        .is_none_or(|rank| rank == "0")
}

/// Agrees on the outcome of a step that each rank did by itself. Rank 0 prints the error of the
/// first rank that failed.
fn agree(world: &Mpi, outcome: Result<()>) -> Result<()> {
    let failures = world.exchange(&outcome.err().map(|e| (e.exit_code(), e.to_string())))?;
    let is_usage = failures.iter().flatten().any(|(code, _)| *code == 2);
    let first = failures.iter().enumerate().find_map(|(rank, failure)| Some((rank, &failure.as_ref()?.1)));
    match first.map(|(rank, message)| format!("rank {rank}: {message}")) {
        None => Ok(()),
        Some(message) if is_usage => Err(Error::Usage(message)),
        Some(message) => Err(Error::Mismatch(message)),
    }
}

/// Brings the parts of all threads to rank 0, which writes them and prints the summary.
fn report(args: &Args, world: &Mpi, plan: &Plan, parts: &[Part]) -> Result<()> {
    let work = &args.work;
    let begin = |all: Vec<Vec<Part>>| {
        let common = Common {
            program: PROGRAM,
            mode: plan.mode,
            iterations: plan.iterations.get(),
            warmup: plan.warmup,
            run_id: plan.run,
            mpi: Some(world.library_version()),
            machine: Machine::this(),
            tsc_hz: None,
            detour_us: work.detour_us,
        };
        Collector::new(&work.outputs, common, plan.samples, all.into_iter().flatten().collect())
    };
    let mut collector = None;
    let all = world.gather(&Vec::from_iter(parts.iter().map(Part::without_samples)));
    agree(world, all.and_then(|all| all.map(begin).transpose()).map(|begun| collector = begun))?;
    for portion in portions(world.size() * parts.len(), plan.samples) {
        let bytes = world.gather_bytes(&share(parts, world.rank() * parts.len(), &portion))?;
        agree(world, collector.as_mut().map_or(Ok(()), |collector| collector.take(&bytes)))?;
    }
    agree(world, collector.map_or(Ok(()), |collector| fwq::formats::print(&collector.finish()?.summary_text())))
}

/// Takes and frees memory again and again, as solvers do in every step. The kernel has to make sure
/// each time that no thread of the process can use the freed memory.
fn keep_freeing(bytes: usize, place: CpuSet, done: &AtomicBool) {
    let _ = sched_setaffinity(Pid::from_raw(0), &place);
    while !done.load(Ordering::Relaxed) {
        if let Ok(mut memory) = Mapping::fresh(bytes) {
            memory.touch();
        }
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Creates a file, as a signal to the disturbance that was started beside the job.
fn tell(folder: &Path, name: &str) -> Result<()> {
    let path = folder.join(name);
    let created = std::fs::File::options().create(true).append(true).open(&path);
    created.map(drop).map_err(|e| Error::Usage(format!("--meet: {}: {e}", path.display())))
}

/// Waits until the disturbance is ready.
fn meet(folder: &Path) -> Result<()> {
    tell(folder, "computes")?;
    let ready = folder.join("ready");
    let end = Instant::now() + LONGEST_MEETING;
    while !ready.exists() {
        if Instant::now() > end {
            return Err(Error::Usage(format!("--meet: nobody made {} in {LONGEST_MEETING:?}", ready.display())));
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}

/// Measures on all threads of this rank. `plan` is for the first thread, which is the only one that
/// calls MPI.
fn measure_all(args: &Args, world: &Mpi, plan: Plan, unbound: CpuSet) -> Vec<Part> {
    let first = world.rank() * usize::from(args.threads);
    let done = AtomicBool::new(false);
    let meeting = SpinBarrier::new(usize::from(args.threads));
    let part = |plan: &Plan, barrier: &mut dyn FnMut()| {
        let measured = measure(plan, barrier);
        Part::new(measured, Placement::of_this_thread())
    };
    std::thread::scope(|scope| {
        let others: Vec<_> = (1..args.threads)
            .map(|thread| {
                let (meeting, part) = (&meeting, &part);
                scope.spawn(move || {
                    let rank = plan.rank.wrapping_add(thread);
                    // This cannot fail: the first thread has tried it before.
                    if let Ok(Some(cpu)) = args.work.cpu_of(first + usize::from(thread)) {
                        let _ = pin(cpu);
                    }
                    // Once when all threads of the rank are there, once when all ranks are.
                    part(&Plan { rank, ..plan }, &mut || (0..2).for_each(|_| meeting.wait()))
                })
            })
            .collect();
        if args.free > 0 {
            scope.spawn(|| keep_freeing(args.free as usize * 1024, unbound, &done));
        }
        let first = part(&plan, &mut || {
            meeting.wait();
            world.barrier();
            meeting.wait();
        });
        done.store(true, Ordering::Relaxed);
        let others = others.into_iter().map(|t| t.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        std::iter::once(first).chain(others).collect()
    })
}

fn run(args: &Args, world: &Mpi, unbound: CpuSet) -> Result<()> {
    let work = &args.work;
    let rank = world.rank();
    let threads = usize::from(args.threads);
    let first = rank * threads;
    let prepare = || -> Result<()> {
        if rank == 0 {
            work.outputs.check(PROGRAM)?;
        }
        // Try the CPUs in reverse order, so that this thread ends on its own.
        (first..first + threads).rev().try_for_each(|id| work.cpu_of(id)?.map_or(Ok(()), pin))
    };
    agree(world, prepare().map_err(|error| Error::Usage(error.to_string())))?;

    let mut iterations = work.fixed_iterations().map_or(0, NonZeroU64::get);
    if iterations == 0 {
        if rank == 0 {
            iterations = calibrate(work.duration()).get();
        }
        iterations = world.exchange(&iterations)?[0];
    }
    let mut samples = work.samples;
    if let Some(seconds) = args.min_seconds {
        const PROBE_MS: u64 = 10;
        let per_second = if rank == 0 { calibrate(Duration::from_millis(PROBE_MS)).get() * 1000 / PROBE_MS } else { 0 };
        samples = samples.max((world.exchange(&per_second)?[0] * seconds / iterations).min(MAX_SAMPLES));
    }
    // All ranks have the same need, so either all or none count their neighbours.
    let neighbours = || {
        let own = nix::sys::utsname::uname().map(|names| names.nodename().to_string_lossy().into_owned()).ok();
        Ok(world.exchange(&own)?.iter().filter(|node| **node == own).count() as u64)
    };
    let fits = fwq::memory::require_samples(samples * u64::from(args.threads), neighbours);
    agree(world, fits.and_then(|()| args.meet.as_deref().map_or(Ok(()), meet)))?;
    let plan = Plan {
        rank: first as u8,
        run: work.run_id,
        mode: args.mode,
        samples: samples as usize,
        warmup: work.warmup,
        has_mpi: true,
        iterations: NonZeroU64::new(iterations).unwrap_or(NonZeroU64::MIN),
    };
    let parts = measure_all(args, world, plan, unbound);
    if let Some(folder) = &args.meet {
        world.barrier();
        agree(world, tell(folder, "measured"))?;
    }
    report(args, world, &plan, &parts)
}

/// The options of each measurement.
fn parse() -> std::result::Result<Vec<Args>, clap::Error> {
    let words: Vec<_> = std::env::args_os().collect();
    let (program, options) = words.split_at(words.len().min(1));
    options.split(|word| word == "--next").map(|part| Args::try_parse_from(program.iter().chain(part))).collect()
}

/// Runs the measurements until one fails.
fn run_all(measurements: &[Args], world: &Mpi) -> Result<()> {
    let unbound = sched_getaffinity(Pid::from_raw(0)).unwrap_or_default();
    for (index, args) in measurements.iter().enumerate() {
        // A measurement must not inherit the binding of the one before.
        if measurements[..index].last().is_some_and(|last| matches!(last.work.cpu_of(0), Ok(Some(_)))) {
            let freed = sched_setaffinity(Pid::from_raw(0), &unbound);
            agree(world, freed.map_err(|errno| Error::Operation { name: "--next".into(), reason: errno.into() }))?;
        }
        run(args, world, unbound)?;
    }
    Ok(())
}

fn main() -> ExitCode {
    fwq::memory::end_without_stack();
    describe::if_asked(Args::command);
    let first = is_first_by_environment();
    let measurements = match parse() {
        Ok(measurements) => measurements,
        Err(error) => {
            if first {
                // A closed terminal must not change the exit status.
                let _ = error.print();
            }
            return ExitCode::from(error.exit_code() as u8);
        }
    };
    let world = match Mpi::init(None, Threading::Single) {
        Ok(world) => world,
        Err(error) => {
            // Each rank speaks, because the cause may be on one node only.
            eprintln!("mpi-fwq: {error}");
            return ExitCode::FAILURE;
        }
    };
    let status = match run_all(&measurements, &world) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            if world.rank() == 0 {
                eprintln!("mpi-fwq: {error}");
            }
            ExitCode::from(error.exit_code())
        }
    };
    world.finalize();
    status
}
