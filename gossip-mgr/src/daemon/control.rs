//! The control socket: one line of JSON to the daemon, one back.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use gossip::PROTOCOL;
use gossip_process::socket::{self, SocketFile};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use tokio::net::UnixListener;

/// How long a daemon may take for an answer.
const PATIENCE: Duration = Duration::from_secs(5);

/// Connections that one user has at a time, so that others' programs are heard too.
const MOST_VISITS: usize = 1_024;

/// A request with the client's [`gossip::PROTOCOL`]. A request without one has version 0.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Versioned<R> {
    #[serde(default)]
    pub version: u32,
    #[serde(flatten)]
    pub request: R,
}

/// The reason for which a line is not answered.
pub(super) fn refusal(line: &str, error: &serde_json::Error) -> String {
    match serde_json::from_str::<Versioned<IgnoredAny>>(line) {
        Ok(Versioned { version, .. }) if version > PROTOCOL => format!(
            "the daemon speaks version {PROTOCOL} and does not know this request of version {version}: start the daemon anew \
             after an upgrade (systemctl restart gossip-mgr)"
        ),
        _ => format!("not a request: {error}"),
    }
}

/// A request to the daemon.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "ask", rename_all = "snake_case")]
pub enum Request {
    /// [`crate::daemon::view::Status`].
    Status,
    /// [`crate::daemon::view::Explained`].
    Explain {
        /// The node to explain.
        node: SocketAddr,
    },
    /// [`gossip::News`]: a program tells how it is doing, over a connection that it keeps as long as it runs.
    Program(gossip::Told),
}

/// The daemon's answer.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Response {
    /// To [`Request::Status`].
    Status(Box<crate::daemon::view::Status>),
    /// To [`Request::Explain`].
    Explained(crate::daemon::view::Explained),
    /// To [`Request::Program`].
    News(gossip::News),
    /// The request failed.
    Error(String),
}

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub enum AskError {
    /// Nobody listens at the socket.
    #[error(
        "no gossip-mgr answers at {}: {error}. Is `gossip-mgr run` running? If it has another control.socket, give its \
         configuration with --config, or --socket",
        socket.display()
    )]
    NoDaemon {
        /// The socket.
        socket: PathBuf,
        /// Why not.
        error: io::Error,
    },
    /// Somebody listens, but does not answer.
    #[error("the gossip-mgr at {} does not answer: {}", socket.display(), silence(error))]
    Silent {
        /// The socket.
        socket: PathBuf,
        /// Why not.
        error: io::Error,
    },
    /// The answer is that it cannot be done.
    #[error("{0}")]
    Refused(String),
    /// The answer is of another version, or of another program.
    #[error("the daemon's answer is not understood: {0}")]
    NotUnderstood(serde_json::Error),
}

fn silence(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::WouldBlock => {
            format!("it took longer than {} s; is it stopped, or the machine overloaded?", PATIENCE.as_secs())
        }
        _ => error.to_string(),
    }
}

/// Asks the daemon behind `socket`.
///
/// # Errors
/// [`AskError`]; a daemon that does not answer within 5 s is silent.
pub fn ask(socket: &Path, request: &Request) -> Result<Response, AskError> {
    let connection = UnixStream::connect(socket);
    let mut stream = connection.map_err(|error| AskError::NoDaemon { socket: socket.into(), error })?;
    let answer = exchange(&mut stream, request).map_err(|error| AskError::Silent { socket: socket.into(), error })?;
    match serde_json::from_str(&answer).map_err(AskError::NotUnderstood)? {
        Response::Error(error) => Err(AskError::Refused(error)),
        response => Ok(response),
    }
}

fn exchange(stream: &mut UnixStream, request: &Request) -> io::Result<String> {
    stream.set_read_timeout(Some(PATIENCE))?;
    let line = serde_json::to_string(&Versioned { version: PROTOCOL, request })? + "\n";
    stream.write_all(line.as_bytes())?;
    let mut answer = String::new();
    match BufReader::new(stream).read_line(&mut answer)? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(answer),
    }
}

/// The open connections to the control socket.
#[derive(Debug, Default)]
pub struct Visits {
    last: u64,
    /// The users, by the numbers of their connections.
    users: BTreeMap<u64, u32>,
}

impl Visits {
    /// A number for a new connection; none if the user has too many.
    pub fn begin(&mut self, user: u32) -> Option<u64> {
        if self.users.values().filter(|&&other| other == user).count() >= MOST_VISITS {
            return None;
        }
        self.last += 1;
        self.users.insert(self.last, user);
        Some(self.last)
    }

    /// The user of a connection.
    pub fn user(&self, number: u64) -> Option<u32> {
        self.users.get(&number).copied()
    }

    /// The connection is closed.
    pub fn end(&mut self, number: u64) {
        self.users.remove(&number);
    }
}

/// Listens at `path`.
///
/// # Errors
/// As [`socket::listen`].
pub fn listen(path: &Path) -> anyhow::Result<(UnixListener, SocketFile)> {
    // Any user's programs may connect: a request changes nothing but the daemon's record of the program that sent it.
    let (listener, file) =
        socket::listen(path, 0o666).with_context(|| format!("control.socket: cannot listen at {}", path.display()))?;
    listener.set_nonblocking(true)?;
    Ok((UnixListener::from_std(listener)?, file))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_without_a_version_are_read_and_an_unknown_one_of_a_newer_release_is_explained() {
        let read = |line| serde_json::from_str::<Versioned<Request>>(line).map_err(|error| refusal(line, &error));
        assert!(matches!(read(r#"{"ask":"status"}"#), Ok(Versioned { version: 0, request: Request::Status })));
        assert!(matches!(read(r#"{"version":9,"ask":"status","more":1}"#), Ok(Versioned { version: 9, .. })));
        assert!(read(r#"{"version":9,"ask":"invented"}"#).unwrap_err().contains("start the daemon anew"));
        assert!(read(r#"{"ask":"invented"}"#).unwrap_err().starts_with("not a request"));
    }

    #[test]
    fn a_user_with_very_many_connections_keeps_no_other_out() {
        let mut visits = Visits::default();
        let numbers: Vec<u64> = (0..MOST_VISITS).map(|_| visits.begin(1).unwrap()).collect();
        assert_eq!(visits.begin(1), None);
        assert!(visits.begin(2).is_some());
        visits.end(numbers[5]);
        assert!(visits.begin(1).is_some_and(|number| !numbers.contains(&number)));
    }

    #[test]
    fn who_does_not_answer_is_told_from_who_refuses() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("s");
        assert!(matches!(ask(&path, &Request::Status), Err(AskError::NoDaemon { .. })));
        let listener = std::os::unix::net::UnixListener::bind(&path).unwrap();
        let answers = ["", "{\"error\":\"no\"}\n", "nonsense\n"];
        let server = std::thread::spawn(move || {
            for answer in answers {
                let (mut stream, _) = listener.accept().unwrap();
                BufReader::new(&stream).read_line(&mut String::new()).unwrap();
                stream.write_all(answer.as_bytes()).unwrap();
            }
        });
        assert!(matches!(ask(&path, &Request::Status), Err(AskError::Silent { .. })));
        assert!(matches!(ask(&path, &Request::Status), Err(AskError::Refused(text)) if text == "no"));
        assert!(matches!(ask(&path, &Request::Status), Err(AskError::NotUnderstood(_))));
        server.join().unwrap();
        assert!(matches!(ask(&path, &Request::Status), Err(AskError::NoDaemon { .. })), "a stale socket");
    }
}
