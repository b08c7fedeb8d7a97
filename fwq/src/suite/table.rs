//! The suite's table and CSV file: a row for each core, a column for each repetition.

use comfy_table::presets::UTF8_BORDERS_ONLY;
use comfy_table::{CellAlignment, Table};

use super::kernels::Room;
use super::measure::{Block, Measured};

/// Extra time of the slowest over the fastest, in percent.
pub fn variation(times: &[u64]) -> f64 {
    let (least, most) = (times.iter().min().copied().unwrap_or(1), times.iter().max().copied().unwrap_or(1));
    100.0 * (most as f64 / least.max(1) as f64 - 1.0)
}

pub fn median(times: &[u64]) -> u64 {
    crate::stats::median(times.iter().copied()).expect("a core has repetitions")
}

/// The fewest and the most events of a repetition.
fn range(counts: &[u64]) -> String {
    counts.iter().min().zip(counts.iter().max()).map_or("not counted".into(), |(least, most)| format!("{least}-{most}"))
}

impl Block {
    /// The variation of the cores' medians: the difference between cores, without disturbances of
    /// single repetitions.
    fn between_cores(&self) -> f64 {
        variation(&self.rows.iter().map(|row| median(row.nanoseconds())).collect::<Vec<_>>())
    }

    fn text(&self) -> String {
        let mut text = format!("{}, {} rounds: milliseconds\ncore", self.kernel.name(), self.rounds);
        let repetitions = self.rows.first().map_or(0, |row| row.nanoseconds().len());
        text.extend((1..=repetitions).map(|repetition| format!(" {repetition:>8}")));
        for row in &self.rows {
            text += &format!("\n{:4}", row.core);
            text.extend(row.nanoseconds().iter().map(|time| format!(" {:8.3}", *time as f64 / 1e6)));
        }
        text + "\n\n"
    }
}

/// For the terminal.
pub fn text(measured: &Measured, room: Room) -> String {
    let Measured { blocks, missing } = measured;
    let mut text: String = blocks.iter().map(Block::text).collect();
    let mut table = Table::new();
    table.load_style(UTF8_BORDERS_ONLY);
    table.set_header(std::iter::once("variation, %").chain(blocks.iter().map(|block| block.kernel.name())));
    for (index, row) in blocks.first().map_or(&[][..], |block| &block.rows).iter().enumerate() {
        let cells = blocks.iter().map(|block| format!("{:.3}", variation(block.rows[index].nanoseconds())));
        table.add_row(std::iter::once(format!("core {}", row.core)).chain(cells));
        for (name, _) in row.figures.iter().filter(|(name, _)| name.ends_with("misses")) {
            let cells = blocks.iter().map(|block| range(block.rows[index].figure(name).unwrap_or_default()));
            table.add_row(std::iter::once(format!("  {name}, count")).chain(cells));
        }
    }
    let between = blocks.iter().map(|block| format!("{:.3}", block.between_cores()));
    table.add_row(std::iter::once("between cores".to_owned()).chain(between));
    for column in table.column_iter_mut().skip(1) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    let rounds: Vec<String> = blocks.iter().map(|block| format!("{}={}", block.kernel.name(), block.rounds)).collect();
    text += &format!(
        "{table}\nHow much longer a core's slowest repetition took than its fastest; between cores: the same of their medians.\n\
         Data: {} bytes, the cache has {}. The same work elsewhere: --rounds {}\n",
        room.data,
        room.cache,
        rounds.join(",")
    );
    if !missing.is_empty() {
        text += &format!("No performance counters here for: {}\n", missing.join(", "));
    }
    text
}

/// For other programs: times in nanoseconds, then the counters.
pub fn csv(measured: &Measured) -> String {
    let first = measured.blocks.first().and_then(|block| block.rows.first());
    let repetitions = first.map_or(0, |row| row.nanoseconds().len());
    let mut text = String::from("kernel,figure,core");
    text.extend((1..=repetitions).map(|repetition| format!(",{repetition}")));
    for block in &measured.blocks {
        for (name, _) in first.iter().flat_map(|row| &row.figures) {
            for row in &block.rows {
                let Some(values) = row.figure(name) else { continue };
                text += &format!("\n{},{name},{}", block.kernel.name(), row.core);
                text.extend(values.iter().map(|value| format!(",{value}")));
            }
        }
    }
    text + "\n"
}

#[cfg(test)]
mod tests {
    use super::super::kernels::Kind;
    use super::super::measure::Row;
    use super::*;

    fn measured() -> Measured {
        let row = |core, times: &[u64], cycles: &[u64]| Row {
            core,
            figures: vec![("ns", times.to_vec()), ("cycles", cycles.to_vec())],
        };
        let rows = vec![row(1, &[1_000_000, 1_010_000], &[5, 6]), row(3, &[2_000_000, 2_000_000], &[7, 8])];
        Measured { blocks: vec![Block { kernel: Kind::Dgemm, rounds: 40, rows }], missing: vec!["L1d misses"] }
    }

    #[test]
    fn a_core_varies_by_its_slowest_over_its_fastest_repetition() {
        assert_eq!(variation(&[200, 100, 150]), 100.0);
        let text = text(&measured(), Room { data: 9, cache: 10 });
        let row = |name: &str| text.lines().find(|line| line.contains(name)).unwrap_or_default().to_owned();
        assert!(row("core 1").contains(" 1.000") && row("core 3").contains(" 0.000"), "{text}");
        assert!(row("between cores").contains(" 100.000"), "{text}");
        assert!(text.contains("--rounds dgemm=40") && text.contains("here for: L1d misses"), "{text}");
    }

    #[test]
    fn misses_stand_below_the_variation_of_the_core_that_has_counted_them() {
        let mut measured = measured();
        measured.blocks[0].rows[0].figures.push(("L1i misses", vec![31, 17]));
        let text = text(&measured, Room { data: 9, cache: 10 });
        let below = text.lines().skip_while(|line| !line.contains("core 1")).nth(1).unwrap();
        assert!(below.contains("L1i misses") && below.contains(" 17-31"), "{text}");
        assert!(csv(&measured).ends_with("\ndgemm,L1i misses,1,31,17\n"));
    }

    #[test]
    fn a_row_of_the_file_is_a_core_and_a_column_a_repetition() {
        let expected = "kernel,figure,core,1,2\ndgemm,ns,1,1000000,1010000\ndgemm,ns,3,2000000,2000000\n\
                        dgemm,cycles,1,5,6\ndgemm,cycles,3,7,8\n";
        assert_eq!(csv(&measured()), expected);
    }
}
