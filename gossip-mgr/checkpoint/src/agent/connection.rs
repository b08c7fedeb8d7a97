//! A connection that carries messages, over a Unix socket on a node and over TCP between nodes.
//!
//! A message is JSON and bytes. It travels in frames, each of which is two lengths, a part of the JSON, and bytes. Most
//! messages are one frame. A list of files can be of any length, so a message has no limit; a frame has one.
//!
//! Between nodes each side first sends a greeting: its [`VERSION`] and a random number. Each frame carries a MAC under a
//! key that comes from the cluster's key and both greetings. So no frame can be forged, replayed or reordered.

use std::io::{self, Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::wire::{VERSION, random};

/// Longer frames are refused before they are read.
const LONGEST: usize = 64 << 20;
/// The same while the other side has not shown that it has the key.
const LONGEST_UNPROVED: usize = 64 << 10;
/// Set in the first length of a frame if the message goes on in the next frame.
const MORE: u32 = 1 << 31;
/// Stands before the version in a greeting.
const GREETING: &[u8; 8] = b"gossipAG";

/// Which side of a connection one is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// Asks.
    Client,
    /// Answers.
    Server,
}

struct Guard {
    key: [u8; 32],
    side: Side,
    sent: u64,
    received: u64,
}

impl Guard {
    fn mac(&self, from: Side, count: u64, message: &[u8]) -> blake3::Hash {
        let mut hasher = blake3::Hasher::new_keyed(&self.key);
        hasher.update(&[u8::from(from == Side::Client)]).update(&count.to_le_bytes()).update(message);
        hasher.finalize()
    }
}

/// A connection on which messages go both ways.
pub struct Connection<S> {
    stream: S,
    guard: Option<Guard>,
}

impl<S: Read + Write> Connection<S> {
    /// Within a node: the socket's rights are what guards it.
    pub fn plain(stream: S) -> Self {
        Self { stream, guard: None }
    }

    /// Between nodes: both must have the key.
    ///
    /// # Errors
    /// If the other side goes away. That its key is another shows with the first message.
    pub fn keyed(mut stream: S, key: &[u8; 32], side: Side) -> io::Result<Self> {
        let mut own: [u8; 32] = random()?;
        own[..12].copy_from_slice(&[&GREETING[..], &VERSION.to_le_bytes()].concat());
        let mut other = [0; 32];
        stream.write_all(&own)?;
        stream.read_exact(&mut other)?;
        let (client, server) = if side == Side::Client { (own, other) } else { (other, own) };
        let mut hasher = blake3::Hasher::new_keyed(key);
        hasher.update(b"gossip-mgr checkpoint agent 1").update(&client).update(&server);
        let guard = Guard { key: hasher.finalize().into(), side, sent: 0, received: 0 };
        Ok(Self { stream, guard: Some(guard) })
    }

    /// The stream.
    pub fn stream(&self) -> &S {
        &self.stream
    }

    /// Sends a message.
    ///
    /// # Errors
    /// If the other side is gone.
    pub fn send(&mut self, message: &impl Serialize, bytes: &[u8]) -> io::Result<()> {
        let text = serde_json::to_vec(message)?;
        let mut rest = &text[..];
        loop {
            let is_unproved = self.guard.as_ref().is_some_and(|guard| guard.side == Side::Client && guard.sent == 0);
            match rest.split_at(rest.len().min(longest(is_unproved))) {
                (last, []) => return self.send_frame(0, last, bytes),
                (part, more) => {
                    self.send_frame(MORE, part, &[])?;
                    rest = more;
                }
            }
        }
    }

    fn send_frame(&mut self, flags: u32, text: &[u8], bytes: &[u8]) -> io::Result<()> {
        let mut frame = Vec::with_capacity(8 + text.len() + bytes.len() + 32);
        frame.extend((text.len() as u32 | flags).to_le_bytes());
        frame.extend((bytes.len() as u32).to_le_bytes());
        frame.extend(text);
        frame.extend(bytes);
        if let Some(guard) = &mut self.guard {
            let mac = guard.mac(guard.side, guard.sent, &frame);
            guard.sent += 1;
            frame.extend(mac.as_bytes());
        }
        self.stream.write_all(&frame)
    }

    /// Receives a message and its bytes.
    ///
    /// # Errors
    /// If the other side is gone, has another key, or talks nonsense.
    pub fn receive<T: DeserializeOwned>(&mut self) -> io::Result<(T, Vec<u8>)> {
        let (text, bytes) = self.receive_text()?;
        Ok((serde_json::from_slice(&text)?, bytes))
    }

    /// Receives the JSON of a message, which may be one of a newer release, and its bytes.
    pub(super) fn receive_text(&mut self) -> io::Result<(Vec<u8>, Vec<u8>)> {
        let mut text = Vec::new();
        loop {
            let mut lengths = [0; 8];
            self.stream.read_exact(&mut lengths)?;
            let length = |at: usize| u32::from_le_bytes(lengths[at..at + 4].try_into().expect("four bytes"));
            let (is_last, part) = (length(0) & MORE == 0, (length(0) & !MORE) as usize);
            let mut frame = self.receive_frame(lengths, part, length(4) as usize)?;
            let bytes = frame.split_off(8 + part);
            text.extend(&frame[8..]);
            if is_last {
                return Ok((text, bytes));
            }
        }
    }

    /// The whole frame that begins with `lengths`, once its MAC is found right.
    fn receive_frame(&mut self, lengths: [u8; 8], text: usize, bytes: usize) -> io::Result<Vec<u8>> {
        let is_unproved = self.guard.as_ref().is_some_and(|guard| guard.side == Side::Server && guard.received == 0);
        if text.max(bytes) > longest(is_unproved) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "not a message of an agent"));
        }
        let mut frame = lengths.to_vec();
        // Memory is taken as the bytes come, not as they are announced.
        if (&mut self.stream).take((text + bytes) as u64).read_to_end(&mut frame)? != text + bytes {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if let Some(guard) = &mut self.guard {
            let mut mac = [0; 32];
            self.stream.read_exact(&mut mac)?;
            let from = if guard.side == Side::Client { Side::Server } else { Side::Client };
            // blake3::Hash compares in constant time.
            if guard.mac(from, guard.received, &frame) != blake3::Hash::from(mac) {
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, "the other side has another key"));
            }
            guard.received += 1;
        }
        Ok(frame)
    }
}

fn longest(is_unproved: bool) -> usize {
    if is_unproved { LONGEST_UNPROVED } else { LONGEST }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;

    use super::*;
    use crate::agent::wire::Ask;

    fn pair(keys: [&[u8; 32]; 2]) -> [Connection<UnixStream>; 2] {
        let (a, b) = UnixStream::pair().unwrap();
        let server_key = *keys[1];
        let server = std::thread::spawn(move || Connection::keyed(b, &server_key, Side::Server).unwrap());
        let client = Connection::keyed(a, keys[0], Side::Client).unwrap();
        [client, server.join().unwrap()]
    }

    #[test]
    fn only_who_has_the_key_is_understood() {
        let [mut client, mut server] = pair([&[1; 32], &[1; 32]]);
        client.send(&Ask::Jobs, b"bytes").unwrap();
        let (ask, bytes) = server.receive::<Ask>().unwrap();
        assert!(matches!(ask, Ask::Jobs) && bytes == b"bytes");
        let [mut client, mut server] = pair([&[1; 32], &[2; 32]]);
        client.send(&Ask::Jobs, b"").unwrap();
        assert_eq!(server.receive::<Ask>().unwrap_err().kind(), io::ErrorKind::PermissionDenied);
    }

    #[test]
    fn a_message_may_be_longer_than_a_frame_also_the_first_one() {
        let [mut client, mut server] = pair([&[1; 32], &[1; 32]]);
        let long = "n".repeat(LONGEST_UNPROVED + LONGEST + 1);
        std::thread::scope(|scope| {
            scope.spawn(|| client.send(&long, b"bytes").unwrap());
            let (text, bytes) = server.receive_text().unwrap();
            assert!(text[1..text.len() - 1] == *long.as_bytes() && bytes == b"bytes");
        });
    }

    #[test]
    fn a_message_is_not_taken_twice() {
        let (a, b) = UnixStream::pair().unwrap();
        let server = std::thread::spawn(move || {
            let mut server = Connection::keyed(b, &[1; 32], Side::Server).unwrap();
            (server.receive::<Ask>().is_ok(), server.receive::<Ask>().map_err(|error| error.kind()).err())
        });
        let mut client = Connection::keyed(a, &[1; 32], Side::Client).unwrap();
        client.send(&Ask::Health, b"").unwrap();
        // Sent again with the same count, as a replay would be.
        client.guard.as_mut().unwrap().sent = 0;
        client.send(&Ask::Health, b"").unwrap();
        assert_eq!(server.join().unwrap(), (true, Some(io::ErrorKind::PermissionDenied)));
    }

    #[test]
    fn a_side_that_has_not_shown_the_key_gets_little_memory() {
        let (a, b) = UnixStream::pair().unwrap();
        let server = std::thread::spawn(move || {
            let mut server = Connection::keyed(b, &[1; 32], Side::Server).unwrap();
            server.receive::<Ask>().map_err(|error| error.kind()).err()
        });
        (&a).write_all(&[7; 32]).unwrap();
        (&a).write_all(&[(32_u32 << 20).to_le_bytes(); 2].concat()).unwrap();
        assert_eq!(server.join().unwrap(), Some(io::ErrorKind::InvalidData));
    }

    #[test]
    fn nonsense_is_refused_before_it_is_read() {
        let (a, b) = UnixStream::pair().unwrap();
        let mut server = Connection::plain(b);
        (&a).write_all(&[0xff; 8]).unwrap();
        assert_eq!(server.receive::<Ask>().unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
