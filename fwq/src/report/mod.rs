//! `fwq report`: the one report of noise. `mk report`, `mk fwq` and `mk bench` write theirs by it, too.
//!
//! | source | file | module |
//! |---|---|---|
//! | MPI-FWQ on any machine | recordings | `recordings` |
//! | the emulator with parallel time | slowdown.json | [`slowdown`] |
//! | the emulator's meter | report.json | [`meter`] |
//! | `tacet noise` | report.json | [`machines`] |
//! | `decouple --account` | a file for each rank | `account` |
//! | a bench | rows.json | [`rows`]; `benches` for earlier releases |
//!
//! Each source of noise yields the rows of [`losses`], and predicts large jobs by [`crate::loss`]. [`page`], [`table`] and
//! [`picture`] show all figures, and [`command`] finds the source of a path.

mod account;
mod benches;
pub mod command;
pub mod folder;
pub mod interval;
pub mod load;
pub mod losses;
pub mod machines;
pub mod meter;
pub mod page;
pub mod picture;
pub mod quanta;
mod recordings;
pub mod rows;
pub mod slowdown;
pub mod system;
pub mod table;
