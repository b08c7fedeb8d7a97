//! `kcore::handshake`, `kcore::presence`, `kcore::visit` and the waiting part of the crate `kobj`, run by loom in every interleaving of two or three cores.
//!
//! The models run the kernel's own source text: its files are included here with other atomics and
//! locks. Only three things are modelled by hand: the rest of each core's path (the order in which
//! `sched.rs`, `vcpu.rs`, `resume.rs`, `decoupled.rs` and `shootdown.rs` call these files), user level, and
//! interrupts. A poke is a counter that the other core reads where its interrupts are open.
//!
//! The atomics are loom's, with the barriers of x86-64: a SeqCst exchange or store is a locked instruction, which is a full
//! fence; a load, and a store of another order, is a plain MOV (SDM vol. 3, 9.2.3; loom itself takes SeqCst for AcqRel).
#![cfg(test)]
#![allow(unexpected_cfgs, reason = "the included files have features that the models do without")]

mod atomic;
#[allow(dead_code, reason = "each model uses its part")]
#[path = "../../kcore/src/handshake.rs"]
mod handshake;
#[path = "../../kcore/src/permit.rs"]
mod permit;
#[allow(dead_code, reason = "each model uses its part")]
#[path = "../../kcore/src/presence.rs"]
mod presence;
#[allow(dead_code, reason = "each model uses its part")]
#[path = "../../kcore/src/visit.rs"]
mod visit;

// The object layer.
#[allow(dead_code, reason = "each model uses its part")]
#[path = "../../kobj/src/cspace.rs"]
mod cspace;
#[allow(dead_code, reason = "each model uses its part")]
#[path = "../../kobj/src/header.rs"]
mod header;
#[allow(dead_code, reason = "each model uses its part")]
#[path = "../../kobj/src/ipc.rs"]
mod ipc;
mod platform;
#[allow(dead_code, reason = "each model uses its part")]
#[path = "../../kobj/src/queue.rs"]
mod queue;
mod sync;
#[allow(dead_code, reason = "each model uses its part")]
#[path = "../../kobj/src/untyped.rs"]
mod untyped;
#[allow(dead_code, reason = "each model uses its part")]
#[path = "../../kobj/src/waiting.rs"]
mod waiting;

use header::{Header, Kind, Object, Ref};
use untyped::{Pages, Untyped, create_with};

mod decoupled;
mod deputy;
mod derivation;
mod link;
mod revocation;
mod rings;
mod shootdown;
mod stop;
mod vcpu;
mod waits;

/// Waits until `condition` holds; loom lets the other threads run meanwhile.
fn until(mut condition: impl FnMut() -> bool) {
    while !condition() {
        loom::thread::yield_now();
    }
}

/// Runs all interleavings with at most two preemptions, for models whose full set would take hours.
/// (Switches at a wait do not count as preemptions.)
fn with_few_preemptions(model: impl Fn() + Sync + Send + 'static) {
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = Some(2);
    builder.check(model);
}

/// Whether a model finds the mistake in `broken`: it must panic, by a failed assertion or a
/// deadlock.
fn fails(broken: impl Fn() + Sync + Send + 'static) -> bool {
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(move || with_few_preemptions(broken))).is_err()
}
