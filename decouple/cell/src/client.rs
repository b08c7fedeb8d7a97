//! Sends a request to the manager, and starts the manager if there is none.

use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};

use crate::server;
use crate::wire::{Answer, Request, SOCKET, STATE, Status};

/// Another command may be starting a manager, or the manager of the last cell may be ending.
const PATIENCE: Duration = Duration::from_secs(30);

pub fn ask(request: &Request) -> Result<Vec<Status>> {
    let begin = Instant::now();
    loop {
        let error = match exchange(request) {
            Ok(line) => {
                let answer: Answer = serde_json::from_str(&line).context("the manager is of another release")?;
                return answer.map_err(|reason| anyhow!(reason));
            }
            Err(error) => error,
        };
        ensure!(begin.elapsed() < PATIENCE, "the manager does not answer on {SOCKET}: {error}");
        if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) {
            let is_root = nix::unistd::geteuid().is_root();
            match (request, Path::new(STATE).exists()) {
                (_, true) => {
                    ensure!(is_root, "the manager of the cells has died: root starts it again with `cell list`")
                }
                (Request::List, false) => return Ok(Vec::new()),
                (Request::Create { .. } | Request::BeginJob(_), false) => {
                    ensure!(is_root, "only root can create a cell")
                }
                (_, false) => bail!("there are no cells: `cell create` makes one"),
            }
            if server::start()? {
                continue;
            }
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn exchange(request: &Request) -> io::Result<String> {
    let mut stream = UnixStream::connect(SOCKET)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.write_all(format!("{}\n", serde_json::to_string(request)?).as_bytes())?;
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    if line.ends_with('\n') { Ok(line) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}
