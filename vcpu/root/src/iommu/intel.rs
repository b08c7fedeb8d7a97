//! Intel's VT-d. (Chapters are those of its specification, revision 4.1.)

mod abilities;
mod record;
#[cfg(target_os = "none")]
mod setup;
pub mod tables;
#[cfg(target_os = "none")]
mod unit;

#[cfg(target_os = "none")]
pub use setup::set_up;
#[cfg(target_os = "none")]
pub use unit::{Unit, write_back};
