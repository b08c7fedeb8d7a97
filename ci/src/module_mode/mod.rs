//! The module beside Debian's kernels.

pub mod actors;
pub mod broadcast;
pub mod busybox;
pub mod guard;
pub mod hypervisors;
pub mod isolation;
pub mod kernels;
pub mod module;
pub mod nested;
pub mod node;
pub mod rigged;
pub mod trial;
