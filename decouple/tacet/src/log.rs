//! The kernel's log. A module that refuses to start has no other place for its reason.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::os::unix::fs::OpenOptionsExt;

/// A position in the log. The kernel keeps the position right when the log wraps.
pub struct Log(File);

impl Log {
    pub fn from_start() -> io::Result<Self> {
        File::options().read(true).custom_flags(libc::O_NONBLOCK).open("/dev/kmsg").map(Self)
    }

    pub fn from_now() -> io::Result<Self> {
        let mut log = Self::from_start()?;
        log.0.seek(SeekFrom::End(0))?;
        Ok(log)
    }

    /// The messages from this position to the end.
    pub fn read(&mut self) -> Vec<String> {
        // A read returns one record, and fails if the buffer is too small for that record.
        let (mut messages, mut record) = (Vec::new(), [0; 8192]);
        loop {
            match self.0.read(&mut record) {
                Ok(length @ 1..) => messages.extend(message(&String::from_utf8_lossy(&record[..length]))),
                // The next read continues behind the records that were overwritten.
                Err(error) if error.kind() == ErrorKind::BrokenPipe => {}
                _ => return messages,
            }
        }
    }
}

fn message(record: &str) -> Option<String> {
    Some(record.lines().next()?.split_once(';')?.1.to_owned())
}

/// The driver's messages among all, without its name.
pub fn of_driver(messages: &[String]) -> Vec<String> {
    messages.iter().filter_map(|message| message.strip_prefix("decouple: ")).map(String::from).collect()
}

/// Whether this message begins the kernel's report of a fault.
pub fn is_complaint(message: &str) -> bool {
    const STARTS: &str = "BUG: |kernel BUG |Oops|general protection|WARNING: |Kernel panic|watchdog: BUG|rcu: INFO: |\
        unchecked MSR|mce: [Hardware Error]: CPU";
    STARTS.split('|').any(|start| message.starts_with(start))
        || message.starts_with("decouple: core") && message.contains(" refuses ")
}

/// The first report of a fault, with its backtrace. Other messages may name hosts or users, and are left out.
pub fn complaint(messages: &[String]) -> Vec<String> {
    const MAX_LINES: usize = 20;
    let is_frame = |line: &str| line.contains("+0x") && line.contains("/0x") && !line.starts_with(" ? ");
    let report = messages.iter().skip_while(|line| !is_complaint(line));
    let kept = report.filter(|line| is_complaint(line) || is_frame(line) || line.starts_with("decouple: "));
    kept.take(MAX_LINES).map(|line| without_directories(line)).collect()
}

/// The path of a source file or of a module may begin with a user's home.
pub fn without_directories(line: &str) -> String {
    let words = line.split(' ').map(|word| match word.rsplit_once('/') {
        Some((_, name)) if word.starts_with('/') || name.contains(".ko") => name,
        _ => word,
    });
    Vec::from_iter(words).join(" ")
}
