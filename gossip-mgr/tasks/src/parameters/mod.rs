//! The parameters of the tasks: rows of values, from the command line, a table or standard input.

mod table;
mod text;

use anyhow::{Context, bail, ensure};
use csv::StringRecord;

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
}

impl Parameters {
    fn new(command: Template, rows: Vec<StringRecord>, layout: Option<String>) -> anyhow::Result<Self> {
        for (number, row) in (1..).zip(&rows) {
            let place = || row.position().map_or(format!("task {number}"), |at| format!("line {}", at.line()));
            command.check(row).with_context(place)?;
        }
        Ok(Self { command, rows, layout })
    }

    /// A task for each value.
    ///
    /// # Errors
    /// If the values do not fit the command.
    pub fn list<'a>(command: &Template<Place>, values: impl Iterator<Item = &'a str>) -> anyhow::Result<Self> {
        let rows = values.map(|value| StringRecord::from(vec![value])).collect();
        Self::new(command.bind(&[], 1)?, rows, None)
    }

    /// A task for each line that is not blank.
    ///
    /// # Errors
    /// If there are no such lines, or they do not fit the command.
    pub fn lines(command: &Template<Place>, text: Text) -> anyhow::Result<Self> {
        ensure!(
            !text.text.contains('\0'),
            "a line has a zero byte, which no argument of a program can have: give one value in each line"
        );
        // Blanks stay, because they may belong to the name of a file.
        let lines = text.text.lines().filter(|line| !line.trim().is_empty());
        let parameters = Self::list(command, lines)?.certain(&text)?;
        ensure!(!parameters.rows.is_empty(), "there are no tasks");
        Ok(parameters)
    }

    /// A task for each row of a table.
    ///
    /// # Errors
    /// If the table is empty or ambiguous, or does not fit the command.
    pub fn table(command: &Template<Place>, text: Text, header: Option<bool>) -> anyhow::Result<Self> {
        let table = Table::read(&text.text, &command.names(), header)?;
        ensure!(!table.rows.is_empty(), "the table has no tasks");
        let command = command.bind(&table.names.iter().collect::<Vec<_>>(), table.width())?;
        let layout = table.layout();
        Self::new(command, table.rows, Some(layout))?.certain(&text)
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

#[cfg(test)]
mod tests {
    use super::*;

    fn command(word: &str) -> Template<Place> {
        Template::parse(&["x".into(), word.into()]).unwrap()
    }

    fn commands(parameters: &Parameters) -> Vec<String> {
        parameters.rows.iter().map(|row| parameters.command.fill(row)[1].clone()).collect()
    }

    #[test]
    fn each_line_of_standard_input_is_a_value() {
        let parameters = Parameters::lines(&command("{}"), decode(b"a b \r\n\n \"c\", d\n  \n".into())).unwrap();
        assert_eq!(commands(&parameters), ["a b ", " \"c\", d"]);
    }

    #[test]
    fn an_unknown_encoding_matters_only_where_a_task_would_see_it() {
        let table = |word| Parameters::table(&command(word), decode(b"T in \xb0C;name\n300;M\xfcller\n".into()), None);
        assert_eq!(commands(&table("{T in °C}").unwrap()), ["300"]);
        let error = table("{name}").err().unwrap().to_string();
        assert_eq!(error, "the encoding of 'Müller' is unknown: save the text in UTF-8");
    }
}
