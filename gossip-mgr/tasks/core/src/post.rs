//! The messages that a worker has yet to send.

use std::collections::VecDeque;

use crate::Rank;
use crate::message::{Attempt, Message, Step};

/// Messages to the worker itself take the same path as all others, so no part of the protocol has a local case.
pub struct Post {
    me: Rank,
    /// The attempt that steps belong to.
    pub attempt: Attempt,
    pub outgoing: Vec<(Rank, Message)>,
    pub own: VecDeque<Message>,
}

impl Post {
    pub fn new(me: Rank) -> Self {
        Self { me, attempt: Attempt { phase: 0, deaths: 0 }, outgoing: Vec::new(), own: VecDeque::new() }
    }

    pub fn send(&mut self, to: Rank, message: Message) {
        if to == self.me { self.own.push_back(message) } else { self.outgoing.push((to, message)) }
    }

    pub fn step(&mut self, to: Rank, step: Step) {
        self.send(to, Message::Step(self.attempt, step));
    }
}
