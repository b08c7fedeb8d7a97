//! Cores ring a receiver while Linux passes its permit on and revokes it. (Linux's real side is upcalls/permit.c.)

use loom::sync::Mutex;
use loom::thread;
use std::sync::Arc;

use crate::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::SeqCst};
use crate::permit::ring;
use crate::{fails, until, with_few_preemptions};

const KEY: u64 = 7;
const RIGHT: u64 = KEY << 32 | 3;

struct Machine {
    /// The count of rings and the slot of each sender.
    links: [(AtomicU32, AtomicU64); 2],
    is_valid: Mutex<bool>,
    has_returned: AtomicBool,
}

impl Machine {
    /// A ring that misses its slot goes to Linux, which fills the slot for the next one.
    fn send(&self, core: usize) {
        let (rings, slot) = &self.links[core];
        let interrupt = |_| assert!(!self.has_returned.load(SeqCst), "an interrupt after the revocation");
        if !ring(rings, slot, KEY, interrupt) {
            let is_valid = self.is_valid.lock().unwrap();
            if *is_valid {
                slot.store(RIGHT, SeqCst);
            }
        }
    }

    fn revoke(&self, waits: bool) {
        let mut is_valid = self.is_valid.lock().unwrap();
        *is_valid = false;
        for (rings, slot) in &self.links {
            slot.swap(0, SeqCst);
            let seen = rings.load(SeqCst);
            until(|| !waits || seen.is_multiple_of(2) || rings.load(SeqCst) != seen);
        }
        self.has_returned.store(true, SeqCst);
    }
}

/// Core 0 has the right in its slot, and core 1 has only the descriptor.
fn revocation(senders: &[usize], waits: bool) {
    let links = [RIGHT, 0].map(|slot| (AtomicU32::new(0), AtomicU64::new(slot)));
    let machine = Arc::new(Machine { links, is_valid: Mutex::new(true), has_returned: AtomicBool::new(false) });
    let start = |&core| {
        let machine = machine.clone();
        thread::spawn(move || (0..=core).for_each(|_| machine.send(core)))
    };
    let cores = Vec::from_iter(senders.iter().map(start));
    machine.revoke(waits);
    cores.into_iter().for_each(|core| core.join().unwrap());
}

#[test]
fn no_core_interrupts_after_a_revocation_has_returned() {
    loom::model(|| revocation(&[0], true));
    loom::model(|| revocation(&[1], true));
    with_few_preemptions(|| revocation(&[0, 1], true));
}

#[test]
fn a_revocation_that_does_not_wait_is_found() {
    assert!(fails(|| revocation(&[0], false)));
}
