//! Gives each run of the user's program the same standard input, and leaves the bytes that no run reads to the caller.

use std::fs::File;
use std::io::{self, ErrorKind, IsTerminal, PipeWriter, Read, Seek, SeekFrom, Write};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::{FileExt, FileTypeExt};
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, ppoll};

use crate::tell;

/// The default capacity of a pipe.
const CHUNK: usize = 64 << 10;
/// Linux has no event for an empty pipe. The pauses between two looks grow, so an input that is never read is no noise.
const FIRST_PAUSE: Duration = Duration::from_micros(50);
const LONGEST_PAUSE: Duration = Duration::from_millis(250);

pub enum Input {
    /// A run is not in the terminal's foreground, and would stop at its first read.
    Terminal,
    /// A file, which each run reads from the same position on.
    File(File, u64),
    /// A device such as /dev/null or /dev/zero.
    Device(File),
    Stream(Arc<Mutex<Spool>>),
}

/// A pipe or a socket, and a copy of all that the runs have read of it. A run first gets further bytes as a duplicate.
/// They leave the source only after the run has read them.
pub struct Spool {
    source: File,
    is_socket: bool,
    copy: File,
}

/// Waits for an event of these descriptors. Returns whether the run still has its input, which is the first.
fn wait(ends: &mut [PollFd], limit: Option<Duration>) -> io::Result<bool> {
    match ppoll(ends, limit.map(Into::into), None) {
        Ok(_) | Err(Errno::EINTR) => Ok(ends[0].any() == Some(false)),
        Err(error) => Err(error.into()),
    }
}

/// Waits until the run has read all of its pipe, or has closed it. Returns the number of bytes that are left.
fn unread(run: &PipeWriter) -> io::Result<usize> {
    let (mut pause, mut is_open) = (FIRST_PAUSE, true);
    loop {
        let mut left: libc::c_int = 0;
        // SAFETY: the request writes one integer.
        Errno::result(unsafe { libc::ioctl(run.as_raw_fd(), libc::FIONREAD, &mut left) })?;
        if left == 0 || !is_open {
            return Ok(left as usize);
        }
        is_open = wait(&mut [PollFd::new(run.as_fd(), PollFlags::empty())], Some(pause))?;
        pause = LONGEST_PAUSE.min(2 * pause);
    }
}

impl Spool {
    /// Duplicates the source's first bytes into the run's pipe. Returns their number, or 0 at the end of the source.
    fn offer(&self, mut run: &PipeWriter, buffer: &mut [u8]) -> io::Result<usize> {
        let source = self.source.as_raw_fd();
        if !self.is_socket {
            // SAFETY: the call takes no memory.
            return Ok(Errno::result(unsafe { libc::tee(source, run.as_raw_fd(), buffer.len(), 0) })? as usize);
        }
        // SAFETY: the buffer has this length.
        let count =
            Errno::result(unsafe { libc::recv(source, buffer.as_mut_ptr().cast(), buffer.len(), libc::MSG_PEEK) })?;
        run.write(&buffer[..count as usize])
    }

    fn feed(&mut self, mut run: &PipeWriter) -> io::Result<()> {
        let mut buffer = vec![0; CHUNK];
        let mut offset = 0;
        while let count @ 1.. = self.copy.read_at(&mut buffer, offset)? {
            // A program need not read all of its input.
            if run.write_all(&buffer[..count]).is_err() {
                return Ok(());
            }
            offset += count as u64;
        }
        loop {
            let mut ends =
                [PollFd::new(run.as_fd(), PollFlags::empty()), PollFd::new(self.source.as_fd(), PollFlags::POLLIN)];
            if !wait(&mut ends, None)? {
                return Ok(());
            }
            if ends[1].any() == Some(false) {
                continue;
            }
            let offered = match self.offer(run, &mut buffer) {
                Ok(0) => return Ok(()),
                Ok(count) => count,
                Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(()),
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => 0,
                Err(error) => return Err(error),
            };
            let taken = &mut buffer[..offered.saturating_sub(unread(run)?)];
            self.source.read_exact(taken)?;
            self.copy.write_all(taken)?;
        }
    }
}

/// The caller must not find the bytes that the last run has read. A process that has escaped from that run may keep the
/// pipe open, so the wait has a limit.
impl Drop for Input {
    fn drop(&mut self) {
        let (Input::Stream(spool), begin) = (self, Instant::now()) else { return };
        while Arc::strong_count(spool) > 1 && begin.elapsed() < Duration::from_secs(5) {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

impl Input {
    pub fn new() -> Result<Self> {
        let mut file = File::from(std::io::stdin().as_fd().try_clone_to_owned()?);
        let kind = file.metadata()?.file_type();
        Ok(if file.is_terminal() {
            Input::Terminal
        } else if kind.is_file() {
            let position = file.stream_position()?;
            Input::File(file, position)
        } else if kind.is_fifo() || kind.is_socket() {
            let copy = tempfile::tempfile().context("cannot create a temporary file; set TMPDIR")?;
            Input::Stream(Arc::new(Mutex::new(Spool { source: file, is_socket: kind.is_socket(), copy })))
        } else {
            Input::Device(file)
        })
    }

    pub fn for_run(&self) -> Result<Stdio> {
        Ok(match self {
            Input::Terminal => Stdio::null(),
            Input::Device(file) => file.try_clone()?.into(),
            Input::File(file, position) => {
                let mut file = file.try_clone()?;
                file.seek(SeekFrom::Start(*position))?;
                file.into()
            }
            Input::Stream(spool) => {
                let ((reader, writer), spool) = (std::io::pipe()?, spool.clone());
                std::thread::spawn(move || {
                    if let Err(error) = spool.lock().expect("no thread panics while it feeds").feed(&writer) {
                        // A run on a part of its input must not be timed. The finished runs are saved already.
                        tell(&format!("cannot keep the program's input: {error}; set TMPDIR, or read it from a file"));
                        std::process::exit(crate::FAILED.into());
                    }
                });
                reader.into()
            }
        })
    }
}
