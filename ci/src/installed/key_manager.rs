//! The machine's owner at the console, who confirms a new key in shim's key manager (MokManager).

use anyhow::{Context, Result, ensure};
use mk_emulator::job::{self, Job};
use mk_emulator::qemu::option_path;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

/// The password for `mokutil --import`, which the key manager asks for again.
pub const PASSWORD: &str = "tacet";

const PATIENCE: Duration = Duration::from_secs(300);

const DOWN_AND_ENTER: &str = "\x1b[B\r";

/// Starts the machine of `job` after `mokutil --import`, and enrols the key. The machine ends before Linux starts.
pub fn confirm(job: &Job) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (socket, mut machine) = (folder.path().join("console"), job.machine.clone());
    // The firmware has a console on each serial port, and the first one is the job's log.
    machine.extra.extend(["-serial".into(), format!("unix:{},server=on,wait=off", option_path(&socket))]);
    let mut answered = None;
    let ended = job::run(&Job { machine: &machine, timeout: PATIENCE, ..*job }, |_| {
        if answered.is_none() {
            answered = UnixStream::connect(&socket).ok().map(answer);
        }
    });
    let answered = answered.transpose()?;
    ended?;
    answered.context("the machine had no second serial port")
}

fn answer(mut console: UnixStream) -> Result<()> {
    console.set_read_timeout(Some(PATIENCE))?;
    for (question, keys) in [
        ("Press any key", " "),
        ("Enroll hash from disk", DOWN_AND_ENTER),
        ("View key 0", DOWN_AND_ENTER),
        ("Enroll the key(s)?", DOWN_AND_ENTER),
        ("Password", &format!("{PASSWORD}\r")),
        ("Reboot", "\r"),
    ] {
        wait_for(&mut console, question).with_context(|| format!("shim's key manager does not say `{question}`"))?;
        console.write_all(keys.as_bytes())?;
    }
    Ok(())
}

fn wait_for(console: &mut UnixStream, text: &str) -> Result<()> {
    let (mut screen, mut piece) = (Vec::new(), [0; 4096]);
    while !String::from_utf8_lossy(&screen).contains(text) {
        let count = console.read(&mut piece)?;
        ensure!(count > 0, "the machine has ended");
        screen.extend(&piece[..count]);
    }
    Ok(())
}
