//! The parameters of the tasks: rows of values, from the command line, a table or standard input.

mod numbers;
mod rows;
mod table;
mod text;
mod totals;

use anyhow::{Context, ensure};
use csv::StringRecord;

use crate::arguments::Reading;
use crate::template::{Place, Template};
use table::Table;
pub use text::decode;

/// Commands that differ only in their parameters.
pub struct Parameters {
    /// The command.
    pub command: Template,
    /// The parameters, a row for each task.
    pub rows: Vec<StringRecord>,
    /// How a table was read, for people.
    pub layout: Option<String>,
    /// The places where the user may mean something else.
    pub warnings: Vec<String>,
    /// Whether a shell reads the values in its text as words.
    expands: bool,
}

impl Parameters {
    fn new(command: Template, rows: Vec<StringRecord>, reading: Reading) -> anyhow::Result<Self> {
        let expands = reading.shell_words;
        let place = |number: usize, row: &StringRecord| {
            row.position().map_or(format!("task {number}"), |at| format!("line {}", at.line()))
        };
        for (number, row) in (1..).zip(&rows) {
            command.check(row, reading).with_context(|| place(number, row))?;
        }
        let mut doubts =
            (1..).zip(&rows).filter_map(|(number, row)| Some((number, row, command.warning(row, expands)?)));
        let first = doubts.next().map(|(number, row, doubt)| match doubts.count() {
            0 => format!("{}: {doubt}", place(number, row)),
            more => format!("{} (and {more} more): {doubt}", place(number, row)),
        });
        Ok(Self { command, rows, layout: None, warnings: Vec::from_iter(first), expands })
    }

    /// The program and the arguments of a task.
    pub fn filled(&self, task: usize) -> Vec<String> {
        self.command.fill(&self.rows[task], self.expands)
    }

    /// A task for each value.
    ///
    /// # Errors
    /// If the values do not fit the command.
    pub fn list<'a>(
        command: &Template<Place>,
        values: impl Iterator<Item = &'a str>,
        reading: Reading,
    ) -> anyhow::Result<Self> {
        let rows = values.map(|value| StringRecord::from(vec![if reading.trim { value.trim() } else { value }]));
        Self::new(command.bind(&[], 1)?, rows.collect(), reading)
    }

    /// A task for each line that is not blank.
    ///
    /// # Errors
    /// If there are no such lines, or they do not fit the command.
    pub fn lines(command: &Template<Place>, text: &str, reading: Reading) -> anyhow::Result<Self> {
        ensure!(
            !text.contains('\0'),
            "a line has a zero byte, which no argument of a program can have: give one value in each line"
        );
        // Blanks stay, because they may belong to the name of a file.
        let lines = text.lines().filter(|line| !line.trim().is_empty());
        let mut parameters = Self::list(command, lines, reading)?;
        if let Some(row) = parameters.rows.iter().find(|row| row[0].trim() != &row[0]) {
            let warning = format!("the line {:?} keeps its blanks. --trim removes them", &row[0]);
            parameters.warnings.push(warning);
        }
        ensure!(!parameters.rows.is_empty(), "there are no tasks");
        Ok(parameters)
    }

    /// A task for each row of a table.
    ///
    /// # Errors
    /// If the table is empty or ambiguous, or does not fit the command.
    pub fn table(command: &Template<Place>, text: &str, reading: Reading) -> anyhow::Result<Self> {
        let mut table = Table::read(text, &command.names(), reading)?;
        ensure!(!table.rows.is_empty(), "the table has no tasks");
        let command = command.bind(&table.names.iter().collect::<Vec<_>>(), table.width())?;
        let layout = Some(table.layout());
        numbers::check(&mut table.rows, &command.columns().collect::<Vec<_>>(), reading)?;
        Ok(Self { layout, ..Self::new(command, table.rows, reading)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::DecimalComma;

    fn command(word: &str) -> Template<Place> {
        Template::parse(&["x".into(), word.into()]).unwrap()
    }

    fn commands(parameters: &Parameters) -> Vec<String> {
        (0..parameters.rows.len()).map(|task| parameters.filled(task)[1].clone()).collect()
    }

    #[test]
    fn each_line_of_standard_input_is_a_value() {
        let parameters = Parameters::lines(&command("{}"), "a b \r\n\n \"c\", d\n  \n", Reading::default()).unwrap();
        assert_eq!(commands(&parameters), ["a b ", " \"c\", d"]);
    }

    /// The value that the second of three tasks gets, if its cell is in a column of numbers.
    fn second(word: &str, cell: &str, reading: Reading) -> Result<String, String> {
        let read = Parameters::table(&command(word), &format!("T;energy\n300;81\n310;{cell}\n320;79\n"), reading);
        read.map(|parameters| commands(&parameters).remove(1)).map_err(|error| format!("{error:#}"))
    }

    fn with(decimal_comma: Option<DecimalComma>, mixed_columns: bool) -> Reading {
        Reading { decimal_comma, mixed_columns, ..Reading::default() }
    }

    #[test]
    fn a_decimal_comma_that_a_task_would_see_needs_the_users_word() {
        let (keep, convert) = (Some(DecimalComma::Keep), Some(DecimalComma::Convert));
        for (value, converted) in [("80,5", "80.5"), ("-0,25", "-0.25"), ("1,5E-03", "1.5E-03"), ("1.234,5", "1234.5")]
        {
            for mixed_columns in [false, true] {
                let refusal = second("{energy}", value, with(None, mixed_columns)).unwrap_err();
                assert!(
                    refusal.starts_with(&format!("line 3: is {value} a number with a decimal comma?")),
                    "{refusal}"
                );
            }
            assert_eq!(second("{energy}", value, with(keep, false)), Ok(value.into()));
            assert_eq!(second("{energy}", value, with(convert, false)), Ok(converted.into()));
            assert_eq!(second("{T}", value, Reading::default()), Ok("310".into()));
        }
        assert_eq!(second("{energy}", "12,5 %", with(convert, true)), Ok("12.5 %".into()));
        assert!(second("{energy}", "1.250", with(convert, false)).unwrap_err().contains("may separate thousands"));
    }

    #[test]
    fn a_column_of_numbers_has_only_plain_numbers() {
        for cell in
            ["1,000,000", "1,250.25", "1 000", "1'000", "#DIV/0!", "NaN", "", "5 %", "(7)", "−3", "3l0", "Somme"]
        {
            for decimal_comma in [None, Some(DecimalComma::Convert)] {
                let refusal = second("{energy}", cell, with(decimal_comma, false)).unwrap_err();
                assert!(refusal.starts_with(&format!("line 3: {cell:?} in column 2 is no plain number")), "{refusal}");
            }
            assert_eq!(second("{energy}", cell, with(None, true)), Ok(cell.into()));
            assert_eq!(second("{T}", cell, Reading::default()), Ok("310".into()));
        }
        for cell in ["80.5", "1.250", "-1e-3", "+.5", "007"] {
            assert_eq!(second("{energy}", cell, Reading::default()), Ok(cell.into()));
        }
    }

    #[test]
    fn a_column_of_words_takes_anything_but_numbers_with_commas() {
        let read = |cells: &str| Parameters::table(&command("{x}"), &format!("x;n\n{cells}"), Reading::default());
        assert!(read("1,2-diol;1\n7;1\n;1\n2024-01-05;1\n").is_ok());
        assert!(read("1,000,000;1\n2,000,000;1\n").is_err());
    }
}
