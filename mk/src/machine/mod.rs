//! The emulated machine: its cores, memory and devices, the system that it boots, and a job on it.

pub mod devices;
pub mod failure;
pub mod job;
pub mod kernel_log;
pub mod kvm;
pub mod names;
pub mod parallel;
pub mod qemu;
pub mod split;
pub mod system_table;
pub mod systems;
