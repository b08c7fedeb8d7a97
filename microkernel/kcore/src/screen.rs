//! Text on the screen that the boot loader reported (Multiboot2, 3.6.12).
//!
//! Reading a screen's memory is very slow, so the text does not scroll. It goes on at the top, and an empty line marks
//! its end.

use font8x8::legacy::BASIC_LEGACY;

use crate::bytes::{u32_at, u64_at};

/// Pixels of a character. Each line of the font is drawn twice.
pub const WIDTH: usize = 8;
pub const HEIGHT: usize = 16;
/// Grey on black, in a cell of a text screen.
const GREY: u16 = 0x0700;

/// Writes two bytes at an even offset below [`Screen::bytes`].
pub type Store<'a> = dyn FnMut(usize, u16) + 'a;

pub struct Screen {
    pub address: u64,
    /// Bytes of a line of pixels, or of characters.
    pitch: usize,
    /// Bytes of a pixel; 0: a text screen.
    depth: usize,
    columns: usize,
    rows: usize,
    column: usize,
    row: usize,
}

impl Screen {
    /// `None`: there is no screen, or its colours come from a palette.
    pub fn new(tag: &[u8; 24]) -> Option<Self> {
        let [pitch, width, height] = [8, 12, 16].map(|at| u32_at(tag, at).unwrap_or(0) as usize);
        let (depth, columns, rows, line) = match (tag[21], tag[20]) {
            (1, bits @ (15 | 16 | 24 | 32)) => {
                let depth = usize::from(bits.div_ceil(8));
                (depth, width / WIDTH, height / HEIGHT, width * depth)
            }
            (2, 16) => (0, width, height, width * 2),
            _ => return None,
        };
        let address = u64_at(tag, 0)?;
        let is_sound =
            address != 0 && (address | pitch as u64).is_multiple_of(2) && line <= pitch && pitch.max(height) < 1 << 16;
        let screen = Self { address, pitch, depth, columns, rows, column: 0, row: 0 };
        (is_sound && columns > 0 && rows > 2).then_some(screen)
    }

    pub fn bytes(&self) -> usize {
        self.rows * self.row_bytes()
    }

    fn row_bytes(&self) -> usize {
        if self.depth == 0 { self.pitch } else { self.pitch * HEIGHT }
    }

    pub fn clear(&mut self, store: &mut Store) {
        (0..self.rows).for_each(|row| self.clear_row(row, store));
        (self.column, self.row) = (0, 0);
    }

    fn clear_row(&self, row: usize, store: &mut Store) {
        let blank = if self.depth == 0 { GREY | u16::from(b' ') } else { 0 };
        (row * self.row_bytes()..(row + 1) * self.row_bytes()).step_by(2).for_each(|at| store(at, blank));
    }

    pub fn put(&mut self, byte: u8, store: &mut Store) {
        if breaks(&mut self.column, self.columns, byte) {
            self.row = (self.row + 1) % self.rows;
            self.clear_row((self.row + 1) % self.rows, store);
        }
        if byte == b'\n' {
            return;
        }
        let byte = if byte.is_ascii_graphic() { byte } else { b' ' };
        let (top, column) = (self.row * self.row_bytes(), self.column - 1);
        if self.depth == 0 {
            return store(top + 2 * column, GREY | u16::from(byte));
        }
        for line in 0..HEIGHT {
            // White has all bits set, wherever the colours lie in a pixel.
            let lit = |at: usize| u16::from(BASIC_LEGACY[usize::from(byte)][line / 2] >> (at / self.depth) & 1) * 0xff;
            for at in (0..WIDTH * self.depth).step_by(2) {
                store(top + line * self.pitch + column * WIDTH * self.depth + at, lit(at) | lit(at + 1) << 8);
            }
        }
    }

    /// Shows as much of the end of a text as fits, in its order, with room for one more line.
    pub fn show_end(&mut self, mut text: impl Iterator<Item = u8> + Clone, store: &mut Store) {
        let (columns, mut column) = (self.columns, 0);
        let rows = text.clone().filter(|&byte| breaks(&mut column, columns, byte)).count();
        column = 0;
        for _ in 0..rows.saturating_sub(self.rows - 3) {
            text.find(|&byte| breaks(&mut column, columns, byte));
        }
        self.clear(store);
        self.column = column;
        text.for_each(|byte| self.put(byte, store));
    }
}

/// Counts a character in a row that has `column` of them. True: a new row has begun.
fn breaks(column: &mut usize, columns: usize, byte: u8) -> bool {
    let is_new = byte == b'\n' || *column == columns;
    *column = if is_new { 0 } else { *column } + usize::from(byte != b'\n');
    is_new
}

#[cfg(test)]
mod tests {
    use super::*;

    fn screen(pitch: u32, width: u32, height: u32, bits: u8, kind: u8) -> Option<Screen> {
        let numbers = [pitch, width, height].map(u32::to_le_bytes).concat();
        Screen::new(&[&0xb8000u64.to_le_bytes()[..], &numbers, &[bits, kind, 0, 0]].concat().try_into().unwrap())
    }

    fn rows_after(work: impl FnOnce(&mut Screen, &mut Store)) -> Vec<String> {
        let mut cells = [b'?'; 4 * 6];
        work(&mut screen(8, 4, 6, 16, 2).unwrap(), &mut |at, cell| cells[at / 2] = cell as u8);
        cells.chunks(4).map(|row| String::from_utf8_lossy(row).trim_end().to_owned()).collect()
    }

    #[test]
    fn text_goes_on_at_the_top_and_an_empty_line_marks_its_end() {
        let rows = rows_after(|screen, store| {
            screen.clear(store);
            b"1\n2\n3\n4\nabcd\nlonger".iter().for_each(|&byte| screen.put(byte, store));
        });
        assert_eq!(rows, ["er", "", "3", "4", "abcd", "long"]);
    }

    #[test]
    fn the_end_of_a_long_text_is_shown_in_its_order() {
        let rows = rows_after(|screen, store| screen.show_end(b"1\n2\n3\n4\n5\nreason\n".iter().copied(), store));
        assert_eq!(rows, ["5", "reas", "on", "", "", ""]);
    }

    #[test]
    fn no_screen_is_written_beyond_its_memory() {
        let mut random = fastrand::Rng::with_seed(4);
        let mut sound = 0;
        for _ in 0..if cfg!(miri) { 20 } else { 2000 } {
            let (bits, kind) = [(32, 1), (24, 1), (15, 1), (16, 2), (8, 0)][random.usize(..5)];
            let Some(mut screen) = screen(random.u32(..200), random.u32(..50), random.u32(..90), bits, kind) else {
                continue;
            };
            let bytes = screen.bytes();
            (0..200).for_each(|_| screen.put(random.u8(..), &mut |at, _| assert!(at % 2 == 0 && at + 2 <= bytes)));
            sound += 1;
        }
        assert!(sound > 0);
    }
}
