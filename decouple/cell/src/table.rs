//! The table that says at each moment which gangs have their cores.
//!
//! The gang with the earliest deadline goes first, with all its cores at once. Gangs that fill get the cores that are
//! left. The table repeats, and begins at each multiple of its length on the wall clock. So nodes with the same cells
//! and synchronised clocks switch together.

use std::collections::BTreeSet;

use anyhow::{Result, bail, ensure};
use serde::{Deserialize, Serialize};

use crate::cell::{Cell, Cells, Name, Time};

/// The longest table, in milliseconds.
const LONGEST: u32 = 60_000;
/// Gangs that fill the same cores take turns of at most so many milliseconds.
const FILL: u32 = 100;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Slot {
    end_ms: u32,
    gangs: BTreeSet<Name>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Table(Vec<Slot>);

struct Gang<'a> {
    name: &'a Name,
    cell: &'a Cell,
    /// The time that the gang has had: in its present period, or in the whole table if it fills.
    had: u32,
}

impl Gang<'_> {
    /// The end of the period that `now` is in, and the time that the gang still needs until then.
    fn due(&self, now: u32) -> Option<(u32, u32)> {
        let Time::Periodic { period_ms, active_ms } = self.cell.time else { return None };
        Some((now - now % period_ms + period_ms, active_ms - self.had))
    }
}

impl Table {
    /// Makes the table of all gangs that are not paused.
    pub fn of(cells: &Cells) -> Result<Self> {
        let is_gang = |(_, cell): &(_, &Cell)| cell.time != Time::Dedicated && !cell.held().is_empty();
        let mut gangs: Vec<Gang> =
            cells.iter().filter(is_gang).map(|(name, cell)| Gang { name, cell, had: 0 }).collect();
        let (length, mut now, mut slots) = (length(&gangs)?, 0, Vec::<Slot>::new());
        while now < length {
            gangs.sort_by_key(|gang| {
                gang.due(now).map_or((u32::MAX, gang.had, gang.name), |(end, _)| (end, 0, gang.name))
            });
            let (chosen, end_ms) = choose(&gangs, now, length);
            for gang in &mut gangs {
                gang.had += if chosen.contains(gang.name) { end_ms - now } else { 0 };
                match gang.due(now) {
                    Some((deadline, 0)) if deadline == end_ms => gang.had = 0,
                    Some((deadline, lack)) if deadline == end_ms => {
                        bail!("{} would lack {lack} ms at {end_ms} ms of the table:{}", gang.name, listed(cells))
                    }
                    _ => {}
                }
            }
            match slots.last_mut() {
                Some(last) if last.gangs == chosen => last.end_ms = end_ms,
                _ => slots.push(Slot { end_ms, gangs: chosen }),
            }
            now = end_ms;
        }
        if let Some(starved) = gangs.iter().find(|gang| gang.cell.time == Time::Fill && gang.had == 0) {
            bail!("no time would be left for {}:{}", starved.name, listed(cells));
        }
        Ok(Self(slots))
    }

    /// The gangs that run at a moment (milliseconds since 1970), and for how many more milliseconds.
    pub fn at(&self, moment: u128) -> Option<(&BTreeSet<Name>, u32)> {
        let now = (moment % u128::from(self.0.last()?.end_ms)) as u32;
        let slot = &self.0[self.0.partition_point(|slot| slot.end_ms <= now)];
        Some((&slot.gangs, slot.end_ms - now))
    }
}

/// The least common multiple of the periods, with room for a turn of each gang that fills.
fn length(gangs: &[Gang]) -> Result<u32> {
    let mut length = 1;
    for (period, _) in gangs.iter().filter_map(|gang| gang.due(0)) {
        let common = (length..=LONGEST).step_by(length as usize).find(|multiple| multiple.is_multiple_of(period));
        ensure!(
            common.is_some(),
            "the periods repeat only after more than {LONGEST} ms: choose multiples of each other"
        );
        length = common.unwrap_or(length);
    }
    let fillers = gangs.iter().filter(|gang| gang.cell.time == Time::Fill).count() as u32;
    Ok(match gangs.len() as u32 {
        0 => 0,
        all if all == fillers => FILL * fillers,
        _ => length * fillers.max(1),
    })
}

/// Gives cores to the gangs in their order. Returns those that run, and when that must be decided again.
fn choose(gangs: &[Gang], now: u32, length: u32) -> (BTreeSet<Name>, u32) {
    let (mut taken, mut chosen, mut end) = (BTreeSet::new(), BTreeSet::new(), length);
    for gang in gangs {
        let (deadline, wanted) = gang.due(now).unwrap_or((length, FILL));
        end = end.min(deadline);
        if wanted > 0 && gang.cell.cores.iter().all(|core| !taken.contains(core)) {
            taken.extend(gang.cell.cores.iter().copied());
            chosen.insert(gang.name.clone());
            end = end.min(now + wanted);
        }
    }
    (chosen, end)
}

fn listed(cells: &Cells) -> String {
    let gangs = cells.iter().filter(|(_, cell)| cell.time != Time::Dedicated && cell.pause.is_none());
    gangs.map(|(name, cell)| format!("\n  {name:12} cores {:8} {}", cores::list(&cell.cores), cell.time)).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn cells(gangs: &[(&[u32], Time)]) -> Cells {
        let cell = |(cores, time): &(&[u32], Time)| Cell { cores: cores.to_vec(), time: *time, ..Cell::default() };
        ('a'..).map(|name| name.to_string().parse().unwrap()).zip(gangs.iter().map(cell)).collect()
    }

    fn periodic(active_ms: u32, period_ms: u32) -> Time {
        Time::Periodic { period_ms, active_ms }
    }

    fn slots(gangs: &[(&[u32], Time)]) -> String {
        let slot =
            |slot: &Slot| format!("{}<{} ", slot.gangs.iter().map(Name::to_string).collect::<String>(), slot.end_ms);
        Table::of(&cells(gangs)).map_or_else(|error| error.to_string(), |table| table.0.iter().map(slot).collect())
    }

    #[test]
    fn the_earliest_deadline_goes_first_and_fillers_take_the_rest() {
        let gangs: [(&[u32], _); 3] = [(&[1, 2], periodic(100, 200)), (&[2], periodic(20, 100)), (&[1], Time::Fill)];
        assert_eq!(slots(&gangs), "bc<20 a<120 bc<140 c<200 ");
        assert_eq!(slots(&[(&[1], Time::Fill), (&[1], Time::Fill)]), "a<100 b<200 ");
    }

    #[test]
    fn gangs_that_do_not_fit_are_shown() {
        assert_eq!(
            slots(&[(&[1, 2], periodic(150, 200)), (&[2], periodic(100, 200))]),
            "b would lack 50 ms at 200 ms of the table:\n  a            cores 1-2      150 of 200 ms\n  \
             b            cores 2        100 of 200 ms"
        );
        assert!(slots(&[(&[1], periodic(50, 50)), (&[1], Time::Fill)]).starts_with("no time would be left for b"));
        assert!(slots(&[(&[1], periodic(10, 997)), (&[2], periodic(10, 991))]).starts_with("the periods repeat only"));
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(37), ..ProptestConfig::default() })]

        /// On one core, earliest deadline first also takes every set of gangs that needs at most all of the time.
        #[test]
        fn no_core_has_two_gangs_and_each_gang_has_its_time_in_each_period(
            wishes in prop::collection::vec((0..3u32, 1..3u32, 1..40u32, prop::sample::select(vec![40u32, 60, 120])), 1..5),
        ) {
            let cores: Vec<Vec<u32>> = wishes.iter().map(|&(first, count, ..)| (first..first + count).collect()).collect();
            let times = wishes.iter().map(|&(.., active, period)| periodic(active, period));
            let cells = cells(&cores.iter().map(Vec::as_slice).zip(times).collect::<Vec<_>>());
            let Ok(table) = Table::of(&cells) else {
                let is_one_queue = cores.iter().all(|own| own.contains(&cores[0][0]));
                prop_assert!(!is_one_queue || wishes.iter().map(|&(.., active, period)| active * 120 / period).sum::<u32>() > 120);
                return Ok(());
            };
            for moment in 0..120 {
                let used: Vec<u32> = table.at(moment).unwrap().0.iter().flat_map(|name| cells[name].cores.clone()).collect();
                prop_assert_eq!(used.iter().collect::<BTreeSet<_>>().len(), used.len());
            }
            for (name, &(.., active, period)) in cells.keys().zip(&wishes) {
                for start in (0..120).step_by(period as usize) {
                    let had = (start..start + period).filter(|&moment| table.at(moment.into()).unwrap().0.contains(name));
                    prop_assert_eq!(had.count() as u32, active);
                }
            }
        }
    }
}
