//! The stages in which `tacet trial` and `tacet on` can stop a machine.

use std::fmt;

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    Load,
    OneCore,
    AllCores,
    Frequency,
    DeepSleep,
    Mwait,
    LocalCalls,
    Steering,
    Counters,
    Resctrl,
    Upcalls,
    Invlpgb,
    Stress,
    Figures,
    /// All of `tacet on`.
    On,
    /// The time of `tacet on --probation`.
    Probation,
}

impl Stage {
    /// The stages of the trial, the safest first.
    pub const OF_TRIAL: [Self; 14] = [
        Self::Load,
        Self::OneCore,
        Self::AllCores,
        Self::Frequency,
        Self::DeepSleep,
        Self::Mwait,
        Self::LocalCalls,
        Self::Steering,
        Self::Counters,
        Self::Resctrl,
        Self::Upcalls,
        Self::Invlpgb,
        Self::Stress,
        Self::Figures,
    ];

    /// The module's parameter for the stage's feature. `None`: jobs cannot do without this stage.
    pub fn switch(self) -> Option<&'static str> {
        match self {
            Self::Frequency => Some("frequency"),
            Self::DeepSleep => Some("deep_sleep"),
            Self::Mwait => Some("mwait"),
            Self::LocalCalls => Some("local_calls"),
            Self::Steering => Some("steering"),
            Self::Counters => Some("counters"),
            Self::Resctrl => Some("resctrl"),
            Self::Upcalls => Some("upcalls"),
            Self::Invlpgb => Some("broadcast"),
            Self::Load | Self::OneCore | Self::AllCores | Self::Stress | Self::Figures => None,
            Self::On | Self::Probation => None,
        }
    }
}

impl fmt::Display for Stage {
    /// Messages have the names of the JSON files.
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        self.serialize(formatter)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_manual_has_the_assumption_of_each_stage() {
        for stage in super::Stage::OF_TRIAL {
            assert!(include_str!("../../../docs/trial.md").contains(&format!("\n| `{stage}` |")), "{stage}");
        }
    }
}
