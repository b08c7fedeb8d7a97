//! Page tables that have only some pages of other tables.

use core::ops::Range;

use super::{ADDRESS, LARGE, NoMemory, PAGE, PRESENT, Tables, WRITABLE, index, path_to, span};

/// Maps `addresses` in `to` as they are mapped in `from`, in small pages. Gaps stay gaps.
pub fn excerpt(
    (from, from_root): (&impl Tables, u64),
    (to, to_root): (&mut impl Tables, u64),
    addresses: Range<u64>,
) -> Result<(), NoMemory> {
    for address in addresses.step_by(PAGE as usize) {
        let (_, level, entry) = path_to(from, from_root, address);
        if entry & PRESENT == 0 {
            continue;
        }
        let mut table = to_root;
        for i in [3, 2, 1].map(|level| index(address, level)) {
            if to.read(table, i) == 0 {
                let new = to.allocate().ok_or(NoMemory)?;
                to.write(table, i, new | PRESENT | WRITABLE);
            }
            table = to.read(table, i) & ADDRESS;
        }
        to.write(table, index(address, 0), (entry & !LARGE) + address % span(level));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::tests::Fake;
    use super::super::{NO_EXECUTE, cover};
    use super::*;

    #[test]
    fn a_part_of_a_large_page_comes_without_its_neighbours() {
        const DIRECT: u64 = 0xffff_8000_0000_0000;
        let ((mut from, from_root), (mut to, root)) = (Fake::new(2), Fake::new(3));
        cover(&mut from, from_root, 0x20_0000..0x40_0000, NO_EXECUTE).unwrap();
        excerpt((&from, from_root), (&mut to, root), DIRECT + 0x3f_f000..DIRECT + 0x40_1000).unwrap();
        let entries = [0x3f_e000, 0x3f_f000, 0x40_0000].map(|page| path_to(&to, root, DIRECT + page).2);
        assert_eq!(entries, [0, 0x3f_f000 | NO_EXECUTE | PRESENT, 0]);
    }
}
