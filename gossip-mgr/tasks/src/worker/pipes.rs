//! The output of a program, read while it runs.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{ioctl_fionbio, retry_on_intr};

use super::wire::Output;
use crate::digest::{Checksum, Digest};
use crate::results::Bytes;
use crate::results::line::LAST_PART;

/// Longer output is passed on while the program runs.
const MOST_KEPT: usize = 1 << 20;

/// Standard output and standard error of a program.
pub struct Pipes {
    output: Pipe,
    errors: Pipe,
    checksum: Checksum,
}

impl Pipes {
    /// Takes the reading ends of both pipes.
    ///
    /// # Errors
    /// The system's error.
    pub fn new(output: OwnedFd, errors: OwnedFd) -> io::Result<Self> {
        Ok(Self { output: Pipe::new(output)?, errors: Pipe::new(errors)?, checksum: Checksum::default() })
    }

    /// Waits for output, for the `end` of the program or for the timeout, and reads the output. Returns whether `end`
    /// has come.
    ///
    /// # Errors
    /// The system's error.
    pub fn read(&mut self, end: Option<&OwnedFd>, timeout: Duration) -> io::Result<bool> {
        let files = [&self.output, &self.errors].into_iter().filter_map(|pipe| pipe.file.as_ref());
        let mut waits: Vec<PollFd> = end.into_iter().map(|end| PollFd::new(end, PollFlags::IN)).collect();
        waits.extend(files.map(|file| PollFd::new(file, PollFlags::IN)));
        retry_on_intr(|| poll(&mut waits, Timespec::try_from(timeout).ok().as_ref()))?;
        let has_ended = end.is_some() && !waits[0].revents().is_empty();
        self.output.read()?;
        self.errors.read()?;
        Ok(has_ended)
    }

    /// The first part of long output.
    pub fn take_part(&mut self) -> Option<Output> {
        let is_long = self.output.bytes.len() + self.errors.bytes.len() > MOST_KEPT;
        let part = is_long.then(|| Output { output: self.output.take_part(), errors: self.errors.take_part() })?;
        self.checksum.add(&part.output.0, &part.errors.0);
        Some(part)
    }

    /// A copy of the output that is neither in a part nor in a preview since the last part.
    pub fn preview(&mut self) -> Option<Output> {
        let (output, errors) = (self.output.preview(), self.errors.preview());
        (!output.is_empty() || !errors.is_empty()).then_some(Output { output, errors })
    }

    /// Whether no process can write any more.
    pub fn are_closed(&self) -> bool {
        self.output.file.is_none() && self.errors.file.is_none()
    }

    /// All that was read and not taken, and the checksum of the whole output.
    pub fn finish(mut self) -> (Output, Digest) {
        self.checksum.add(&self.output.bytes, &self.errors.bytes);
        (Output { output: Bytes(self.output.bytes), errors: Bytes(self.errors.bytes) }, self.checksum.digest())
    }
}

struct Pipe {
    /// None once the other end is closed.
    file: Option<File>,
    bytes: Vec<u8>,
    previewed: usize,
}

impl Pipe {
    fn new(pipe: OwnedFd) -> io::Result<Self> {
        ioctl_fionbio(&pipe, true)?;
        Ok(Self { file: Some(pipe.into()), bytes: Vec::new(), previewed: 0 })
    }

    /// Reads what is there, without waiting, and not without a limit.
    fn read(&mut self) -> io::Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        match file.take(MOST_KEPT as u64).read_to_end(&mut self.bytes) {
            Ok(MOST_KEPT) => Ok(()),
            Ok(_) => {
                self.file = None;
                Ok(())
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn preview(&mut self) -> Bytes {
        Bytes(self.bytes[std::mem::replace(&mut self.previewed, self.bytes.len())..].to_vec())
    }

    fn take_part(&mut self) -> Bytes {
        self.previewed = 0;
        let Some(wanted) = self.bytes.len().checked_sub(LAST_PART) else { return Bytes::default() };
        // A character of UTF-8 has up to three bytes after its first one, and must not be cut.
        let is_first = |byte: &u8| byte & 0xc0 != 0x80;
        let back = self.bytes[..=wanted].iter().rev().take(4).position(is_first).unwrap_or(0);
        let rest = self.bytes.split_off(wanted - back);
        Bytes(std::mem::replace(&mut self.bytes, rest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_ends_between_two_characters() {
        for shift in 0..4 {
            let mut text = "x".repeat(shift);
            text.extend(std::iter::repeat_n('€', 400_000));
            let mut pipe = Pipe { file: None, bytes: text.clone().into(), previewed: 0 };
            let part = String::from_utf8(pipe.take_part().0).unwrap();
            let rest = String::from_utf8(pipe.bytes).unwrap();
            assert!(rest.len() >= LAST_PART && rest.len() < LAST_PART + 4);
            assert_eq!(part + &rest, text);
        }
    }
}
