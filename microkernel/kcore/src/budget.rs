//! The share of a core that its deputies may take while one of the core's own vCPUs waits for it.
//!
//! All deputies of a core have one account. They pay three units for each tick that a vCPU waits, and get two units for each
//! other tick. So they have at most two fifths of a busy core. The rest of half is for the switches, which nobody counts.

use core::cell::Cell;

/// The account holds this part of a second at most. That is enough for the ticks of all deputies, which come together.
const BURSTS_PER_SECOND: u64 = 5_000;
/// Each turn costs this part of a second, because a short turn takes more from the vCPU than its own length.
const SWITCHES_PER_SECOND: u64 = 500_000;
const PRICE: i64 = 3;
const GAIN: i64 = 2;

/// What a core does between two choices of its scheduler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Use {
    /// It runs another thread than a deputy, or none.
    Other = 0,
    /// It runs a deputy, and its vCPUs sleep.
    DeputyAlone,
    /// It runs a deputy, and a vCPU waits.
    DeputyFirst,
}

/// All-zero is the budget of a core that has had no deputy yet.
pub struct Budget {
    credit: Cell<i64>,
    /// The TSC from which on `present` holds.
    since: Cell<u64>,
    pub present: Cell<Use>,
}

impl Budget {
    /// Settles the account up to `now`. Returns the ticks since the last call, and whether the deputies must let a waiting
    /// vCPU run.
    pub fn settle(&self, now: u64, tsc_hz: u64) -> (u64, bool) {
        let ticks = now.saturating_sub(self.since.replace(now));
        let most = (tsc_hz / BURSTS_PER_SECOND) as i64 * PRICE;
        let rate = if self.present.get() == Use::DeputyFirst { -PRICE } else { GAIN };
        // A debt is bounded, too: a vCPU that spins for a deputy's lock lets that deputy run.
        self.credit.update(|credit| (credit + rate * ticks.min(tsc_hz) as i64).clamp(-2 * most, most));
        (ticks, self.credit.get() < 0)
    }

    /// Notes the scheduler's choice, after [`Self::settle`]. `is_switch`: the core changes its thread.
    pub fn begin(&self, next: Use, is_switch: bool, tsc_hz: u64) {
        self.present.set(next);
        if next == Use::DeputyFirst && is_switch {
            self.credit.update(|credit| credit - (tsc_hz / SWITCHES_PER_SECOND) as i64 * PRICE);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A tick is a nanosecond.
    const HZ: u64 = 1_000_000_000;
    const SLICE: u64 = 200_000;

    fn budget(credit: i64, present: Use) -> Budget {
        Budget { credit: credit.into(), since: 0.into(), present: present.into() }
    }

    /// The share of the deputies, if they always want the core for turns of up to `longest` ticks.
    fn share(seed: u64, longest: u64) -> f64 {
        let (budget, mut random) = (budget(0, Use::Other), fastrand::Rng::with_seed(seed));
        let (mut now, mut taken) = (HZ, 0);
        while now < HZ + HZ / 10 {
            let (ticks, is_spent) = budget.settle(now, HZ);
            taken += if budget.present.get() == Use::DeputyFirst { ticks } else { 0 };
            let (next, most) = if is_spent { (Use::Other, SLICE) } else { (Use::DeputyFirst, longest) };
            budget.begin(next, true, HZ);
            now += random.u64(1..=most);
        }
        taken as f64 / (now - HZ) as f64
    }

    #[test]
    fn deputies_get_two_fifths_of_a_busy_core_and_never_more() {
        for seed in 0..8 {
            for longest in [2_000, 20_000, SLICE] {
                let share = share(seed, longest);
                assert!(share < 0.41 && share > if longest == SLICE { 0.38 } else { 0.1 }, "{longest}: {share}");
            }
        }
    }

    #[test]
    fn work_on_an_idle_core_is_free() {
        assert_eq!(budget(-1, Use::DeputyAlone).settle(u64::MAX, HZ), (u64::MAX, false));
    }
}
