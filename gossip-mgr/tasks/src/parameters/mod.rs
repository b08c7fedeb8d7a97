//! The parameters of the tasks: rows of values, from the command line, a table or standard input.

mod table;
mod text;

use anyhow::{Context, bail, ensure};
use csv::StringRecord;

use crate::arguments::{DecimalComma, Reading};
use crate::template::{Place, Template};
use table::Table;
use text::Text;
pub use text::decode;

/// The separators of thousands that go with a decimal comma.
const THOUSANDS: [char; 4] = ['.', ' ', '\u{a0}', '\u{202f}'];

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
    pub fn lines(command: &Template<Place>, text: Text, reading: Reading) -> anyhow::Result<Self> {
        ensure!(
            !text.text.contains('\0'),
            "a line has a zero byte, which no argument of a program can have: give one value in each line"
        );
        // Blanks stay, because they may belong to the name of a file.
        let lines = text.text.lines().filter(|line| !line.trim().is_empty());
        let mut parameters = Self::list(command, lines, reading)?.certain(&text)?;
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
    pub fn table(command: &Template<Place>, text: Text, reading: Reading) -> anyhow::Result<Self> {
        let mut table = Table::read(&text.text, &command.names(), reading)?;
        ensure!(!table.rows.is_empty(), "the table has no tasks");
        let command = command.bind(&table.names.iter().collect::<Vec<_>>(), table.width())?;
        let layout = Some(table.layout());
        if reading.decimal_comma != Some(DecimalComma::Keep) {
            let columns: Vec<usize> = command.columns().collect();
            for row in &mut table.rows {
                let line = row.position().map_or(0, csv::Position::line);
                with_decimal_points(row, &columns, reading.decimal_comma.is_some())
                    .with_context(|| format!("line {line}"))?;
            }
        }
        Ok(Self { layout, ..Self::new(command, table.rows, reading)?.certain(&text)? })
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

/// Converts the numbers with a decimal comma in these columns of a row, or refuses them. Most programs would read `80,5`
/// as 80, and say nothing. But `0,1` may as well be a list, and `1,250` a number with a separator of thousands.
fn with_decimal_points(row: &mut StringRecord, columns: &[usize], converts: bool) -> anyhow::Result<()> {
    let used = || columns.iter().filter_map(|column| row.get(*column));
    if let Some(value) = used().find(|value| converts && may_have_thousands(value)) {
        bail!(
            "beside decimal commas, the point in {value} may separate thousands: save the table without such separators"
        );
    }
    let Some(value) = used().find(|value| has_decimal_comma(value)) else { return Ok(()) };
    ensure!(
        converts,
        "is {value} a number with a decimal comma? Say `--decimal-comma convert` if the task is to get {}, or \
         `--decimal-comma keep` for the value as it is",
        with_point(value)
    );
    let cell = |(column, value)| {
        if columns.contains(&column) && has_decimal_comma(value) { with_point(value) } else { value.into() }
    };
    let mut converted: StringRecord = row.iter().enumerate().map(cell).collect::<Vec<String>>().into();
    converted.set_position(row.position().cloned());
    *row = converted;
    Ok(())
}

fn with_point(value: &str) -> String {
    let (whole, part) = value.split_once(',').unwrap_or((value, ""));
    format!("{}.{part}", whole.replace(THOUSANDS, ""))
}

/// Whether a value is like `1.250`.
fn may_have_thousands(value: &str) -> bool {
    let groups: Vec<&str> = value.trim_start_matches(['-', '+']).split('.').collect();
    let is_digits = groups.iter().all(|group| group.bytes().all(|byte| byte.is_ascii_digit()));
    let [first, others @ ..] = &groups[..] else { return false };
    is_digits
        && (1..=3).contains(&first.len())
        && !first.starts_with('0')
        && !others.is_empty()
        && others.iter().all(|group| group.len() == 3)
}

/// Whether a value is a number with one comma, as in `-80,5`, `1,5E-03`, `1.234,5` or `12,5 %`.
fn has_decimal_comma(value: &str) -> bool {
    let number = value.trim_end_matches('%').replace(THOUSANDS, "");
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
    fn a_decimal_comma_that_a_task_would_see_needs_the_users_word() {
        let table = |word, value, decimal_comma| {
            let (text, reading) =
                (format!("energy;T\n81;300\n{value};310\n"), Reading { decimal_comma, ..Reading::default() });
            let read = Parameters::table(&command(word), decode(text.into_bytes()), reading);
            read.map(|parameters| commands(&parameters).remove(1)).map_err(|error| format!("{error:#}"))
        };
        let numbers =
            [("80,5", "80.5"), ("-0,25", "-0.25"), ("1,5E-03", "1.5E-03"), ("1.234,5", "1234.5"), ("12,5 %", "12.5 %")];
        for (value, converted) in numbers {
            let refusal = table("{energy}", value, None).unwrap_err();
            assert!(refusal.starts_with(&format!("line 3: is {value} a number with a decimal comma?")), "{refusal}");
            assert_eq!(table("{energy}", value, Some(DecimalComma::Keep)), Ok(value.into()));
            assert_eq!(table("{energy}", value, Some(DecimalComma::Convert)), Ok(converted.into()));
            assert_eq!(table("{T}", value, None), Ok("310".into()));
        }
        for value in ["80.5", "1.250", "0,1,2", "a,b", "1,2-diol"] {
            assert_eq!(table("{energy}", value, None), Ok(value.into()));
        }
        assert!(
            table("{energy}", "1.250", Some(DecimalComma::Convert)).unwrap_err().contains("may separate thousands")
        );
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
