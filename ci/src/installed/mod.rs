//! Tacet as a site gets it: the packages, systemd, Slurm and the guides.

mod foreign;
pub mod guides;
pub mod hosts;
pub mod io_node;
pub mod key_manager;
pub mod lab;
pub mod libraries;
pub mod make;
pub mod packages;
mod prebuilt;
pub mod site;
pub mod slurm;
pub mod software;
