//! libgossip: a program tells the node manager (`gossip-mgr run`) of its node how it is doing, asks for cores and gives
//! them back, and hears which nodes have failed and what would help the others.
//!
//! ```no_run
//! let mut program = gossip::Program::open("solver")?;
//! for step in 0..1000 {
//!     let threads = program.cores(8)?.len();
//!     // A step with so many threads.
//!     let news = program.report(1.0, f64::from(step) / 1000.0)?;
//!     if !news.failed_nodes.is_empty() || news.advice.is_some() { /* ... */ }
//! }
//! # Ok::<(), gossip::Error>(())
//! ```
//!
//! Principles:
//! 1. Each process, so each MPI rank, talks to the manager of its own node; nothing here is collective or knows MPI.
//! 2. A program never depends on the manager. Without one, calls fail at once, and the next ones look for it again.
//! 3. The manager takes nothing away: cores go back when the program says so, or ends.

mod ffi;
mod wire;

use std::io::{self, BufRead, BufReader};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use nix::sys::socket::{MsgFlags, send};
pub use wire::{Advice, Kind, News, PROTOCOL, Target, Told};
use wire::{Request, Response};

/// Longest that a call waits for the manager, and how long the next ones leave it alone if it did not answer.
const PATIENCE: Duration = Duration::from_secs(1);

/// Where a launcher says which rank a process is.
const RANK: [&str; 4] = ["OMPI_COMM_WORLD_RANK", "PMIX_RANK", "PMI_RANK", "SLURM_PROCID"];

/// Why there is no news.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Nobody answers.
    #[error("no gossip-mgr answers at {}: {error}", socket.display())]
    Silent {
        /// Where the manager should be.
        socket: PathBuf,
        /// Why not.
        error: io::Error,
    },
    /// The manager does not want what the program says.
    #[error("gossip-mgr: {0}")]
    Refused(String),
    /// A load or a progress that is none.
    #[error("load {load} and progress {progress}: a load is 0 or more, and progress 0 to 1")]
    Value {
        /// The load.
        load: f64,
        /// The progress.
        progress: f64,
    },
}

/// Why a target was not set.
#[derive(Debug, thiserror::Error)]
pub enum TargetError {
    /// The number is no rate and no time.
    #[error("a target is a rate above 0, or a time in seconds since 1970, and not {0}")]
    Value(f64),
    /// The manager has not heard of the target yet. A later call tells it.
    #[error(transparent)]
    Untold(#[from] Error),
}

/// The calling process, as the manager knows it. The cores go back when it is dropped.
#[derive(Debug)]
pub struct Program {
    socket: PathBuf,
    connection: Option<BufReader<UnixStream>>,
    /// The process that opened the connection: a child process has to open its own.
    owner: u32,
    /// When the manager was last found silent.
    silent_since: Option<Instant>,
    told: Told,
    news: News,
}

/// `$GOSSIP_MGR_SOCKET`, else that of this user's own manager, else that of the system's.
pub fn socket() -> PathBuf {
    let folder = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let own = folder("XDG_RUNTIME_DIR").map(|folder| folder.join("gossip-mgr.sock")).filter(|socket| socket.exists());
    folder("GOSSIP_MGR_SOCKET").or(own).unwrap_or_else(|| "/run/gossip-mgr.sock".into())
}

impl Program {
    /// Makes the process known under a name.
    ///
    /// # Errors
    /// If no manager answers.
    pub fn open(name: &str) -> Result<Self, Error> {
        Self::open_at(socket(), name)
    }

    /// The same with a manager whose control socket is somewhere else.
    ///
    /// # Errors
    /// If no manager answers there.
    pub fn open_at(socket: PathBuf, name: &str) -> Result<Self, Error> {
        let mut program = Self::unheard(socket, name);
        program.tell()?;
        Ok(program)
    }

    /// One that the manager has not heard of.
    fn unheard(socket: PathBuf, name: &str) -> Self {
        let rank = RANK.iter().find_map(|name| std::env::var(name).ok()?.parse().ok());
        let told = Told { program: name.into(), rank, ..Told::default() };
        let owner = std::process::id();
        Self { socket, connection: None, owner, silent_since: None, told, news: News::default() }
    }

    /// Tells how much there is to do, in any unit that all ranks have in common (seconds of the last step, tasks), and which
    /// part of all is done.
    ///
    /// # Errors
    /// If no manager answers, or the numbers are none; the program can go on.
    pub fn report(&mut self, load: f64, progress: f64) -> Result<&News, Error> {
        if !(load.is_finite() && load >= 0.0 && (0.0..=1.0).contains(&progress)) {
            return Err(Error::Value { load, progress });
        }
        (self.told.load, self.told.progress) = (load, progress);
        self.told.steps += 1;
        self.tell()?;
        Ok(&self.news)
    }

    /// Sets the target, or removes it. With a target, the load of each report must be the seconds that the step has computed.
    ///
    /// # Errors
    /// If the target's number is not above 0, or if no manager answers.
    pub fn aim(&mut self, target: Option<Target>) -> Result<(), TargetError> {
        if let Some(Target::Rate(number) | Target::Deadline(number)) = target
            && !(number.is_finite() && number > 0.0)
        {
            return Err(TargetError::Value(number));
        }
        self.told.target = target;
        Ok(self.tell()?)
    }

    /// Asks for so many cores in all, and returns those that the program has now: the cores that it already had come first, in
    /// their order. A program that asks for fewer gives back the last ones, and must have stopped using them.
    ///
    /// # Errors
    /// If no manager answers; the program keeps what it has.
    pub fn cores(&mut self, wanted: usize) -> Result<&[u16], Error> {
        self.told.wanted = wanted;
        self.told.cores.truncate(wanted);
        self.tell()?;
        Ok(&self.news.cores)
    }

    /// The manager's last news.
    pub fn news(&self) -> &News {
        &self.news
    }

    /// One exchange.
    fn tell(&mut self) -> Result<(), Error> {
        if self.owner != std::process::id() {
            // After a fork: the connection and the cores are the parent's.
            (self.connection, self.owner) = (None, std::process::id());
            (self.told.wanted, self.told.cores) = (0, Vec::new());
        }
        let silent = |error| Error::Silent { socket: self.socket.clone(), error };
        if self.silent_since.is_some_and(|since| since.elapsed() < PATIENCE) {
            return Err(silent(io::ErrorKind::TimedOut.into()));
        }
        // A manager that was started anew closed the old connection, which only its use shows.
        let answer = match self.connection.take().map(|old| exchange(old, &self.told)) {
            Some(Ok(answer)) => Ok(answer),
            Some(Err(error)) if error.kind() == io::ErrorKind::WouldBlock => Err(error),
            _ => connect(&self.socket).and_then(|new| exchange(new, &self.told)),
        };
        match answer {
            Ok((connection, Response::News(news))) => {
                self.connection = Some(connection);
                self.silent_since = None;
                self.told.cores.clone_from(&news.cores);
                self.news = news;
                Ok(())
            }
            Ok((_, Response::Error(text))) => Err(Error::Refused(text)),
            Err(error) => {
                let error = silent(error);
                self.silent_since = Some(Instant::now());
                Err(error)
            }
        }
    }
}

fn connect(socket: &PathBuf) -> io::Result<BufReader<UnixStream>> {
    let stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_write_timeout(Some(PATIENCE))?;
    Ok(BufReader::new(stream))
}

/// Gives the connection back only if an answer came: a late one would be taken for that to the next question.
fn exchange(mut connection: BufReader<UnixStream>, told: &Told) -> io::Result<(BufReader<UnixStream>, Response)> {
    let line = serde_json::to_string(&Request::Program { version: PROTOCOL, told })? + "\n";
    let mut left = line.as_bytes();
    while !left.is_empty() {
        // An ordinary write to a manager that has ended would end a program in C by SIGPIPE.
        let sent = send(connection.get_ref().as_raw_fd(), left, MsgFlags::MSG_NOSIGNAL)?;
        left = &left[sent..];
    }
    let mut answer = String::new();
    if connection.read_line(&mut answer)? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok((connection, serde_json::from_str(&answer)?))
}
