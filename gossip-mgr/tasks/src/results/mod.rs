//! The results file: lines of JSON that are only ever added. A second start of a run needs nothing but this file.

mod bytes;
pub mod done;
mod file;
pub mod history;
pub mod line;
pub mod owned;
mod read;
#[cfg(test)]
mod tests;

pub use bytes::Bytes;
pub use file::ResultsFile;
