//! Sets of cores.

use crate::MAX_CORES;

/// A set of cores: bit c % 64 of word c / 64 stands for core c.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CoreSet {
    pub words: [u64; 16],
}

const _: () = assert!(16 * 64 == MAX_CORES);

impl CoreSet {
    /// The cores below `count`.
    pub fn first(count: usize) -> Self {
        (0..count).collect()
    }

    /// Whether the set has this core. Numbers from [`MAX_CORES`] on are in no set.
    pub fn contains(&self, core: usize) -> bool {
        self.words.get(core / 64).is_some_and(|word| word >> (core % 64) & 1 != 0)
    }

    pub fn count(&self) -> usize {
        self.words.iter().map(|word| word.count_ones() as usize).sum()
    }
}

/// # Panics
/// If a number is [`MAX_CORES`] or more.
impl FromIterator<usize> for CoreSet {
    fn from_iter<I: IntoIterator<Item = usize>>(cores: I) -> Self {
        let mut set = Self::default();
        for core in cores {
            set.words[core / 64] |= 1 << (core % 64);
        }
        set
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_has_the_cores_that_it_was_made_of() {
        let cores = [0, 5, 63, 64, 127, 200, 255, 256, 1023];
        let set: CoreSet = cores.into_iter().collect();
        assert!((0..2 * MAX_CORES).all(|core| set.contains(core) == cores.contains(&core)));
        assert_eq!(set.count(), cores.len());
        assert_eq!(CoreSet::first(65).words[..3], [u64::MAX, 1, 0]);
        assert_eq!(CoreSet::first(MAX_CORES).count(), MAX_CORES);
    }
}
