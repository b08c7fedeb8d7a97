//! AMD-Vi. (Sections are those of AMD's I/O Virtualization Technology (IOMMU) Specification, 48882, revision 3.10.)

mod event;
#[cfg(target_os = "none")]
mod setup;
pub mod tables;
#[cfg(target_os = "none")]
mod unit;

#[cfg(target_os = "none")]
pub use setup::set_up;
#[cfg(target_os = "none")]
pub use unit::Unit;
