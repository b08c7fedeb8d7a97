//! The relay: how `decouple` reaches ranks that start later than itself, as in `decouple mpirun -n 63 ./solver`.
//!
//! `decouple` leaves its options in an environment variable. A launcher passes that variable and the preload library on
//! to its ranks. There the library finds the variables of a new rank, and executes `decouple OPTIONS PROGRAM` before
//! `main`. From then on the rank is the same as one of `mpirun decouple PROGRAM`. The hook of MPI_Comm_spawn puts the same
//! words before a worker's program.

use crate::plan::Policy;
use std::fmt;
use std::str::FromStr;

/// The environment variable that carries a [`Relay`].
pub const VARIABLE: &str = "DECOUPLE_RELAY";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Relay {
    /// [`crate::rank::identity`] of the command. A process with another one is a new rank. `None` if the command is a
    /// rank itself, whose scripts may change these variables for its helpers.
    pub starter: Option<u64>,
    /// The user has heard that the ranks of other nodes are out of reach.
    pub has_warned: bool,
    pub policy: Policy,
    /// The other options of `decouple`. None of them contains a space or a plus.
    pub options: Vec<String>,
    /// The path of `decouple`.
    pub program: String,
}

impl Relay {
    /// The relay of the calling process.
    pub fn inherited() -> Option<Self> {
        std::env::var(VARIABLE).ok()?.parse().ok()
    }

    /// The arguments of `decouple` up to the command, without argument 0.
    pub fn arguments(&self, policy: Policy) -> Vec<String> {
        [format!("--policy={policy}")].into_iter().chain(self.options.iter().cloned()).collect()
    }
}

impl fmt::Display for Relay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let starter = self.starter.map_or("rank".into(), |starter| starter.to_string());
        write!(f, "{starter} {} {} {} {}", self.has_warned, self.policy, self.options.join("+"), self.program)
    }
}

impl FromStr for Relay {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let [starter, has_warned, policy, options, program] = Vec::from_iter(text.splitn(5, ' '))[..] else {
            return Err(());
        };
        Ok(Self {
            starter: starter.parse().ok(),
            has_warned: has_warned.parse().map_err(drop)?,
            policy: policy.parse().map_err(drop)?,
            options: options.split_terminator('+').map(String::from).collect(),
            program: program.into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relay_survives_the_environment() {
        let options = vec!["--cores=1-2,4".into(), "--now".into()];
        let relay =
            Relay { starter: Some(7), has_warned: true, policy: Policy::Prefer, options, program: "/a b/c".into() };
        for relay in [Relay { starter: None, options: Vec::new(), ..relay.clone() }, relay] {
            assert_eq!(relay.to_string().parse(), Ok(relay));
        }
    }
}
