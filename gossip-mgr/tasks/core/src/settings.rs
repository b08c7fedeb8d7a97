//! The choices of a program.

use serde::Serialize;

/// How tasks find their workers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub enum Balance {
    /// Each worker runs an equal share of the tasks, as a bulk-synchronous program does.
    Fixed,
    /// Workers begin with equal shares. An idle worker steals from random victims.
    Steal,
    /// Workers steal, and a repeated phase begins with the mapping in which its last run ended.
    #[default]
    Retain,
    /// No worker steals. The measured times of the tasks decide the mapping of a repeated phase.
    Persist,
}

/// How a phase runs. All workers must have the same settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Settings {
    /// How tasks find their workers.
    pub balance: Balance,
    /// How many workers keep each result, at least 1.
    pub copies: u32,
}

impl Default for Settings {
    fn default() -> Self {
        Self { balance: Balance::default(), copies: 2 }
    }
}
