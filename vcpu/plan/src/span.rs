//! Spans of memory.

use core::ops::Range;

/// The parts of a span outside these holes. The holes may overlap and come in any order.
pub fn without(span: Range<u64>, holes: &[Range<u64>]) -> impl Iterator<Item = Range<u64>> {
    let mut start = span.start;
    core::iter::from_fn(move || {
        while start < span.end {
            let first =
                holes.iter().filter(|hole| hole.end > start && hole.start < hole.end).min_by_key(|hole| hole.start);
            let (end, next) = first.map_or((span.end, span.end), |hole| (hole.start.min(span.end), hole.end));
            let left = start..end;
            start = next;
            if !left.is_empty() {
                return Some(left);
            }
        }
        None
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::single_range_in_vec_init, reason = "lists with one span")]
    fn holes_are_left_out_wherever_they_lie() {
        let left = |holes: &[Range<u64>]| without(100..200, holes).collect::<Vec<_>>();
        assert_eq!(left(&[]), [100..200]);
        assert_eq!(left(&[150..160, 120..130]), [100..120, 130..150, 160..200]);
        assert_eq!(left(&[90..110, 105..120, 190..300, 0..50, 300..400]), [120..190]);
        assert_eq!(left(&[100..150, 150..200]), []);
        assert_eq!(left(&[50..250]), []);
        assert_eq!(left(&[200..210]), [100..200]);
        assert_eq!(without(5..5, &[]).count(), 0);
    }
}
