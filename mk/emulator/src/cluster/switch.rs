//! The network of a cluster: an Ethernet switch at a Unix socket, which only the cluster's owner can reach.
//!
//! The nodes export files to each other and trust addresses, so nobody else may send a frame. Each node's QEMU connects
//! to the socket, and sends each frame after its length. The switch is a process of its own, because the nodes outlive
//! the mk that has started them. It ends when its last connection does.

use anyhow::{Context, Result};
use std::collections::HashMap;
use std::io::{self, BufReader, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

/// The frames that wait for a node. Further ones are lost, so a node that stands still delays no other.
const QUEUE: usize = 1024;
/// The bytes of the length before a frame.
const HEAD: usize = 4;
/// Two addresses and a type, up to the largest frame of QEMU.
const LENGTHS: std::ops::RangeInclusive<usize> = 14..=69_632;

type Address = [u8; 6];

struct Port {
    /// The sender of the last frame from there.
    address: Option<Address>,
    queue: SyncSender<Arc<[u8]>>,
}

#[derive(Default)]
struct Switch(Mutex<HashMap<usize, Port>>);

impl Switch {
    fn ports(&self) -> MutexGuard<'_, HashMap<usize, Port>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a frame to the port that has its destination, or else to all others.
    fn forward(&self, from: usize, frame: &Arc<[u8]>) {
        let (addresses, mut ports) = (frame[HEAD..].as_chunks().0, self.ports());
        ports.entry(from).and_modify(|port| port.address = Some(addresses[1]));
        let is_destination = |port: &Port| port.address == Some(addresses[0]);
        let is_known = ports.values().any(is_destination);
        for (_, port) in ports.iter().filter(|(number, port)| **number != from && (!is_known || is_destination(port))) {
            let _ = port.queue.try_send(frame.clone());
        }
    }

    /// Serves a new connection by two threads. `when_empty` is called if it has ended as the last one.
    fn connect(self: Arc<Self>, number: usize, stream: UnixStream, when_empty: fn()) -> io::Result<()> {
        let (mut output, (queue, frames)) = (stream.try_clone()?, sync_channel::<Arc<[u8]>>(QUEUE));
        self.ports().insert(number, Port { address: None, queue });
        thread::spawn(move || frames.iter().try_for_each(|frame| output.write_all(&frame)));
        thread::spawn(move || {
            let mut input = BufReader::new(stream);
            while let Ok(frame) = receive(&mut input) {
                self.forward(number, &frame.into());
            }
            let mut ports = self.ports();
            ports.remove(&number);
            if ports.is_empty() {
                when_empty();
            }
        });
        Ok(())
    }
}

/// A frame with its length before it.
fn receive(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut head = [0; HEAD];
    input.read_exact(&mut head)?;
    let length = Some(u32::from_be_bytes(head) as usize).filter(|length| LENGTHS.contains(length));
    let mut frame = head.to_vec();
    frame.resize(HEAD + length.ok_or(io::ErrorKind::InvalidData)?, 0);
    input.read_exact(&mut frame[HEAD..]).map(|()| frame)
}

/// The verb `mk cluster switch`, whose standard input is the listening socket.
pub fn serve() -> Result<()> {
    let (listener, switch) = (UnixListener::from(io::stdin().as_fd().try_clone_to_owned()?), Arc::<Switch>::default());
    for (number, stream) in listener.incoming().enumerate() {
        switch.clone().connect(number, stream.context("mk cluster up starts this verb")?, || std::process::exit(0))?;
    }
    Ok(())
}

/// Starts a switch at a new socket. The returned connection keeps it running until the nodes have theirs.
pub fn start(socket: &Path) -> Result<UnixStream> {
    let listener = UnixListener::bind(socket).with_context(|| format!("cannot listen at {}", socket.display()))?;
    let first = UnixStream::connect(socket)?;
    // The program's file may have been built anew since this process began.
    let mut command = Command::new("/proc/self/exe");
    command.arg0("mk").args(["cluster", "switch"]).process_group(0);
    command.stdin(OwnedFd::from(listener)).stdout(Stdio::null()).stderr(Stdio::null());
    let mut process = command.spawn().context("cannot start the cluster's switch")?;
    thread::spawn(move || process.wait());
    Ok(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: u8 = 0xff;

    fn frame(to: u8, from: u8) -> Vec<u8> {
        [&1500_u32.to_be_bytes()[..], &[to; 6], &[from; 6], &[0; 1488]].concat()
    }

    fn nodes() -> [UnixStream; 3] {
        let switch = Arc::<Switch>::default();
        std::array::from_fn(|number| {
            let (node, port) = UnixStream::pair().unwrap();
            switch.clone().connect(number, port, || ()).unwrap();
            node
        })
    }

    #[test]
    fn a_frame_goes_to_its_destination_alone_once_that_is_known() {
        let [mut one, mut two, mut three] = nodes();
        one.write_all(&frame(2, 1)).unwrap();
        assert_eq!([receive(&mut two).unwrap(), receive(&mut three).unwrap()], [frame(2, 1), frame(2, 1)]);
        two.write_all(&[frame(1, 2), frame(ALL, 2)].concat()).unwrap();
        assert_eq!([receive(&mut one).unwrap(), receive(&mut three).unwrap()], [frame(1, 2), frame(ALL, 2)]);
    }

    #[test]
    fn a_node_that_stands_still_delays_no_other() {
        let [mut one, mut two, _stopped] = nodes();
        for _ in 0..3 * QUEUE {
            one.write_all(&frame(ALL, 1)).unwrap();
            assert_eq!(receive(&mut two).unwrap(), frame(ALL, 1));
        }
    }
}
