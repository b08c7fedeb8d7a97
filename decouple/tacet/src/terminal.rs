//! Lines for the user on the standard error. `eprintln!` panics after the terminal has closed, and would so end a command
//! before it has undone its changes.

use std::fmt::Display;
use std::io::Write;

pub fn tell(line: impl Display) {
    let _ = writeln!(std::io::stderr(), "{line:#}");
}

/// An error is told with its causes.
pub fn warn(warning: impl Display) {
    tell(format_args!("tacet: warning: {warning:#}"));
}
