//! The connections of programs and of other nodes' agents, each in a thread of its own.

use std::io;
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use super::connection::{Connection, Side};
use super::wire::{Answer, Ask, VERSION};
use super::{LOG, Shared, spawn};

/// How long a peer may take to show that it has the key.
const FIRST: Duration = Duration::from_secs(10);
/// Peers at a time that have not shown it yet. More are asked to come again.
const MOST_UNPROVED: usize = 256;
/// How long a peer that has the key may say nothing.
const IDLE: Duration = Duration::from_secs(600);
/// Until threads or open files may be free again.
const AT_A_LIMIT: Duration = Duration::from_millis(100);

/// A connection whose other side has not shown yet that it has the key.
struct Unproved<'a>(&'a AtomicUsize);

impl<'a> Unproved<'a> {
    fn begin(count: &'a AtomicUsize) -> io::Result<Self> {
        let unproved = Self(count);
        match count.fetch_add(1, Ordering::Relaxed) {
            MOST_UNPROVED.. => Err(io::ErrorKind::QuotaExceeded.into()),
            _ => Ok(unproved),
        }
    }
}

impl Drop for Unproved<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Serves each connection in a thread of its own. One for which there is no thread, or no open file, is closed.
pub(super) fn accept<S: Send + 'static>(
    next: impl Fn() -> io::Result<S>,
    shared: Arc<Shared>,
    serve: fn(&Arc<Shared>, S) -> io::Result<()>,
) {
    loop {
        let served = next().and_then(|stream| {
            let shared = Arc::clone(&shared);
            spawn("connection", move || drop(serve(&shared, stream)))
        });
        if let Err(error) = served {
            tracing::warn!(target: LOG, %error, "a connection to the agent of checkpoints was closed: the node is at a limit");
            thread::sleep(AT_A_LIMIT);
        }
    }
}

impl Shared {
    /// Answers a request. The sender of an unknown one hears why: a closed connection would look like a dead agent.
    fn with_request(&self, text: &[u8], answer: impl FnOnce(Ask) -> (Answer, Vec<u8>)) -> (Answer, Vec<u8>) {
        serde_json::from_slice(text).map(answer).unwrap_or_else(|_| {
            let why = format!(
                "gossip-mgr on {} does not know this request, as it speaks version {VERSION}: install the same release \
                 everywhere, and start it anew",
                self.own.node
            );
            (Answer::Failed(why), Vec::new())
        })
    }

    pub(super) fn serve_peer(self: &Arc<Self>, stream: TcpStream) -> io::Result<()> {
        let unproved = Unproved::begin(&self.unproved)?;
        stream.set_read_timeout(Some(FIRST))?;
        stream.set_nodelay(true)?;
        let mut connection = Connection::keyed(stream, &self.own.key, Side::Server)?;
        let mut first = Some(connection.receive_text()?.0);
        drop(unproved);
        connection.stream().set_read_timeout(Some(IDLE))?;
        loop {
            let text = match first.take() {
                Some(text) => text,
                None => connection.receive_text()?.0,
            };
            let (answer, bytes) = self.with_request(&text, |ask| self.answer_peer(ask));
            connection.send(&answer, &bytes)?;
        }
    }

    pub(super) fn serve_local(self: &Arc<Self>, stream: UnixStream) -> io::Result<()> {
        let user = nix::sys::socket::getsockopt(&stream, nix::sys::socket::sockopt::PeerCredentials)?.uid();
        let own = nix::unistd::geteuid().as_raw();
        let mut connection = Connection::plain(stream);
        loop {
            let (text, _) = connection.receive_text()?;
            // Only programs of the agent's own user are served, so the agent reads and writes nothing for a program
            // that the program could not read and write itself.
            let (answer, bytes) = match user == own {
                true => self.with_request(&text, |ask| self.answer(ask, own)),
                false => (Answer::Failed(format!("it runs for user {own}, and you are {user}")), Vec::new()),
            };
            connection.send(&answer, &bytes)?;
        }
    }
}
