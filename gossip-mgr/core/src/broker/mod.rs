//! The broker decides how many cores each tenant of a node gets. A *tenant* is a cell, or a program outside of all cells.
//!
//! A [`Model`] learns from a tenant's steps how long a step takes on any number of cores. A [`Policy`] turns the models
//! and the targets of all tenants into numbers of cores.

mod model;
mod policy;

pub use model::Model;
pub use policy::{Equal, Fewest, LeastEnergy, Policy, Response};

/// A step is planned to take at most this part of its time, because the next step may have more work than the last one.
const PLANNED: f64 = 0.85;

/// A tenant, as a policy sees it.
#[derive(Clone, Copy, Debug)]
pub struct Demand<'a> {
    /// The most cores that the tenant can use; at least 1.
    pub most: usize,
    /// The seconds that a step may take; `None` without a target.
    pub limit: Option<f64>,
    /// The tenant's speed.
    pub model: &'a Model,
}

impl Demand<'_> {
    /// The planned time of a step in units of its limit. Above 1 the target is in danger.
    fn strain(&self, cores: usize) -> Option<f64> {
        Some(self.model.seconds(cores)? / (self.limit? * PLANNED))
    }

    /// The fewest cores that meet the target with a margin; or else all that the tenant can use. `None` without a
    /// target, and before the first step.
    fn needs(&self) -> Option<usize> {
        self.strain(1)?;
        Some((1..self.most).find(|&cores| self.strain(cores) <= Some(1.0)).unwrap_or(self.most))
    }

    /// Why the tenant misses its target on so many cores; `None` if it does not.
    pub fn miss(&self, cores: usize) -> Option<String> {
        let limit = self.limit?;
        let takes = |cores| self.model.seconds(cores).filter(|&seconds| seconds > limit);
        let allowed = format!("and the target allows {limit:.3} s");
        if let Some(best) = takes(self.most) {
            return Some(format!(
                "no number of cores reaches the target: a step takes {best:.3} s on {}, {allowed}",
                self.most
            ));
        }
        takes(cores)
            .map(|seconds| format!("other tenants need the cores: a step takes {seconds:.3} s on {cores}, {allowed}"))
    }
}

/// A tenant's cores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// Their number.
    pub cores: usize,
    /// The reason, for the audit log.
    pub reason: String,
}

/// Lets `policy` share out `cores`. The decisions are in the order of `demands`.
pub fn decide(policy: &dyn Policy, demands: &[Demand<'_>], cores: usize) -> Vec<Decision> {
    let explain = |(demand, cores): (&Demand<'_>, usize)| {
        let reason = match (demand.miss(cores), demand.model.seconds(cores), demand.limit) {
            _ if cores == 0 => "there are more tenants than cores".into(),
            (Some(miss), ..) => miss,
            (None, None, _) => "no step was measured yet".into(),
            (None, Some(seconds), None) => format!("a step takes {seconds:.3} s, and there is no target"),
            (None, Some(seconds), Some(limit)) => {
                format!("a step takes {seconds:.3} s, and the target allows {limit:.3} s")
            }
        };
        Decision { cores, reason }
    };
    demands.iter().zip(policy.share(demands, cores)).map(explain).collect()
}
