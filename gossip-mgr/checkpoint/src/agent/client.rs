//! Asking the agent of the own node.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{self, AddressFamily, SockFlag, SockType, UnixAddr};

use super::connection::Connection;
use super::wire::{AllHeldAnswer, AllRuns, Answer, Ask, Welcome};
use crate::id::{CheckpointId, Job, Name};

/// An agent that is not stopped answers a greeting within this time.
const GREETING: Duration = Duration::from_secs(5);
/// While an answer does not come, the agent is greeted this often on another connection.
const DOUBT: Duration = Duration::from_secs(1);
/// The longest wait of a program that computes, if the agent runs and its disk or its storage hangs.
const COMPUTING: Duration = Duration::from_secs(30);
/// The same for a command, and for the start of a program.
const LOOKING: Duration = Duration::from_secs(600);

/// The agent of this node, however often it is started anew.
///
/// An agent that stands still costs one wait of a few seconds. After that all requests fail at once, until the agent
/// has answered the greeting that it left open.
pub struct Client {
    socket: PathBuf,
    link: Option<Link>,
}

type Wire = Connection<UnixStream>;

enum Link {
    /// The agent has not answered [`Ask::Hello`] in time.
    Greeted(Wire),
    /// The agent has answered all requests.
    Ready(Wire, Box<Welcome>),
}

/// How long the answer of an agent that runs may take. There is no limit if all bytes of a checkpoint are read.
fn patience(ask: &Ask) -> Option<Duration> {
    use Ask::{AllHeld, AllRuns, EndAll, ForgetAll, MarkShared, Overview, RemoveAll, Restore, SeesShared};
    match ask {
        AllHeld { verify: Some(_), .. } | Restore { .. } => None,
        AllHeld { .. } | AllRuns { .. } | Overview | EndAll { .. } | RemoveAll { .. } => Some(LOOKING),
        ForgetAll { names_away: true, .. } | MarkShared { .. } | SeesShared { .. } => Some(LOOKING),
        _ => Some(COMPUTING),
    }
}

/// Whether the agent says something, or closes the connection, within a time.
fn speaks(wire: &Wire, within: Duration) -> io::Result<bool> {
    let until = Instant::now() + within;
    loop {
        let left = PollTimeout::try_from(until.saturating_duration_since(Instant::now())).map_err(io::Error::other)?;
        match poll(&mut [PollFd::new(wire.stream().as_fd(), PollFlags::POLLIN)], left) {
            // The program may get signals of its own, such as those of a profiler.
            Err(Errno::EINTR) => {}
            ready => return Ok(ready? > 0),
        }
    }
}

fn stands_still() -> io::Error {
    io::Error::new(ErrorKind::TimedOut, "it takes connections and does not answer: is it stopped?")
}

fn is_silence(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::WouldBlock)
}

impl Client {
    /// The agent behind `socket`, for which it waits so long.
    ///
    /// # Errors
    /// If it does not answer, or is another user's.
    pub fn connect(socket: &Path, patience: Duration) -> io::Result<(Self, Welcome)> {
        let mut client = Self { socket: socket.into(), link: None };
        let begin = Instant::now();
        loop {
            match client.ready() {
                Ok((wire, welcome)) => {
                    client.link = Some(Link::Ready(wire, welcome.clone()));
                    return Ok((client, *welcome));
                }
                Err(error) if error.kind() == ErrorKind::PermissionDenied || begin.elapsed() >= patience => {
                    return Err(error);
                }
                Err(_) => std::thread::sleep(Duration::from_millis(50)),
            }
        }
    }

    /// Asks it, once more if it was started anew.
    ///
    /// # Errors
    /// If it does not answer. The agent's own refusal is of the kind `Other`.
    pub fn ask(&mut self, ask: &Ask) -> io::Result<Answer> {
        let had_one = self.link.is_some();
        let answer = match self.once(ask) {
            Err(error) if had_one && !is_silence(&error) => self.once(ask)?,
            answer => answer?,
        };
        match answer {
            Answer::Failed(why) => Err(io::Error::other(why)),
            answer => Ok(answer),
        }
    }

    fn once(&mut self, ask: &Ask) -> io::Result<Answer> {
        // After an error the connection's state is unknown: it is dropped.
        let (mut wire, welcome) = self.ready()?;
        wire.send(ask, &[])?;
        let begin = Instant::now();
        while !speaks(&wire, DOUBT)? {
            let other = self.greet()?;
            if !speaks(&other, GREETING)? {
                self.link = Some(Link::Greeted(other));
                return Err(stands_still());
            }
            if let Some(patience) = patience(ask).filter(|patience| begin.elapsed() >= *patience) {
                let text = format!("it has not answered for {} s: does a disk or a storage hang?", patience.as_secs());
                return Err(io::Error::new(ErrorKind::TimedOut, text));
            }
        }
        let (answer, _) = wire.receive()?;
        self.link = Some(Link::Ready(wire, welcome));
        Ok(answer)
    }

    /// Takes a connection on which the agent has told its version.
    fn ready(&mut self) -> io::Result<(Wire, Box<Welcome>)> {
        let (mut wire, patience) = match self.link.take() {
            Some(Link::Ready(wire, welcome)) => return Ok((wire, welcome)),
            Some(Link::Greeted(wire)) => (wire, Duration::ZERO),
            None => (self.greet()?, GREETING),
        };
        if !speaks(&wire, patience)? {
            self.link = Some(Link::Greeted(wire));
            return Err(stands_still());
        }
        match wire.receive()?.0 {
            Answer::Welcome(welcome) => Ok((wire, Box::new(welcome))),
            Answer::Failed(why) => Err(io::Error::other(why)),
            _ => Err(io::Error::other("something else answers there")),
        }
    }

    /// A new connection, on which [`Ask::Hello`] is sent.
    fn greet(&self) -> io::Result<Wire> {
        let stream: UnixStream =
            socket::socket(AddressFamily::Unix, SockType::Stream, SockFlag::SOCK_CLOEXEC, None)?.into();
        // The limit for writing also holds for connecting, which waits if the queue of a stopped agent is full.
        stream.set_write_timeout(Some(GREETING))?;
        stream.set_read_timeout(Some(GREETING))?;
        socket::connect(stream.as_raw_fd(), &UnixAddr::new(&self.socket)?)?;
        let mut wire = Connection::plain(stream);
        wire.send(&Ask::Hello, &[])?;
        Ok(wire)
    }

    /// All nodes' records of a job's runs.
    ///
    /// # Errors
    /// If it does not answer.
    pub fn all_runs(&mut self, job: &Job) -> io::Result<AllRuns> {
        match self.ask(&Ask::AllRuns { job: job.clone() })? {
            Answer::AllRuns(answer) => Ok(answer),
            _ => Err(io::Error::other("the agent answers something else")),
        }
    }

    /// The objects that all nodes have of a run, with summaries of the manifests. With `verify` only the named nodes are
    /// asked, and they compare all bytes of that checkpoint with their hashes.
    ///
    /// # Errors
    /// If it does not answer.
    pub fn all_held(&mut self, job: &Job, verify: Option<(CheckpointId, BTreeSet<Name>)>) -> io::Result<AllHeldAnswer> {
        let (verify, only) = verify.unzip();
        match self.ask(&Ask::AllHeld { job: job.clone(), verify, is_brief: true, only })? {
            Answer::AllHeld(answer) => Ok(answer),
            _ => Err(io::Error::other("the agent answers something else")),
        }
    }
}
