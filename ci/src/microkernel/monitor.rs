//! Tests that need QEMU's monitor, because no program inside can check these properties.

use super::machine::{KERNEL_PANIC, archive};
use anyhow::{Context, Result, bail};
use fs_err as fs;
use mk_build::Kernel;
use mk_build::support::child::Running;
use mk_build::support::tail;
use mk_emulator::job::{self, Job, Outcome};
use mk_emulator::qemu::{Direct, Machine, option_path};
use std::ffi::OsString;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(60);
/// A test that keeps the kernel and a user program busy for ten seconds.
const BUSY: &str = "ktest=a_core_with_one_runnable_thread_has_no_interrupt_in_ten_seconds";

/// CR4: UMIP, SMEP, SMAP, and machine checks.
const PROTECTIONS: [(u32, &str); 4] = [(11, "UMIP"), (20, "SMEP"), (21, "SMAP"), (6, "MCE")];

/// The lower ends of core 0's stacks, each above a guard page: the normal stack, and the stacks of
/// NMI, double fault, machine check and debug exceptions (`arch::memory::STACKS`).
const STACKS: [u64; 5] =
    [0xffff_a000_0000_c000, 0xffff_a000_0000_1000, 0xffff_a000_0000_3000, 0xffff_a000_0000_5000, 0xffff_a000_0000_7000];
const PAGE: u64 = 0x1000;

/// The monitor's answer to a command that prints nothing.
pub const PROMPT: &str = "(qemu)";

/// QEMU's monitor.
pub struct Monitor {
    input: Box<dyn Write>,
    lines: Receiver<String>,
}

impl Monitor {
    pub fn new(input: impl Write + 'static, output: impl Read + Send + 'static) -> Self {
        let (sender, lines) = channel();
        std::thread::spawn(move || {
            // The receiver may be gone; then the rest is not needed.
            BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Self { input: Box::new(input), lines }
    }

    /// Ends the machine.
    pub fn quit(&mut self) -> Result<()> {
        writeln!(self.input, "quit").context("cannot write to QEMU's monitor")
    }

    /// Gives a command and waits for a line of the answer that contains `part`.
    pub fn ask(&mut self, command: &str, part: &str) -> Result<String> {
        Ok(self.ask_lines(command, part)?.pop().unwrap_or_default())
    }

    /// The same, with all lines up to that one.
    pub fn ask_lines(&mut self, command: &str, part: &str) -> Result<Vec<String>> {
        let mut lines = Vec::new();
        writeln!(self.input, "{command}").context("cannot write to QEMU's monitor")?;
        let end = Instant::now() + TIMEOUT;
        loop {
            let left = end.saturating_duration_since(Instant::now());
            let line = self
                .lines
                .recv_timeout(left)
                .with_context(|| format!("QEMU's monitor: no `{part}` after `{command}`"))?;
            let is_last = line.contains(part);
            lines.push(line);
            if is_last {
                return Ok(lines);
            }
        }
    }
}

/// Runs a job on a machine with a monitor. `each` is called with every line that the job prints.
pub fn run_job(job: &Job, mut each: impl FnMut(&mut Monitor, &str) -> Result<()>) -> Result<Outcome> {
    let folder = tempfile::tempdir()?;
    let place = folder.path().join("monitor");
    let mut machine = job.machine.clone();
    machine.extra.extend(["-monitor".into(), format!("unix:{},server=on,wait=off", option_path(&place))]);
    let mut monitor = None;
    let mut pass_on = |line: &str| {
        if monitor.is_none() {
            let stream = UnixStream::connect(&place)?;
            monitor = Some(Monitor::new(stream.try_clone()?, stream));
        }
        monitor.as_mut().map_or(Ok(()), |monitor| each(monitor, line))
    };
    let mut passed_on = Ok(());
    let outcome = job::run(&Job { machine: &machine, ..*job }, |line| {
        if let (Some(line), Ok(())) = (line, &passed_on) {
            passed_on = pass_on(line).context("QEMU's monitor");
        }
    })?;
    passed_on.with_context(|| format!("console:\n{}", tail::lines(&outcome.console, 40)))?;
    Ok(outcome)
}

/// A machine that has begun to run.
pub struct Begun {
    running: Running,
    pub monitor: Monitor,
    folder: tempfile::TempDir,
}

/// Takes away the device by which the microkernel ends QEMU, which no real machine has.
pub fn without_exit(arguments: &mut Vec<OsString>) {
    let device = arguments.iter().position(|word| word.to_string_lossy().starts_with("isa-debug-exit"));
    arguments.drain(device.map_or(0..0, |at| at - 1..at + 1));
}

impl Begun {
    /// Boots two cores with these words; `change` may change QEMU's arguments.
    fn new(kernel: &Kernel, words: &str, change: impl Fn(&mut Vec<OsString>)) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let path = folder.path().join("archive.cpio");
        fs::write(&path, archive(kernel)?)?;
        let machine = Machine::new(2, "256M");
        let given = machine.direct(&Direct::new(&kernel.microkernel, &path, words), &folder.path().join("log"));
        Self::start(&given, folder, change)
    }

    /// The command's machine writes its log to the file `log` in `folder`.
    pub fn start(given: &Command, folder: tempfile::TempDir, change: impl Fn(&mut Vec<OsString>)) -> Result<Self> {
        let mut arguments = given.get_args().map(OsString::from).collect();
        change(&mut arguments);
        let mut command = Command::new(given.get_program());
        command.args(arguments).args(["-monitor", "stdio"]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut running = Running::start(&mut command, "QEMU")?;
        let input = running.pipes().stdin.take().context("QEMU's input is a pipe")?;
        let output = running.pipes().stdout.take().context("QEMU's output is a pipe")?;
        Ok(Self { running, monitor: Monitor::new(input, output), folder })
    }

    fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    pub fn wait_for_line(&self, part: &str) -> Result<()> {
        let end = Instant::now() + TIMEOUT;
        while !self.log().contains(part) {
            if Instant::now() > end {
                bail!("the kernel does not say `{part}`:\n{}", self.log());
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    }
}

/// All cores must stop at the end of a run if the machine cannot be switched off.
pub fn all_cores_stop(kernel: &Kernel) -> Result<()> {
    let mut begun = Begun::new(kernel, "kexit", without_exit)?;
    begun.wait_for_line("the run has ended")?;
    let end = Instant::now() + TIMEOUT;
    for core in 0..2 {
        begun.monitor.ask(&format!("cpu {core}"), PROMPT)?;
        // A core in user mode stops only after the interrupt that tells it to.
        while !begun.monitor.ask("info registers", "HLT=")?.contains("HLT=1") {
            if Instant::now() > end {
                bail!("core {core} goes on");
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }
    Ok(())
}

/// While user programs run on two cores: checks that the protections are on and that a guard page
/// is below each stack. Then causes a machine check, which must end in a report that names its
/// bank.
pub fn machine_check(kernel: &Kernel) -> Result<()> {
    let mut begun = Begun::new(kernel, BUSY, |_| {})?;
    begun.wait_for_line(" cores (")?;
    let monitor = &mut begun.monitor;
    // After a second both cores are in user mode, so the registers are user mode's.
    std::thread::sleep(Duration::from_secs(1));
    for core in 0..2 {
        monitor.ask(&format!("cpu {core}"), PROMPT)?;
        let line = monitor.ask("info registers", "CR4=")?;
        let cr4 = line.split("CR4=").nth(1).and_then(|rest| rest.split_whitespace().next()).unwrap_or_default();
        let cr4 = u64::from_str_radix(cr4, 16).with_context(|| format!("unexpected line: {line}"))?;
        if let Some((_, name)) = PROTECTIONS.iter().find(|(bit, _)| cr4 >> bit & 1 == 0) {
            bail!("core {core}: {name} is off (CR4 {cr4:#x})");
        }
    }
    for stack in STACKS {
        monitor
            .ask(&format!("gva2gpa {stack:#x}"), "gpa: ")
            .context("the kernel stack is not where this test looks for it")?;
        monitor
            .ask(&format!("gva2gpa {:#x}", stack - PAGE), "Unmapped")
            .context("there is no guard below the kernel stack")?;
    }
    // An uncorrected error (VAL, UC, EN) of bank 3 with a valid address; the machine must not
    // continue.
    monitor.ask("mce 1 3 0xb400000000000135 4 0x1234000 0", PROMPT)?;
    let log = || fs::read_to_string(begun.folder.path().join("log")).unwrap_or_default();
    let status = begun.running.wait_until(Instant::now() + TIMEOUT, || {})?;
    let log = log();
    let parts = [
        "exception 18",
        "machine check, MCG_STATUS 0x4",
        "bank 3: status 0xb400000000000135 address 0x1234000",
        "rip ",
    ];
    match parts.iter().find(|part| !log.contains(**part)) {
        Some(part) => bail!("no `{part}` in\n{log}"),
        None if status.and_then(|status| status.code()) == Some(KERNEL_PANIC) => Ok(()),
        None => bail!("QEMU ended with {status:?}"),
    }
}
