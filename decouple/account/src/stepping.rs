//! The length of a program's steps, for a forecast. The input is the file that waits.c writes.

use crate::median;
use crate::waits::{Step, Wait};
use std::collections::{BTreeMap, BTreeSet};

/// With fewer steps a program has none to speak of.
const LEAST_STEPS: usize = 20;
/// The run is cut into so many parts, whose scatter gives its cost an interval.
const PARTS: usize = 8;
/// A wait ends no step of its own if its work is so many times shorter than the program's main work.
const IN_A_ROW: u64 = 10;

/// The steps of one run.
#[derive(Clone, Debug, PartialEq)]
pub struct Stepping {
    pub ranks: u64,
    /// The mean step. Waits in a row count as one, and the program's set-up is left out.
    pub step_ns: f64,
    /// For equal parts of the last steps: the time from the first wait to the last, at that part's pace.
    pub parts_ns: Vec<f64>,
}

/// The steps that the program repeats. The first one at each place can include a set-up.
fn regular(waits: &[Wait]) -> Vec<Step> {
    let (steps, mut seen) = (waits.array_windows().map(|[one, next]| next.step_after(*one)), BTreeSet::new());
    steps.filter(|step| !seen.insert(step.place)).collect()
}

/// The number of steps whose work is not negligible.
fn count_main(steps: &[Step]) -> usize {
    let mut places = BTreeMap::<_, Vec<u64>>::new();
    steps.iter().for_each(|step| places.entry(step.place).or_default().push(step.arrival - step.begin));
    let places = Vec::from_iter(places.into_values().map(|works| (works.len(), median(works))));
    let main =
        places.iter().max_by_key(|(count, work)| work.saturating_mul(*count as u64)).map_or(0, |(_, work)| *work);
    places.iter().filter(|(_, work)| *work >= main / IN_A_ROW).map(|(count, _)| count).sum()
}

impl Stepping {
    /// The rank with the most waits gives the steps. The error tells the user why there is no forecast.
    pub fn read(file: &[u8]) -> Result<Self, String> {
        let words = Vec::from_iter(file.as_chunks().0.iter().map(|bytes| u64::from_le_bytes(*bytes)));
        let (mut rest, mut ranks) = (words.as_chunks().0, Vec::new());
        while let [[ticks, ns, count], later @ ..] = rest {
            let (waits, later) = later.split_at_checked(*count as usize).ok_or("the file of its steps is damaged")?;
            ranks.push((*ticks as f64, *ns as f64, waits));
            rest = later;
        }
        let (ticks, ns, waits) = ranks.iter().copied().max_by_key(|rank| rank.2.len()).unwrap_or_default();
        let steps = regular(&Vec::from_iter(waits.iter().map(|&[begin, end, site]| Wait { begin, end, site })));
        let mean =
            |steps: &[Step]| steps.iter().map(|step| (step.end - step.begin) as f64).sum::<f64>() / steps.len() as f64;
        if steps.len() < LEAST_STEPS || ticks == 0.0 {
            return Err(format!(
                "the program has no steps. It has repeated {} waits for other ranks in a shared MPI library, and a forecast needs \
                 {LEAST_STEPS}",
                steps.len()
            ));
        }
        let parts = Vec::from_iter(
            (0..PARTS).map(|part| mean(&steps[part * steps.len() / PARTS..(part + 1) * steps.len() / PARTS])),
        );
        let scale = ns * PARTS as f64 / parts.iter().sum::<f64>();
        Ok(Self {
            ranks: ranks.len() as u64,
            step_ns: mean(&steps) * ns / ticks * steps.len() as f64 / count_main(&steps) as f64,
            parts_ns: parts.iter().map(|part| part * scale).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A rank's part of the file, from each wait's site and the work before it. A wait takes 10 ticks, and a tick 2 ns.
    fn rank(steps: impl Iterator<Item = (u64, u64)>) -> Vec<u8> {
        let (mut now, mut waits) = (0, Vec::new());
        for (site, work) in steps {
            now += work + 10;
            waits.push([now - 10, now, site]);
        }
        let ticks = now - waits[0][1];
        [[ticks, 2 * ticks, waits.len() as u64]].into_iter().chain(waits).flatten().flat_map(u64::to_le_bytes).collect()
    }

    #[test]
    fn neither_a_set_up_nor_reductions_in_a_row_change_the_step() {
        let solver = [(2, 970), (3, 0), (4, 0)].into_iter().cycle().take(3001);
        let file = [rank([(1, 5)].into_iter()), rank([(1, 5), (4, 90_000_000)].into_iter().chain(solver))].concat();
        let stepping = Stepping::read(&file).unwrap();
        assert!(stepping.ranks == 2 && (stepping.step_ns - 2000.0).abs() < 1.0, "{stepping:?}");
    }

    #[test]
    fn few_waits_and_a_damaged_file_give_no_step() {
        let file = rank(std::iter::repeat_n((1, 5), 21));
        for (file, reason) in [(&[][..], "repeated 0 waits"), (&file, "repeated 19 waits"), (&file[..99], "damaged")] {
            assert!(Stepping::read(file).unwrap_err().contains(reason));
        }
    }
}
