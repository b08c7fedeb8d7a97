//! A connection that carries frames in one direction, from the worker that has called to the worker that has answered.
//!
//! 1. The answerer sends a random challenge.
//! 2. The caller sends its greeting, which has a random number too. A key for this connection alone is made from the
//!    pool's key, the challenge, the greeting and the answerer's rank. The greeting's tag proves that key.
//! 3. The answerer says whether it can map the caller's memory. The tag of that answer proves the key as well.
//! 4. Frames follow: length, bytes, tag. A tag covers the frame's number, so no frame can be replayed or dropped.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use gossip_pool_core::Rank;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufStream};
use tokio::net::TcpStream;

use crate::roster::{VERSION, random};
use crate::shelf::Handle;

/// A greeting has this length with its padding. So a stranger cannot make the answerer read much.
const GREETING: usize = 96;

#[derive(Serialize, Deserialize)]
struct Greeting {
    version: u32,
    rank: Rank,
    random: [u8; 32],
    /// The caller's socket. The answerer can see the caller's segments if it can see this file.
    probe: Handle,
}

pub struct Link {
    stream: BufStream<TcpStream>,
    key: [u8; 32],
    frames: u64,
}

impl Link {
    fn new(stream: BufStream<TcpStream>, key: &[u8; 32], challenge: &[u8], greeting: &[u8], answerer: Rank) -> Self {
        let mut hasher = blake3::Hasher::new_keyed(key);
        let key = hasher.update(challenge).update(greeting).update(&answerer.to_le_bytes()).finalize().into();
        Self { stream, key, frames: 0 }
    }

    /// Calls the worker `to`. Returns also whether that worker can map this one's memory.
    pub async fn call(address: SocketAddr, key: &[u8; 32], me: Rank, to: Rank) -> io::Result<(Self, bool)> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let greeting = Greeting { version: VERSION, rank: me, random: random()?, probe: Handle::of(&stream)? };
        let (mut stream, mut challenge, mut bytes) = (BufStream::new(stream), [0; 32], [0; GREETING]);
        postcard::to_slice(&greeting, &mut bytes).map_err(io::Error::other)?;
        stream.read_exact(&mut challenge).await?;
        stream.write_all(&bytes).await?;
        let mut link = Self::new(stream, key, &challenge, &bytes, to);
        link.write_tag(&[]).await?;
        link.flush().await?;
        let shares = link.stream.read_u8().await?;
        link.check_tag(&[shares]).await?;
        Ok((link, shares == 1))
    }

    /// Answers a call. Returns also the caller's rank. `is_near` tells the ranks of this node.
    pub async fn answer(
        stream: TcpStream,
        key: &[u8; 32],
        me: Rank,
        is_near: impl Fn(Rank) -> bool,
    ) -> io::Result<(Self, Rank)> {
        let (mut stream, challenge, mut bytes) = (BufStream::new(stream), random()?, [0; GREETING]);
        stream.write_all(&challenge).await?;
        stream.flush().await?;
        stream.read_exact(&mut bytes).await?;
        let mut link = Self::new(stream, key, &challenge, &bytes, me);
        link.check_tag(&[]).await?;
        let Ok(Greeting { version: VERSION, rank, probe, .. }) = postcard::from_bytes(&bytes) else {
            return Err(io::Error::new(ErrorKind::InvalidData, "the caller has another release of the library"));
        };
        let shares = u8::from(is_near(rank) && probe.is_visible());
        link.stream.write_u8(shares).await?;
        link.write_tag(&[shares]).await?;
        link.flush().await?;
        Ok((link, rank))
    }

    fn tag(&mut self, bytes: &[u8]) -> blake3::Hash {
        self.frames += 1;
        blake3::Hasher::new_keyed(&self.key).update(&self.frames.to_le_bytes()).update(bytes).finalize()
    }

    async fn write_tag(&mut self, bytes: &[u8]) -> io::Result<()> {
        let tag = self.tag(bytes);
        self.stream.write_all(tag.as_bytes()).await
    }

    async fn check_tag(&mut self, bytes: &[u8]) -> io::Result<()> {
        let mut tag = [0; 32];
        self.stream.read_exact(&mut tag).await?;
        // The comparison of a `Hash` takes constant time.
        let is_right = self.tag(bytes) == tag;
        if is_right { Ok(()) } else { Err(io::Error::new(ErrorKind::InvalidData, "the peer lacks the pool's key")) }
    }

    /// Adds a frame to the buffer.
    pub async fn write(&mut self, frame: &[u8]) -> io::Result<()> {
        self.stream.write_u64_le(frame.len() as u64).await?;
        self.stream.write_all(frame).await?;
        self.write_tag(frame).await
    }

    pub async fn flush(&mut self) -> io::Result<()> {
        self.stream.flush().await
    }

    pub async fn read(&mut self) -> io::Result<Vec<u8>> {
        let length = self.stream.read_u64_le().await?;
        // The length is not authentic yet, so memory is taken only for bytes that arrive.
        let mut frame = Vec::with_capacity(length.min(1 << 20) as usize);
        (&mut self.stream).take(length).read_to_end(&mut frame).await?;
        self.check_tag(&frame).await?;
        Ok(frame)
    }

    /// For the caller: waits until the answerer is gone.
    pub async fn closed(&mut self) -> io::Error {
        self.stream.read_u8().await.err().unwrap_or_else(|| ErrorKind::InvalidData.into())
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// Worker 3 calls worker `to` with a key, and worker 5 answers with the key of ones.
    async fn connect(key: u8, to: Rank) -> (io::Result<(Link, bool)>, io::Result<(Link, Rank)>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, key) = (listener.local_addr().unwrap(), [key; 32]);
        let answer = async { Link::answer(listener.accept().await?.0, &[1; 32], 5, |_| true).await };
        tokio::join!(Link::call(address, &key, 3, to), answer)
    }

    #[tokio::test]
    async fn a_call_with_another_key_or_for_another_worker_is_refused() {
        for (key, to) in [(2, 5), (1, 4)] {
            let (called, answered) = connect(key, to).await;
            assert!(called.is_err());
            assert_eq!(answered.err().unwrap().to_string(), "the peer lacks the pool's key");
        }
    }

    #[tokio::test]
    async fn frames_arrive_and_a_missing_frame_is_noticed() {
        let (Ok((mut caller, true)), Ok((mut answerer, 3))) = connect(1, 5).await else { panic!("no connection") };
        caller.write(b"first").await.unwrap();
        caller.tag(b"never sent");
        caller.write(b"third").await.unwrap();
        caller.flush().await.unwrap();
        assert_eq!(answerer.read().await.unwrap(), b"first");
        assert_eq!(answerer.read().await.unwrap_err().kind(), ErrorKind::InvalidData);
    }
}
