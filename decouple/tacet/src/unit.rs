//! Keeps `tacet.service` in step with the module when an administrator runs `tacet on` or `tacet off` by hand.
//!
//! systemd does nothing at the start of an active unit. So a unit that stayed active after `tacet off` would let
//! `systemctl start tacet` succeed on a node without the module.

use std::path::Path;

use anyhow::{Context, Result};

use crate::{driver, programs, signals, terminal};

const UNIT: &str = "tacet.service";

pub fn has_systemd() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

fn systemctl(words: &[&str]) -> Result<String> {
    programs::run(signals::block_in(&mut programs::command("systemctl")).args(words).arg(UNIT))
}

/// The verb that brings a unit with these properties in step. The unit's own `tacet on` finds it "activating", and its
/// own `tacet off` finds it "deactivating", so neither waits for itself.
fn verb(properties: &str, is_loaded: bool) -> Option<&'static str> {
    let property = |name: &str| properties.lines().find_map(|line| line.strip_prefix(name));
    match (property("LoadState=")?, property("ActiveState=")?, is_loaded) {
        ("loaded", "inactive" | "failed", true) => Some("start"),
        (_, "active" | "activating", false) => Some("stop"),
        _ => None,
    }
}

fn try_to_follow() -> Result<()> {
    let properties = systemctl(&["show", "--property=LoadState,ActiveState"])?;
    let Some(verb) = verb(&properties, driver::is_loaded()) else { return Ok(()) };
    // With its dependencies the job might wait for the very unit that has called this command.
    systemctl(&[verb, "--job-mode=ignore-dependencies"]).map(drop)
}

/// Call this after a success, and without the lock, which the unit's commands take. They find their work done.
pub fn follow_module() {
    if has_systemd() {
        try_to_follow().with_context(|| format!("{UNIT} may show another state")).unwrap_or_else(terminal::warn);
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_a_unit_that_contradicts_the_module_gets_a_job() {
        let verbs = |load: &str, active: &str| {
            [true, false].map(|is_loaded| super::verb(&format!("LoadState={load}\nActiveState={active}\n"), is_loaded))
        };
        assert_eq!(verbs("loaded", "active"), [None, Some("stop")]);
        assert_eq!(verbs("loaded", "failed"), [Some("start"), None]);
        assert_eq!(verbs("loaded", "deactivating"), [None, None]);
        assert_eq!([verbs("masked", "inactive"), verbs("not-found", "inactive")], [[None, None]; 2]);
    }
}
