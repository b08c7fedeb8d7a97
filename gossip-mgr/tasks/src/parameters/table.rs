//! Tables as spreadsheets save them and as people type them: with commas, semicolons or tabs, titles above the names of
//! the columns, and empty rows.

use csv::{ReaderBuilder, StringRecord, Trim};

use super::rows::{cells, line};
use super::totals;
use crate::arguments::Reading;

/// In the order in which they are tried. Where decimals have commas, semicolons separate the columns.
const DELIMITERS: [u8; 3] = *b"\t;,";
/// Separates nothing, because no text has it.
const NO_DELIMITER: u8 = 0;
/// Words that people write in the place of a number. A row with one of them may be a task.
const PLACEHOLDERS: [&str; 11] = ["auto", "default", "none", "null", "na", "n/a", "off", "all", "unknown", "-", "?"];
/// Rows of parameters.
#[derive(Debug)]
pub struct Table {
    /// The names of the columns; none if the table has no such row.
    pub names: StringRecord,
    /// A row for each task.
    pub rows: Vec<StringRecord>,
}

/// A line that can be read in two ways.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Doubt {
    /// The last value may have the delimiter in it.
    #[error(
        "line {0} has more cells than line {1}. Put a value that contains the separator in quotation marks, or say \
         `--all-rows` if the further cells are columns"
    )]
    Cells(u64, u64),
    /// A row that spreadsheets have beside the tasks.
    #[error("line {0} ({1}) looks like units, totals or a note. Remove the line, or say `--all-rows` if it is a task")]
    NoTask(u64, String),
    /// The names may have been sorted together with the tasks.
    #[error(
        "line {0} ({1}) looks like a task, but is above the names of the columns. Move the names up, or say `--header yes` \
         if it is a title"
    )]
    AboveNames(u64, String),
}

/// A file that cannot be read as a table.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TableError {
    /// A file in UTF-16 without a byte order mark, or no text at all.
    #[error("it has zero bytes, so it is no text: save it as CSV in UTF-8")]
    Zeros,
    /// Several rows would become one value, or a value would lose its quotation marks.
    #[error(
        "line {0}: a quotation mark opens a value and does not close it at its end. Write a mark that belongs to the value twice, as in \"5\"\" disk\""
    )]
    Quote(u64),
    /// No row has the columns that the command names.
    #[error("no row has the columns {0}. The first row is: {1}")]
    NoNames(String, String),
    /// The first row may be a task or names. A wrong guess would lose a task, or add one.
    #[error(
        "is line {0} ({1}) a task, or does it have the names of the columns? Say `--header no` if it is a task, else \
         `--header yes`"
    )]
    Unclear(u64, String),
    /// The first row may be a title, or the name of the only column.
    #[error(
        "are the names of the columns in line {0} or in line {1}? Use a name in the command, as in {{name}}, or remove \
         the title"
    )]
    Title(u64, u64),
    /// A value with the delimiter in it would move the values behind it to other columns.
    #[error(
        "line {line} has {cells} cells, but line {first} has {expected}. Put a value that contains the separator in \
         quotation marks, or name the separator in a first line such as sep=;"
    )]
    Cells { line: u64, cells: usize, first: u64, expected: usize },
    /// A guess would add a task, lose one, or cut a value.
    #[error(transparent)]
    Doubt(#[from] Doubt),
    /// Two tables were joined.
    #[error("line {0} has the names of the columns again: remove that line")]
    NamesAgain(u64),
}

impl Table {
    /// Reads a table. The row with the names of the columns is the first one that has all of `used`, the names in the
    /// command. If the command uses no names, `header` tells whether there is such a row, and without `header` the
    /// values tell. Rows above the names are titles.
    ///
    /// # Errors
    /// If the text is no table, or it is unclear where its tasks begin.
    pub fn read(text: &str, used: &[&str], Reading { header, all_rows, .. }: Reading) -> Result<Self, TableError> {
        if text.contains('\0') {
            return Err(TableError::Zeros);
        }
        // Excel itself writes and reads such a first line.
        let told =
            text.strip_prefix("sep=").and_then(|rest| Some((*rest.as_bytes().first()?, &rest[rest.find('\n')?..])));
        let (rows, wrong_quotes) = match told {
            Some((delimiter, rest)) => rows(rest, delimiter),
            None => {
                let mut separated = DELIMITERS.iter().map(|delimiter| rows(text, *delimiter));
                separated.find(|(rows, _)| is_divided(rows, used)).unwrap_or_else(|| rows(text, NO_DELIMITER))
            }
        };
        let Some(first) = rows.first() else { return Ok(Self { names: StringRecord::new(), rows }) };
        let names = match (used, header) {
            ([], Some(false)) => None,
            ([], Some(true)) => Some(promised(&rows)?),
            ([], None) => recognised(&rows)?,
            _ => {
                let has_names = |row: &StringRecord| has_all(row, used);
                let has_exact_names = |row: &StringRecord| used.iter().all(|name| row.iter().any(|cell| cell == *name));
                Some(
                    rows.iter()
                        .position(has_exact_names)
                        .or_else(|| rows.iter().position(has_names))
                        .ok_or_else(|| TableError::NoNames(format!("{{{}}}", used.join("}, {")), shown(first)))?,
                )
            }
        };
        let begin = line(&rows[names.unwrap_or(0)]);
        if let Some(line) = wrong_quotes.into_iter().find(|line| *line >= begin) {
            return Err(TableError::Quote(line));
        }
        let mut rest = rows;
        let rows = rest.split_off(names.map_or(0, |at| at + 1));
        let table = Self { names: rest.pop().unwrap_or_default(), rows };
        let cells = table.check_cells()?;
        if let Some(row) = table.rows.iter().find(|row| width(row) > 1 && table.repeats_names(row)) {
            return Err(TableError::NamesAgain(line(row)));
        }
        if let Some(row) = rest.last().filter(|row| header.is_none() && table.is_stray_task(row)) {
            return Err(Doubt::AboveNames(line(row), shown(row)).into());
        }
        // If the command has names, `--header yes` can only mean that all rows below them are tasks.
        let is_confirmed = header == Some(true) && !used.is_empty();
        let odd = table.units().filter(|_| names.is_some()).or(totals::find(&table.rows)).or(table.note());
        let odd = odd.filter(|_| !is_confirmed).map(|row| Doubt::NoTask(line(row), shown(row)));
        cells.or(odd).filter(|_| !all_rows).map_or(Ok(table), |doubt| Err(doubt.into()))
    }

    /// The first row, if it has words above the numbers as a row of units has.
    fn units(&self) -> Option<&StringRecord> {
        let first = self.rows.first().filter(|row| !row.iter().any(is_number))?;
        let words: Vec<&str> =
            headings(&self.rows).into_iter().filter(|cell| !cell.is_empty() && !is_value(cell)).collect();
        let is_unit = |word: &&str| first[0].is_empty() || word.starts_with(['[', '(']) || *word != words[0];
        words.iter().any(is_unit).then_some(first)
    }

    /// A row that is commented out, is a line of text below columns, or repeats the name of the only column.
    fn note(&self) -> Option<&StringRecord> {
        let is_comment = |row: &StringRecord| row[0].starts_with('#');
        let has_others = !self.rows.iter().all(is_comment);
        let is_text = |cell: &str| cell.contains([' ', '\t', ';', ',']) || !cell.contains(char::is_alphanumeric);
        let is_footer = |row: &StringRecord| row.len() == 1 && width(&self.names) > 1 && is_text(&row[0]);
        self.rows.iter().find(|row| has_others && is_comment(row) || is_footer(row) || self.repeats_names(row))
    }

    /// Whether the row above the names has numbers in the same columns as the first task.
    fn is_stray_task(&self, row: &StringRecord) -> bool {
        let is_alike = |task: &StringRecord| task.iter().map(is_number).eq(row.iter().map(is_number));
        line(row) + 1 == line(&self.names) && row.iter().any(is_number) && self.rows.first().is_some_and(is_alike)
    }

    /// The second of two joined files may begin with a byte order mark.
    fn repeats_names(&self, row: &StringRecord) -> bool {
        row.iter().map(|cell| cell.trim_start_matches('\u{feff}').trim_matches('"')).eq(&self.names)
    }

    /// Refuses a row whose values a delimiter in one of them has moved. Other rows with further cells are doubtful.
    fn check_cells(&self) -> Result<Option<Doubt>, TableError> {
        let first =
            if self.names.is_empty() { self.rows.iter().min_by_key(|row| row.len()) } else { Some(&self.names) };
        let Some(first) = first else { return Ok(None) };
        // Where rows leave the last column empty, a further empty cell is no mere trailing separator.
        let ends_empty = self.rows.iter().any(|row| row.len() == self.names.len() && width(row) < row.len());
        let is_wider = |row: &&StringRecord| {
            row.len() > first.len() && (width(row) > width(first) || ends_empty && width(row) == first.len())
        };
        let regular = self.rows.iter().find(|row| !is_wider(row));
        let is_shifted = |row: &&StringRecord| {
            let differs = |(cell, usual): (&str, &str)| {
                !cell.is_empty() && !usual.is_empty() && is_number(cell) != is_number(usual)
            };
            let has_decimal_comma = !self.names.is_empty() && row.iter().all(is_number);
            has_decimal_comma || regular.is_some_and(|regular| row.iter().zip(regular).any(differs))
        };
        match self.rows.iter().filter(is_wider).find(is_shifted) {
            Some(row) => {
                Err(TableError::Cells { line: line(row), cells: row.len(), first: line(first), expected: first.len() })
            }
            None => Ok(self.rows.iter().find(is_wider).map(|row| Doubt::Cells(line(row), line(first)))),
        }
    }

    /// Says which row was taken for the names.
    pub fn layout(&self) -> String {
        match self.rows.first().filter(|_| self.names.is_empty()) {
            Some(first) => format!("no line has names, and line {} is the first task: {}", line(first), shown(first)),
            None => format!("line {} has the names: {}", line(&self.names), shown(&self.names)),
        }
    }

    /// The number of columns.
    pub fn width(&self) -> usize {
        self.rows.iter().chain([&self.names]).map(width).max().unwrap_or(0)
    }
}

/// The rows that are not empty, and the lines with wrong quotes. Blanks around a value do not count: people cannot see
/// them.
fn rows(text: &str, delimiter: u8) -> (Vec<StringRecord>, Vec<u64>) {
    let mut reader = ReaderBuilder::new();
    reader.has_headers(false).flexible(true).delimiter(delimiter).trim(Trim::All);
    let (text, wrong_quotes) = quotes_first(text, delimiter);
    // Text from memory that is UTF-8 has no errors.
    let rows = reader.from_reader(text.as_bytes()).into_records().filter_map(Result::ok);
    let placed = |mut row: StringRecord| {
        // The reader's position is before the line ends that it has skipped.
        let mut position = row.position()?.clone();
        let skipped = text.as_bytes()[position.byte() as usize..].iter().take_while(|byte| b"\r\n".contains(byte));
        position.set_line(position.line() + skipped.filter(|byte| **byte == b'\n').count() as u64);
        row.set_position(Some(position));
        Some(row)
    };
    (rows.filter(|row| width(row) > 0).filter_map(placed).collect(), wrong_quotes)
}

/// Removes blanks before quoted values, as in `300, "a, b"`: CSV knows quotes only at the beginning of a value.
/// Also returns the lines of quotes that do not close at the end of their value, which the reader would accept.
fn quotes_first(text: &str, delimiter: u8) -> (String, Vec<u64>) {
    enum At {
        /// The beginning of a value, which is at this place of the result.
        Begin(usize),
        Plain,
        Quoted,
        /// Behind a mark that ends the value, or is the first of a doubled one.
        Mark,
        /// In the blanks behind a quoted value.
        Closed,
    }
    let mut result = String::with_capacity(text.len());
    let mut at = At::Begin(0);
    let (mut line, mut opened, mut wrong) = (1, 0, Vec::new());
    for character in text.chars() {
        let ends = character == '\n' || character == char::from(delimiter);
        at = match (at, character) {
            (At::Begin(begin), '"') => {
                result.truncate(begin);
                opened = line;
                At::Quoted
            }
            (At::Quoted, '"') => At::Mark,
            (At::Quoted, _) | (At::Mark, '"') => At::Quoted,
            _ if ends => At::Begin(result.len() + 1),
            (At::Begin(begin), ' ') => At::Begin(begin),
            (At::Mark | At::Closed, _) if character.is_whitespace() => At::Closed,
            (At::Mark | At::Closed, _) => {
                wrong.push(opened);
                At::Plain
            }
            _ => At::Plain,
        };
        line += u64::from(character == '\n');
        result.push(character);
    }
    wrong.extend(matches!(at, At::Quoted).then_some(opened));
    (result, wrong)
}

/// The columns of a row, without empty ones at its end.
fn width(row: &StringRecord) -> usize {
    row.len() - row.iter().rev().take_while(|value| value.is_empty()).count()
}

fn has_all(row: &StringRecord, used: &[&str]) -> bool {
    used.iter().all(|name| row.iter().any(|value| value.eq_ignore_ascii_case(name)))
}

fn shown(row: &StringRecord) -> String {
    row.iter().collect::<Vec<_>>().join(", ")
}

/// Whether these rows, which came from one delimiter, are columns: the row with the names has several, or most rows do.
fn is_divided(rows: &[StringRecord], used: &[&str]) -> bool {
    if !used.is_empty() {
        return rows.iter().find(|row| has_all(row, used)).is_some_and(|names| names.len() > 1);
    }
    let several = rows.iter().filter(|row| row.len() > 1).count();
    several * 2 > rows.len() && !are_decimals(rows)
}

/// Whether one column with a name has been divided at its decimal commas.
fn are_decimals(rows: &[StringRecord]) -> bool {
    let digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let is_decimal = |row: &StringRecord| match (row.len(), row.get(0), row.get(1)) {
        (2, Some(whole), Some(part)) => digits(whole.trim_start_matches(['-', '+'])) && digits(part),
        (1, Some(whole), _) => is_value(whole),
        _ => false,
    };
    rows.split_first().is_some_and(|(first, rest)| first.len() == 1 && rest.iter().all(is_decimal))
}

/// The first row that may have names: above a table with several columns, a row with one value is a title.
fn below_titles(rows: &[StringRecord]) -> usize {
    rows.iter().position(|row| width(row) > 1).unwrap_or(0)
}

/// The cells of the first row that are no numbers, although most cells below them are.
fn headings(rows: &[StringRecord]) -> Vec<&str> {
    let is_numeric = |column| {
        2 * cells(&rows[1..], column).filter(|cell| is_number(cell)).count() > cells(&rows[1..], column).count()
    };
    rows[0]
        .iter()
        .enumerate()
        .filter(|(column, cell)| !is_number(cell) && is_numeric(*column))
        .map(|(_, cell)| cell)
        .collect()
}

/// Finds the row with the names after `--header yes`. Rows above it are titles.
fn promised(rows: &[StringRecord]) -> Result<usize, TableError> {
    let at = below_titles(rows);
    let Some(title) = rows[..at].last() else { return Ok(0) };
    let is_set_off = title.len() > 1 || line(title) + 1 < line(&rows[at]);
    if rows[at].iter().any(is_number) || !is_set_off && headings(&rows[at..]).is_empty() {
        return Err(TableError::Title(line(&rows[0]), line(&rows[at])));
    }
    Ok(at)
}

/// Finds the row with the names of the columns by its contents. Two different words above columns of numbers are
/// certain. One word is not: `a,light` above `b,2` may well be a task.
fn recognised(rows: &[StringRecord]) -> Result<Option<usize>, TableError> {
    let at = below_titles(rows);
    let (first, headings) = (&rows[at], headings(&rows[at..]));
    let is_like_the_rest = |(column, cell)| is_number(cell) || is_value(cell) && cells(rows, column).all(is_value);
    if at == 0 && headings.is_empty() && first.iter().enumerate().any(is_like_the_rest) {
        return Ok(None);
    }
    let is_placeholder = |cell: &str| is_number(cell) || PLACEHOLDERS.contains(&&*cell.to_lowercase());
    let words: std::collections::BTreeSet<&str> = headings.iter().copied().filter(|cell| !cell.is_empty()).collect();
    if words.len() >= 2 && !first.iter().any(|cell| is_value(cell) || is_placeholder(cell)) {
        return Ok(Some(at));
    }
    Err(TableError::Unclear(line(&rows[0]), shown(&rows[0])))
}

fn is_number(text: &str) -> bool {
    text.replace(',', ".").parse::<f64>().is_ok()
}

/// Whether this is rather a value than the name of a column: a number, a date, or anything else that begins with a
/// digit.
fn is_value(text: &str) -> bool {
    text.trim_start_matches(['-', '+', '.', ',']).starts_with(|first: char| first.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, used: &[&str]) -> Result<(Vec<String>, Vec<Vec<String>>), TableError> {
        let strings = |row: &StringRecord| row.iter().map(String::from).collect::<Vec<_>>();
        Table::read(text, used, Reading::default())
            .map(|table| (strings(&table.names), table.rows.iter().map(strings).collect()))
    }

    fn header(header: bool) -> Reading {
        Reading { header: Some(header), ..Reading::default() }
    }

    fn rows_of(text: &str, used: &[&str]) -> Vec<Vec<String>> {
        read(text, used).unwrap().1
    }

    #[test]
    fn every_way_to_save_a_table_gives_the_same_rows() {
        let expected = [["300", "1.5", "a, b"], ["310", "2.5", "c"]];
        for text in [
            "T,p,name\n300,1.5,\"a, b\"\n310,2.5,c\n",
            "T;p;name\r\n300;1.5;a, b\r\n310;2.5;c\r\n",
            "T\tp\tname\r\n300\t1.5\ta, b\r\n310\t2.5\tc",
            "sep=;\nT;p;name\n300;1.5;a, b\n310;2.5;c\n",
            "My study;;\n;;\nT;p;name\n\n300;1.5;a, b\n;;\n310;2.5;c\n;;\n",
            "T, p , name\n300, 1.5, \"a, b\"\n310, 2.5, c\n",
            "\"T\",\"p\",\"name\"\n\"300\",\"1.5\",\"a, b\"\n\"310\",\"2.5\",\"c\"\n",
        ] {
            assert_eq!(rows_of(text, &["T"]), expected, "{text}");
            assert_eq!(rows_of(text, &[]), expected, "{text}");
        }
    }

    #[test]
    fn decimal_commas_are_no_columns() {
        assert_eq!(rows_of("T;p\n1,5;2,5\n2,5;3,5\n", &["p"]), [["1,5", "2,5"], ["2,5", "3,5"]]);
        assert_eq!(rows_of("1,5;2,5\n", &[]), [["1,5", "2,5"]]);
        for used in [&["T"][..], &[]] {
            assert_eq!(
                Table::read("T\n1,5\n-2,5\n3\n", used, header(true)).unwrap().rows,
                [vec!["1,5"], vec!["-2,5"], vec!["3"]]
            );
        }
    }

    #[test]
    fn a_list_of_numbers_has_no_names_and_every_row_is_a_task() {
        assert_eq!(read("300\n310\n", &[]).unwrap(), (vec![], vec![vec!["300".into()], vec!["310".into()]]));
        assert_eq!(rows_of("a.xyz,300\nb.xyz,310\n", &[]).len(), 2);
        assert!(rows_of("\n\r\n", &[]).is_empty());
    }

    #[test]
    fn where_a_first_row_could_be_a_task_the_user_decides() {
        let text = "water\nethanol\n";
        let error = read(text, &[]).unwrap_err().to_string();
        assert!(error.starts_with("is line 1 (water) a task"), "{error}");
        assert_eq!(Table::read(text, &[], header(false)).unwrap().rows.len(), 2);
        assert_eq!(Table::read(text, &[], header(true)).unwrap().rows.len(), 1);
    }

    #[test]
    fn names_that_are_not_there_and_broken_text_are_refused() {
        let error = read("T,p\n1,2\n", &["V"]).unwrap_err().to_string();
        assert_eq!(error, "no row has the columns {V}. The first row is: T,p");
        assert_eq!(read("T,p\n1,2\n3,\"4\n5,6\n", &["T"]).unwrap_err(), TableError::Quote(3));
        assert_eq!(read("T\0\n\x001\0\n", &["T"]).unwrap_err(), TableError::Zeros);
    }
}
