//! `decouple trace`: shows the requests of decoupled threads to Linux as they happen.
//!
//! The events come from the driver. They are read through a separate instance of tracefs, so that
//! other users of tracing are not disturbed.

use crate::cli::Host;
use crate::driver::sysfs::Sysfs;
use crate::error::Error;
use clap::Args;
use decouple_account::cause::syscall_name;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use plumbing::signals;
use std::collections::HashMap;
use std::fs;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

const TRACING: &str = "/sys/kernel/tracing";

/// Show the system calls, page faults and other traps of decoupled threads while they happen.
///
/// Each line has the time in seconds, the core, the thread, its request, the answer, and how long
/// the thread waited for it. It ends with the process, or when it is interrupted. It needs root.
#[derive(Debug, Args)]
#[group(skip)]
pub struct Arguments {
    /// Only this process, with threads and children that it starts meanwhile
    #[arg(short, long, value_name = "PID", value_parser = clap::value_parser!(i32).range(1..))]
    pid: Option<i32>,
}

/// Runs until the process ends, the tool is interrupted, or its output is closed.
pub fn run(arguments: Arguments, host: &dyn Host) -> Result<u8, Error> {
    host.driver(None)?;
    let sysfs = host.sysfs();
    if let Some(pid) = arguments.pid.filter(|&pid| !sysfs.process_exists(pid)) {
        return Err(Error::NoSuchProcess(pid));
    }
    let uncaught = |source| Error::System { what: "cannot wait for Ctrl-C".into(), source };
    signals::catch(signals::ending()).map_err(uncaught)?;
    let failed = |source| Error::System { what: format!("cannot trace by {TRACING}"), source };
    let instance = Instance::new(Path::new(TRACING), arguments.pid, sysfs).map_err(failed)?;
    show(&instance, || arguments.pid.is_none_or(|pid| sysfs.process_exists(pid))).map_err(failed)?;
    Ok(0)
}

/// An instance of tracefs, which is removed when this is dropped.
struct Instance(PathBuf);

impl Instance {
    fn new(tracing: &Path, pid: Option<i32>, sysfs: &Sysfs) -> io::Result<Self> {
        let instance = Self(tracing.join(format!("instances/decouple-{}", std::process::id())));
        fs::create_dir(&instance.0)?;
        if let Some(pid) = pid {
            instance.set("options/event-fork", "1")?;
            let threads: Vec<String> = sysfs.threads(pid).iter().map(i32::to_string).collect();
            instance.set("set_event_pid", &threads.join(" "))?;
        }
        instance.set("events/decouple/enable", "1")?;
        Ok(instance)
    }

    fn set(&self, name: &str, value: &str) -> io::Result<()> {
        fs::write(self.0.join(name), value)
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        // It may be gone already; then there is nothing to do.
        let _ = fs::remove_dir(&self.0);
    }
}

fn show(instance: &Instance, goes_on: impl Fn() -> bool) -> io::Result<()> {
    let mut pipe = fs::File::open(instance.0.join("trace_pipe"))?;
    let (mut reader, mut out) = (Reader::new(instance.0.join("../../events/syscalls")), io::stdout());
    let (mut bytes, mut rest) = (vec![0; 1 << 16], String::new());
    while !signals::has_come() {
        let mut ready = [PollFd::new(pipe.as_fd(), PollFlags::POLLIN)];
        match poll(&mut ready, PollTimeout::from(500u16)) {
            Ok(0) if goes_on() => continue,
            Ok(0) => return Ok(()),
            Ok(_) => {}
            Err(nix::errno::Errno::EINTR) => continue,
            Err(errno) => return Err(errno.into()),
        }
        let length = match pipe.read(&mut bytes) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            length => length?,
        };
        rest.push_str(&String::from_utf8_lossy(&bytes[..length]));
        while let Some(end) = rest.find('\n') {
            let line: String = rest.drain(..=end).collect();
            // The output was closed, so the tool ends, like any filter.
            if reader.read(&line).is_some_and(|text| writeln!(out, "{text}").is_err()) {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Joins each request with its answer.
struct Reader {
    /// Folder in which the kernel describes the arguments of system calls.
    formats: PathBuf,
    /// Names of the arguments of each system call that was seen so far.
    names: HashMap<u32, Option<Vec<String>>>,
    /// The open request of each core's thread.
    open: HashMap<u32, String>,
}

/// A number in `key=value` of an event.
fn field(fields: &str, key: &str, radix: u32) -> Option<i64> {
    let value = fields.split(' ').find_map(|item| item.strip_prefix(key)?.strip_prefix('='))?;
    i64::from_str_radix(value, radix).ok().or_else(|| u64::from_str_radix(value, radix).ok().map(|value| value as i64))
}

impl Reader {
    fn new(formats: PathBuf) -> Self {
        Self { formats, names: HashMap::new(), open: HashMap::new() }
    }

    /// A line of trace_pipe: `COMM-TID [CPU] FLAGS SECONDS: EVENT: FIELDS`. Returns the text to
    /// show, if a request is complete.
    fn read(&mut self, line: &str) -> Option<String> {
        // COMM is any text, so the line is read from its end.
        let (before, fields) = line.trim_end().rsplit_once(": decouple_").and_then(|(before, event)| {
            let (event, fields) = event.split_once(": ")?;
            Some(((before, event == "trap"), fields))
        })?;
        let (before, is_trap) = before;
        let core = field(fields, "core", 10)? as u32;
        if is_trap {
            let time = before.rsplit(' ').next()?;
            let thread = before.rsplit_once(" [")?.0.trim().rsplit('-').next()?;
            let what = self.trap(fields)?;
            self.open.insert(core, format!("{time:>14} core {core} {thread:>6} {what}"));
            return None;
        }
        let asked = self.open.remove(&core)?;
        let result = field(fields, "result", 10)?;
        let answer = match result {
            _ if !asked.ends_with(')') => String::new(),
            -4095..=-1 => format!(" = {}", nix::errno::Errno::from_raw(-result as i32)),
            0..=0xffff_ffff => format!(" = {result}"),
            _ => format!(" = {result:#x}"),
        };
        Some(format!("{asked}{answer} <{:.1} µs>", field(fields, "ns", 10)? as f64 / 1000.0))
    }

    fn trap(&mut self, fields: &str) -> Option<String> {
        // TRAP_SYSCALL and TRAP_STOP of the microkernel's interface, and the processor's page fault.
        const SYSCALL: i64 = 0x100;
        const STOP: i64 = 0x102;
        const PAGE_FAULT: i64 = 14;
        Some(match field(fields, "trap", 10)? {
            SYSCALL => self.call(field(fields, "call", 10)? as u32, fields.rsplit("args=").next()?),
            STOP => "stopped by Linux".to_owned(),
            PAGE_FAULT => {
                // Bits of the error code (SDM vol. 3, 4.7).
                let error = field(fields, "error", 16)?;
                let access = if error & 16 != 0 {
                    "fetch"
                } else if error & 2 != 0 {
                    "write"
                } else {
                    "read"
                };
                format!("page fault, {access} of {:#x}", field(fields, "address", 16)?)
            }
            trap => format!("trap {trap}"),
        })
    }

    fn call(&mut self, number: u32, arguments: &str) -> String {
        let name = syscall_name(number);
        let format = self.formats.join(format!("sys_enter_{name}/format"));
        let names = self.names.entry(number).or_insert_with(|| Some(names(&fs::read_to_string(format).ok()?)));
        let arguments: Vec<String> = match names {
            Some(names) => {
                names.iter().zip(arguments.split(',')).map(|(name, value)| format!("{name} 0x{value}")).collect()
            }
            None => arguments.split(',').map(|value| format!("0x{value}")).collect(),
        };
        format!("{name}({})", arguments.join(", "))
    }
}

/// The names of a system call's arguments, from the description of its event. They follow the
/// call's number.
fn names(format: &str) -> Vec<String> {
    let fields = format.lines().filter_map(|line| line.trim().strip_prefix("field:")?.split(';').next());
    // Linux 7 appends fields for the data to which arguments point.
    let fields = fields.filter(|field| !field.starts_with("__data_loc"));
    let names = fields.filter_map(|field| field.rsplit([' ', '*']).next().map(str::to_owned));
    names.skip_while(|name| name != "__syscall_nr").skip(1).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORMAT: &str = "name: sys_enter_write\nID: 5\nformat:\n\tfield:unsigned short common_type;\toffset:0;\n\n\
                          \tfield:int __syscall_nr;\toffset:8;\n\tfield:unsigned int fd;\toffset:16;\n\
                          \tfield:const char * buf;\toffset:24;\n\tfield:size_t count;\toffset:32;\n\
                          \tfield:__data_loc char[] __buf_val;\toffset:40;\n";

    fn reader() -> (tempfile::TempDir, Reader) {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("sys_enter_write")).unwrap();
        fs::write(folder.path().join("sys_enter_write/format"), FORMAT).unwrap();
        let reader = Reader::new(folder.path().to_owned());
        (folder, reader)
    }

    #[test]
    fn a_call_is_shown_with_its_answer() {
        let (_folder, mut reader) = reader();
        let trap = "  my solver-4711    [000] .....    12.345678: decouple_trap: core=1 trap=256 error=0 address=0 call=1 \
                    ip=401002 args=1,7ffc12,5,0,0,0\n";
        assert_eq!(reader.read(trap), None);
        assert_eq!(reader.read("CPU:0 [LOST 3 EVENTS]\n"), None);
        let answer = "  my solver-4711    [000] .....    12.345690: decouple_answer: core=1 result=5 ns=12300\n";
        let expected = "     12.345678 core 1   4711 write(fd 0x1, buf 0x7ffc12, count 0x5) = 5 <12.3 µs>";
        assert_eq!(reader.read(answer).unwrap(), expected);
        assert_eq!(reader.read(answer), None, "the question came before the trace began");
    }

    #[test]
    fn errors_have_names_and_faults_no_result() {
        let (_folder, mut reader) = reader();
        reader.read("a-b-7 [000] ..... 1.0: decouple_trap: core=2 trap=256 error=0 address=0 call=3 args=9,0,0,0,0,0");
        let text = reader.read("a-b-7 [000] ..... 1.1: decouple_answer: core=2 result=-9 ns=1000").unwrap();
        assert!(text.contains(" 7 close(0x9, 0x0, 0x0, 0x0, 0x0, 0x0) = EBADF"), "{text}");
        reader
            .read("a-b-7 [000] ..... 1.2: decouple_trap: core=2 trap=14 error=6 address=7f00 call=-1 args=0,0,0,0,0,0");
        let text = reader.read("a-b-7 [000] ..... 1.3: decouple_answer: core=2 result=8 ns=2000").unwrap();
        assert!(text.ends_with("page fault, write of 0x7f00 <2.0 µs>"), "{text}");
    }
}
