//! Performance counters of the processor and the system, as far as perf_event provides them for
//! this thread.

use perf_event::events::{Cache, CacheId, CacheOp, CacheResult, Event, Hardware, Software};
use perf_event::{Builder, Counter};

/// Counters of the thread that opened them.
pub struct Counters {
    open: Vec<(&'static str, Counter)>,
    missing: Vec<&'static str>,
}

impl Counters {
    /// Opens the available counters. A virtual machine often has none of the processor's, and a
    /// system may refuse all.
    pub fn open() -> Self {
        let misses = |which| Cache { which, operation: CacheOp::READ, result: CacheResult::MISS };
        let mut counters = Counters { open: Vec::new(), missing: Vec::new() };
        // So few that each gets its own register.
        counters.add("cycles", Hardware::CPU_CYCLES);
        counters.add("instructions", Hardware::INSTRUCTIONS);
        counters.add("L1d misses", misses(CacheId::L1D));
        counters.add("L1i misses", misses(CacheId::L1I));
        counters.add("page faults", Software::PAGE_FAULTS);
        counters.add("context switches", Software::CONTEXT_SWITCHES);
        counters
    }

    fn add(&mut self, name: &'static str, event: impl Event) {
        // A pinned counter fails rather than take turns with others, which would give a part of the count.
        let opened = Builder::new(event).pinned(true).build().and_then(|mut counter| {
            counter.enable()?;
            counter.read()?;
            Ok(counter)
        });
        match opened {
            Ok(counter) => self.open.push((name, counter)),
            Err(_) => self.missing.push(name),
        }
    }

    pub fn names(&self) -> Vec<&'static str> {
        self.open.iter().map(|(name, _)| *name).collect()
    }

    /// Counters that this system does not have or does not allow.
    pub fn missing(&self) -> &[&'static str] {
        &self.missing
    }

    /// The counts so far, in the order of the names. A counter that has lost its register has no count.
    pub fn read(&mut self) -> Vec<Option<u64>> {
        self.open.iter_mut().map(|(_, counter)| counter.read().ok()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_counter_is_there_or_said_to_be_missing_and_counts_only_go_up() {
        let mut counters = Counters::open();
        assert_eq!(counters.names().len() + counters.missing().len(), 6);
        let before = counters.read();
        // malloc may serve up to 32 MiB from pages that an earlier test has touched.
        let touched = std::hint::black_box(vec![1u8; 1 << 26]);
        let after = counters.read();
        assert!(before.iter().zip(&after).all(|(before, after)| before <= after), "{}", touched.len());
        if let Some(faults) = counters.names().iter().position(|name| *name == "page faults") {
            assert!(after[faults] > before[faults]);
        }
    }
}
