//! `[broker]` of the configuration.

use gossip_core::broker::{Equal, Fewest, LeastEnergy, Policy, Response};
use serde::{Deserialize, Serialize};

/// The name of a policy; docs/manager/broker.md describes them.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum PolicyName {
    /// Equal shares.
    Equal,
    /// The fewest cores that meet all targets.
    Fewest,
    /// The least energy.
    Energy,
    /// The least delays.
    Response,
}

/// How the broker sizes programs and cells.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct BrokerSection {
    /// The rule.
    pub policy: PolicyName,
    /// Only write down what would be done.
    pub dry_run: bool,
    /// Milliseconds between two decisions.
    pub interval_ms: u64,
    /// The cells that the broker may resize.
    pub cells: Vec<String>,
    /// For the least energy: the power of a core that computes.
    pub core_watts: f64,
    /// For the least energy: the power of the rest of the node.
    pub node_watts: f64,
}

impl Default for BrokerSection {
    fn default() -> Self {
        let policy = PolicyName::Fewest;
        Self { policy, dry_run: true, interval_ms: 1_000, cells: Vec::new(), core_watts: 4.0, node_watts: 150.0 }
    }
}

impl BrokerSection {
    /// The chosen policy.
    pub fn policy(&self) -> Box<dyn Policy> {
        match self.policy {
            PolicyName::Equal => Box::new(Equal),
            PolicyName::Fewest => Box::new(Fewest),
            PolicyName::Energy => Box::new(LeastEnergy { core_watts: self.core_watts, node_watts: self.node_watts }),
            PolicyName::Response => Box::new(Response),
        }
    }
}
