//! The guest Linux, and the machines that it boots on.

pub mod boot;
pub mod cluster;
pub mod configuration;
pub mod crash;
pub mod defences;
pub mod devices;
pub mod driver;
pub mod firmware;
pub mod giant;
pub mod guest;
pub mod health;
pub mod install;
pub mod iommu;
pub mod lines;
pub mod servers;
pub mod smp;
pub mod torture;
