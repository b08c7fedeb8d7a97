//! The parameters of the tasks: rows of values, from the command line, a table or standard input.

mod table;
mod text;

use anyhow::{Context, bail, ensure};
use csv::StringRecord;

use crate::arguments::Reading;
use crate::template::{Place, Template};
use table::Table;
use text::Text;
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
    fn new(command: Template, rows: Vec<StringRecord>, expands: bool) -> anyhow::Result<Self> {
        let place = |number: usize, row: &StringRecord| {
            row.position().map_or(format!("task {number}"), |at| format!("line {}", at.line()))
        };
        for (number, row) in (1..).zip(&rows) {
            command.check(row).with_context(|| place(number, row))?;
        }
        let mut doubts = (1..).zip(&rows).filter_map(|(number, row)| Some((number, row, command.doubt(row, expands)?)));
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
        Self::new(command.bind(&[], 1)?, rows.collect(), reading.shell_words)
    }

    /// A task for each line that is not blank.
    ///
    /// # Errors
    /// If there are no such lines, or they do not fit the command.
    pub fn lines(command: &Template<Place>, text: Text, reading: Reading) -> anyhow::Result<Self> {
        ensure!(
            !text.text.contains('\0'),
            "a line has a zero byte, which no argument of a program can have: give one value in each line"
        );
        // Blanks stay, because they may belong to the name of a file.
        let lines = text.text.lines().filter(|line| !line.trim().is_empty());
        let mut parameters = Self::list(command, lines, reading)?.certain(&text)?;
        if let Some(row) = parameters.rows.iter().find(|row| row[0].trim() != &row[0]) {
            let warning = format!("the line {:?} keeps its blanks. --trim removes them, as release 0.2.0 did", &row[0]);
            parameters.warnings.push(warning);
        }
        ensure!(!parameters.rows.is_empty(), "there are no tasks");
        Ok(parameters)
    }

    /// A task for each row of a table.
    ///
    /// # Errors
    /// If the table is empty or ambiguous, or does not fit the command.
    pub fn table(command: &Template<Place>, text: Text, reading: Reading) -> anyhow::Result<Self> {
        let table = Table::read(&text.text, &command.names(), reading.header)?;
        ensure!(!table.rows.is_empty(), "the table has no tasks");
        let command = command.bind(&table.names.iter().collect::<Vec<_>>(), table.width())?;
        let layout = Some(table.layout());
        let mut parameters = Self::new(command, table.rows, reading.shell_words)?.certain(&text)?;
        parameters.warnings.splice(..0, table.doubts.iter().map(ToString::to_string));
        parameters.warnings.extend(parameters.decimal_comma());
        Ok(Self { layout, ..parameters })
    }

    /// The warning for the first value such as `80,5` that the command uses. Most programs read it as 80, and say nothing.
    /// The value stays as it is, because `0,1` may as well be a list.
    fn decimal_comma(&self) -> Option<String> {
        let mut values = self.rows.iter().flat_map(|row| self.command.values(row).map(move |value| (row, value)));
        let (row, value) = values.find(|(_, value)| has_decimal_comma(value))?;
        Some(format!(
            "line {}: the task gets {value} with its comma, and most programs read only the digits before it. If this is \
             a number, save the table with decimal points and without separators of thousands",
            row.position()?.line()
        ))
    }

    /// Refuses values that may have been misread.
    fn certain(self, text: &Text) -> anyhow::Result<Self> {
        if !text.is_certain {
            let mut values = self.rows.iter().flat_map(|row| self.command.values(row));
            if let Some(value) = values.find(|value| !value.is_ascii()) {
                bail!("the encoding of '{value}' is unknown: save the text in UTF-8");
            }
        }
        Ok(self)
    }
}

/// Whether a value is a number with one comma, as in `-80,5`, `1,5E-03`, `1.234,5` or `12,5 %`.
fn has_decimal_comma(value: &str) -> bool {
    let number = value.trim_end_matches('%').replace(['.', ' ', '\u{a0}', '\u{202f}'], "");
    let has_digit_after_comma = number.split_once(',').is_some_and(|(_, part)| part.starts_with(char::is_numeric));
    has_digit_after_comma && number.replacen(',', ".", 1).parse::<f64>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(word: &str) -> Template<Place> {
        Template::parse(&["x".into(), word.into()]).unwrap()
    }

    fn commands(parameters: &Parameters) -> Vec<String> {
        (0..parameters.rows.len()).map(|task| parameters.filled(task)[1].clone()).collect()
    }

    #[test]
    fn each_line_of_standard_input_is_a_value() {
        let parameters =
            Parameters::lines(&command("{}"), decode(b"a b \r\n\n \"c\", d\n  \n".into()), Reading::default()).unwrap();
        assert_eq!(commands(&parameters), ["a b ", " \"c\", d"]);
    }

    #[test]
    fn a_decimal_comma_gets_a_warning_where_a_task_would_see_it() {
        let table = |word, value| {
            let text = format!("energy;T\n81;300\n{value};310\n");
            Parameters::table(&command(word), decode(text.into_bytes()), Reading::default()).unwrap()
        };
        for value in ["80,5", "-0,25", "1,5E-03", "1.234,5", "12,5 %"] {
            let parameters = table("{energy}", value);
            assert_eq!(commands(&parameters), ["81", value]);
            let [warning] = &parameters.warnings[..] else { panic!("{:?}", parameters.warnings) };
            assert!(warning.starts_with(&format!("line 3: the task gets {value} with its comma")), "{warning}");
            assert!(table("{T}", value).warnings.is_empty());
        }
        for value in ["80.5", "0,1,2", "a,b", "1,2-diol"] {
            assert!(table("{energy}", value).warnings.is_empty(), "{value}");
        }
    }

    #[test]
    fn an_unknown_encoding_matters_only_where_a_task_would_see_it() {
        let table = |word| {
            Parameters::table(&command(word), decode(b"T in \xb0C;name\n300;M\xfcller\n".into()), Reading::default())
        };
        assert_eq!(commands(&table("{T in °C}").unwrap()), ["300"]);
        let error = table("{name}").err().unwrap().to_string();
        assert_eq!(error, "the encoding of 'Müller' is unknown: save the text in UTF-8");
    }
}
