//! Collects the lines that the microkernel and the root task would log.

use std::cell::RefCell;
use std::sync::OnceLock;

use anyhow::{Result, ensure};
use log::{Level, LevelFilter, Log, Metadata, Record};

use super::Line;

thread_local!(static LINES: RefCell<Vec<Line>> = const { RefCell::new(Vec::new()) });

struct Collector;

impl Log for Collector {
    fn enabled(&self, _: &Metadata) -> bool {
        true
    }

    fn log(&self, record: &Record) {
        let label = match record.level() {
            Level::Error => "obstacle",
            Level::Warn => "warning",
            _ => "plan",
        };
        LINES.with_borrow_mut(|lines| lines.push((label, record.args().to_string())));
    }

    fn flush(&self) {}
}

/// The result of `work`, and its log.
pub fn collect<T>(work: impl FnOnce() -> T) -> Result<(T, Vec<Line>)> {
    static IS_SET: OnceLock<bool> = OnceLock::new();
    ensure!(*IS_SET.get_or_init(|| log::set_logger(&Collector).is_ok()), "this program has another logger");
    log::set_max_level(LevelFilter::Info);
    Ok((work(), LINES.take()))
}
