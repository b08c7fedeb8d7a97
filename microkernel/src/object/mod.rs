//! Kernel objects: what capabilities name. The layer below them, without hardware, is the crate `kobj`.

mod devices;
mod lender;
mod pair;
mod range;
mod task;
mod thread;

pub use kobj::{
    Allowed, CSpace, Capability, Header, Held, Kind, Lease, Object, Pages, Parent, Ref, Untyped, create, create_child,
    create_with,
};

pub use devices::{Cpu, IrqHandler, IrqSource, Log, Machine, claim_vector, handlers, handlers_of, reachable_core};
pub use kcore::handshake::State;
pub use lender::Lender;
pub use range::{Range, Recall};
pub use task::Task;
pub use thread::{Kind as ThreadKind, Place, Target, Thread};

pub type Endpoint = kobj::Endpoint<Thread>;
pub type Reply = kobj::Reply<Thread>;
pub type Notification = kobj::Notification<Thread>;
pub type Waiters = kobj::Waiters<Thread>;
pub type Waiting = kobj::Waiting<Thread>;
pub type Queue = kobj::Queue<Thread>;
