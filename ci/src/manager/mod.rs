//! The node manager.

pub mod jobs;
pub mod systemd;
pub mod upgrade;
