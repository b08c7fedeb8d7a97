//! The content of frames.

use std::io;

use gossip_pool_core::Bytes;
use gossip_pool_core::message::Message;
use serde::{Deserialize, Serialize};

use crate::shared::Shared;
use crate::shelf::{LARGE, Reference};

#[derive(Serialize, Deserialize)]
pub enum Frame {
    /// The failure detector's question, with its number.
    Ping(u64),
    /// The answer.
    Pong(u64),
    /// A message. The references stand for some of its values, each with the value's position in the message.
    Message(Message, Vec<(usize, Reference)>),
}

impl Frame {
    /// The frame's bytes. A receiver that `shares` this worker's memory gets references for large values.
    pub fn encode(mut self, shares: bool, shared: &Shared) -> io::Result<Vec<u8>> {
        if shares && let Self::Message(message, references) = &mut self {
            for (at, value) in message.values_mut().into_iter().enumerate().filter(|(_, it)| it.len() >= LARGE) {
                if let Some(reference) = shared.shelf().reference(value) {
                    references.push((at, reference));
                    *value = Bytes::new();
                }
            }
        }
        postcard::to_vec(&self).map_err(io::Error::other)
    }

    /// A frame with all its values in place; `None` if the values are of a phase that is over.
    pub fn decode(bytes: &[u8], shared: &Shared) -> io::Result<Option<Self>> {
        let mut frame =
            postcard::from_bytes(bytes).map_err(|it| io::Error::new(io::ErrorKind::InvalidData, it.to_string()))?;
        if let Self::Message(message, references) = &mut frame {
            // The sender may have closed the segments of that phase.
            if shared.state().worker.is_outdated(message) {
                return Ok(None);
            }
            let mut values = message.values_mut();
            values.iter_mut().filter(|value| value.len() >= LARGE).for_each(|value| shared.shelf().keep(value));
            for (at, reference) in references.drain(..) {
                *values[at] = shared.shelf().borrow(&reference)?;
            }
        }
        Ok(Some(frame))
    }
}
