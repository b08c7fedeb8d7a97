//! Sets of tasks or ranks. Workers take and steal neighbouring tasks, so a million tasks are a few ranges.

use std::ops::Range;

use rangemap::RangeSet;
use serde::{Deserialize, Serialize};

/// A set of numbers below `u32::MAX`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Set(RangeSet<u32>);

impl Set {
    /// The numbers below `end`.
    pub fn below(end: u32) -> Self {
        Self((end > 0).then_some(0..end).into_iter().collect())
    }

    /// How many numbers the set has.
    pub fn len(&self) -> u32 {
        self.0.iter().map(|range| range.end - range.start).sum()
    }

    /// Whether the set has no number.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the set has `number`.
    pub fn contains(&self, number: u32) -> bool {
        self.0.contains(&number)
    }

    /// The numbers, rising.
    pub fn iter(&self) -> impl Iterator<Item = u32> {
        self.0.iter().flat_map(Range::clone)
    }

    /// The lowest number from `number` on that is not in the set.
    pub fn first_gap(&self, number: u32) -> u32 {
        self.0.get(&number).map_or(number, |range| range.end)
    }

    /// Adds a number.
    pub fn insert(&mut self, number: u32) {
        self.0.insert(number..number + 1);
    }

    pub(crate) fn ranges(&self) -> impl Iterator<Item = Range<u32>> {
        self.0.iter().cloned()
    }

    pub(crate) fn remove(&mut self, number: u32) {
        self.0.remove(number..number + 1);
    }

    pub(crate) fn add_all(&mut self, other: &Self) {
        self.0.extend(other.0.iter().cloned());
    }

    pub(crate) fn remove_all(&mut self, other: &Self) {
        other.0.iter().for_each(|range| self.0.remove(range.clone()));
    }

    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        other.0.iter().any(|range| self.0.overlaps(range))
    }

    pub(crate) fn pop_first(&mut self) -> Option<u32> {
        let first = self.0.first()?.start;
        self.remove(first);
        Some(first)
    }

    /// Takes out the numbers that `wanted` has too.
    pub(crate) fn take_common(&mut self, wanted: &Self) -> Self {
        let parts = wanted
            .0
            .iter()
            .flat_map(|range| self.0.overlapping(range).map(|own| own.start.max(range.start)..own.end.min(range.end)));
        let common = Self(parts.collect());
        self.remove_all(&common);
        common
    }

    /// Takes out the `count` highest numbers, or all numbers if there are fewer.
    pub(crate) fn take_last(&mut self, mut count: u32) -> Self {
        let mut taken = Self::default();
        while count > 0
            && let Some(last) = self.0.last()
        {
            let part = last.start.max(last.end.saturating_sub(count))..last.end;
            count -= part.end - part.start;
            self.0.remove(part.clone());
            taken.0.insert(part);
        }
        taken
    }
}

impl FromIterator<u32> for Set {
    fn from_iter<I: IntoIterator<Item = u32>>(numbers: I) -> Self {
        Self(numbers.into_iter().map(|number| number..number + 1).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_taken_across_ranges() {
        let mut set = Set::from_iter([1, 2, 3, 7, 8, 12]);
        assert_eq!(set.take_last(4), Set::from_iter([3, 7, 8, 12]));
        assert_eq!(set.take_common(&Set::from_iter([0, 2, 3])), Set::from_iter([2]));
        assert_eq!(set.take_last(9), Set::from_iter([1]));
        assert!(set.is_empty());
    }
}
