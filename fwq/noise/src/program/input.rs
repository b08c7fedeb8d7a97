//! Gives each run of the user's program the same standard input.

use std::fs::File;
use std::io::{IsTerminal, PipeWriter, Read, Seek, SeekFrom, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileExt, FileTypeExt};
use std::process::Stdio;
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use crate::tell;

pub enum Input {
    /// A run is not in the terminal's foreground, and would stop at its first read.
    Terminal,
    /// A file, which each run reads from the same position on.
    File(File, u64),
    /// A device such as /dev/null or /dev/zero.
    Device(File),
    Stream(Arc<Mutex<Spool>>),
}

/// A pipe or a socket, and a copy of all that has been read of it. It is read only on demand, because it may never end.
pub struct Spool {
    source: File,
    copy: File,
}

impl Spool {
    /// Waits for more input. Returns false if the run ends first.
    fn has_more(&self, run: &PipeWriter) -> std::io::Result<bool> {
        let mut ends =
            [PollFd::new(self.source.as_fd(), PollFlags::POLLIN), PollFd::new(run.as_fd(), PollFlags::empty())];
        while let Err(error) = poll(&mut ends, PollTimeout::NONE) {
            if error != Errno::EINTR {
                return Err(error.into());
            }
        }
        Ok(ends[1].any() == Some(false))
    }

    fn feed(&mut self, mut run: &PipeWriter) -> std::io::Result<()> {
        let (mut buffer, mut offset) = (vec![0; 64 << 10], 0);
        loop {
            let mut count = self.copy.read_at(&mut buffer, offset)?;
            if count == 0 && self.has_more(run)? {
                count = self.source.read(&mut buffer)?;
                self.copy.write_all_at(&buffer[..count], offset)?;
            }
            // A program need not read all of its input.
            if count == 0 || run.write_all(&buffer[..count]).is_err() {
                return Ok(());
            }
            offset += count as u64;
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
            Input::Stream(Arc::new(Mutex::new(Spool { source: file, copy })))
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
