//! Sums of floating-point numbers that do not depend on the order of their terms.
//!
//! A term is cut into digits of 64 bits at fixed places of the whole range of `f64`. A sum adds each place by itself
//! in an integer, and keeps the two highest places that any term has reached. No carry passes between places before
//! the end, so dropping a low place early or late gives the same bits. A term loses less than 2^-64 of the largest
//! term.

use serde::{Deserialize, Serialize};

/// The exponent of the lowest bit that an `f64` can have.
const LOWEST: i32 = -1074;
const PLUS_INFINITY: u8 = 1;
const MINUS_INFINITY: u8 = 2;
const NOT_A_NUMBER: u8 = PLUS_INFINITY | MINUS_INFINITY;

/// A sum of up to 2^62 terms.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Sum {
    high: i128,
    low: i128,
    /// The place of `high`. The place of `low` is the one below.
    place: u8,
    /// The terms that are not finite.
    special: u8,
}

impl From<f64> for Sum {
    fn from(term: f64) -> Self {
        if !term.is_finite() {
            let infinity = if term > 0.0 { PLUS_INFINITY } else { MINUS_INFINITY };
            return Self { special: if term.is_nan() { NOT_A_NUMBER } else { infinity }, ..Self::default() };
        }
        let (exponent, fraction) = ((term.to_bits() >> 52) as u32 & 0x7ff, term.to_bits() & ((1 << 52) - 1));
        let (mantissa, shift) = if exponent == 0 { (fraction, 0) } else { (fraction | 1 << 52, exponent - 1) };
        let (digits, place) = (u128::from(mantissa) << (shift % 64), (shift / 64) as u8);
        let (digits, place) = if digits >> 64 == 0 { (digits << 64, place) } else { (digits, place + 1) };
        let signed = |digit: u64| if term < 0.0 { -i128::from(digit) } else { i128::from(digit) };
        Self { high: signed((digits >> 64) as u64), low: signed(digits as u64), place, special: 0 }
    }
}

impl Sum {
    /// Adds all terms of another sum.
    pub fn add(&mut self, other: Self) {
        let place = self.place.max(other.place);
        let digits = |sum: &Self| match place - sum.place {
            0 => (sum.high, sum.low),
            1 => (0, sum.high),
            _ => (0, 0),
        };
        let (own, others) = (digits(self), digits(&other));
        *self = Self { high: own.0 + others.0, low: own.1 + others.1, place, special: self.special | other.special };
    }

    /// The nearest `f64`.
    pub fn round(self) -> f64 {
        match self.special {
            0 => {}
            PLUS_INFINITY => return f64::INFINITY,
            MINUS_INFINITY => return f64::NEG_INFINITY,
            _ => return f64::NAN,
        }
        let (high, low) = (self.high + (self.low >> 64), self.low as u64);
        let exponent = LOWEST + 64 * i32::from(self.place);
        let (digits, exponent) = match i64::try_from(high) {
            Ok(_) => (high << 64 | i128::from(low), exponent - 64),
            // `high` has more bits than an `f64`. One more bit for all of `low` is enough to break a tie.
            Err(_) => (high << 1 | i128::from(low != 0), exponent - 1),
        };
        // The whole power of two may be out of range although the product is not.
        let power = |exponent: i32| f64::from_bits(((exponent + 1023) as u64) << 52);
        digits as f64 * power(exponent / 2) * power(exponent - exponent / 2)
    }
}

#[cfg(test)]
mod tests {
    use gossip_core::rng::Rng;

    use super::*;

    fn sum(terms: &[f64]) -> Sum {
        let mut sum = Sum::default();
        terms.iter().for_each(|&term| sum.add(term.into()));
        sum
    }

    #[test]
    fn two_terms_of_any_size_add_as_the_processor_adds_them() {
        let mut rng = Rng::new(1, 0);
        for _ in 0..100_000 {
            let first = f64::from_bits(rng.next());
            let second = first * (rng.unit() + 0.01) * if rng.below(2) == 0 { 1.0 } else { -1.0 };
            if first.is_finite() {
                assert_eq!(sum(&[first]).round(), first);
                assert_eq!(sum(&[first, second]).round(), first + second, "{first:e} + {second:e}");
            }
        }
    }

    #[test]
    fn neither_order_nor_grouping_changes_a_bit() {
        let mut rng = Rng::new(2, 0);
        let mut terms: Vec<f64> = (0..500).map(|_| (rng.unit() - 0.5) * 2f64.powi(rng.below(300) as i32)).collect();
        // The large terms cancel, so the result shows the digits that were dropped.
        terms.extend(terms.clone().iter().filter(|term| term.abs() > 1e70).map(|term| -term));
        let expected = sum(&terms).round();
        for _ in 0..100 {
            rng.shuffle(&mut terms);
            let (left, right) = terms.split_at(rng.below(500) as usize);
            let mut both = sum(left);
            both.add(sum(right));
            assert_eq!(both.round().to_bits(), expected.to_bits());
        }
    }

    #[test]
    fn small_terms_survive_large_ones_and_infinities_are_kept() {
        assert_eq!(sum(&[1e18, 1.0, -1e18]).round(), 1.0);
        assert_eq!(sum(&[0.1; 10_000]).round(), 1000.0);
        assert_eq!(sum(&[f64::MAX, f64::MAX, -f64::MAX]).round(), f64::MAX);
        assert_eq!(sum(&[1.0, f64::NEG_INFINITY]).round(), f64::NEG_INFINITY);
        assert!(sum(&[f64::INFINITY, f64::NEG_INFINITY]).round().is_nan());
    }
}
