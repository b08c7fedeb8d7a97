//! The command of a run, with places for the parameters: `./simulate --pressure={p} {1}`.

use csv::StringRecord;

use crate::arguments::Reading;
use crate::script::{self, Language};
use crate::shell::{self, Quoting, Spot};

/// A place for a parameter, as the user names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// `{}`: the only column.
    Only,
    /// `{2}`: a column by its number, from 1.
    Number(usize),
    /// `{pressure}`: a column by its name.
    Name(String),
}

/// A part of a word of the command.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Piece<P> {
    Text(String),
    Value(P, Spot),
}

/// A command. Its places are names at first ([`Place`]), and positions in a row of parameters once these are known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template<P = usize>(Vec<Vec<Piece<P>>>);

/// A command that cannot be used with the parameters.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    /// All tasks would be the same.
    #[error("the command does not say where the parameters belong: write {{}} there, as in ./simulate {{}}")]
    NoPlace,
    /// An opening brace without a closing one.
    #[error("a brace is not closed in '{0}': write {{{{ for a brace that belongs to the command")]
    Open(String),
    /// `{}` with several columns.
    #[error("{{}} could be any of {0} columns: name one, as in {{1}}{1}")]
    Several(usize, String),
    /// No such column.
    #[error(
        "the parameters have no column {{{0}}}{1}. If the braces belong to the command, write two of each: {{{{ and }}}}"
    )]
    NoColumn(String, String),
    /// Two columns with the name.
    #[error("{0} columns have the name {1}: use a number instead, as in {{1}}")]
    Twice(usize, String),
    /// A column within a parameter of the shell.
    #[error("a column cannot be a part of ${{{0}}}}}: assign the column to a variable first")]
    Dollar(String),
    /// `${name}` with the name of a column, where the shell has no such variable.
    #[error(
        "${{{0}}} is a variable of the shell that nothing sets. Write {{{0}}} for the column, or ${0} for the variable"
    )]
    Unset(String),
    /// A value that cannot be kept from being read as code.
    #[error(
        "the value {0:?} would be read as code at its place in the command. Pass it as an argument of the script, as in \
         sh -c './simulate \"$1\"' sh {{}}"
    )]
    Code(String),
    /// `${1}` where the shell does not expand it.
    #[error(
        "the command has `$` before a column, which may mean a parameter of the shell. Write ${{{{1}}}} for a parameter. For \
         awk's field with the number in a column, write $({{1}})"
    )]
    BeforeColumn,
    /// A value that a shell would split, at a place where it cannot be quoted.
    #[error(
        "the value {0:?} cannot be quoted at its place, so a shell would split or expand it. Say `--shell-words` if that is \
         meant, or pass it as an argument of the script, as in sh -c './simulate \"$1\"' sh {{}}"
    )]
    Split(String),
    /// A row that lacks a column of the command.
    #[error("the row ends before column {0}. Add the value, or say `--all-rows` if it is to be empty")]
    Short(usize),
}

impl Template<Place> {
    /// Reads the words of a command.
    ///
    /// # Errors
    /// If no parameter has a place in them, or a brace is not closed.
    pub fn parse(words: &[String]) -> Result<Self, TemplateError> {
        let words = words.iter().zip(script::languages(words));
        let words: Vec<_> = words.map(|(word, language)| pieces(word, language)).collect::<Result<_, _>>()?;
        let template = Self(words);
        if template.places().next().is_none() { Err(TemplateError::NoPlace) } else { Ok(template) }
    }

    fn places(&self) -> impl Iterator<Item = &Place> {
        self.0.iter().flatten().filter_map(|piece| match piece {
            Piece::Value(place, _) => Some(place),
            Piece::Text(_) => None,
        })
    }

    /// The names of columns that the command uses.
    pub fn names(&self) -> Vec<&str> {
        let names = self.places().filter_map(|place| match place {
            Place::Name(name) => Some(name.as_str()),
            _ => None,
        });
        names.collect()
    }

    /// Whether the command reads `${name}`, and neither the command nor the environment can have set that variable.
    fn reads_unset(&self, name: &str) -> bool {
        let text = self.0.iter().map(|word| outline(word, " ")).collect::<String>();
        let words = text.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
        let variable = Piece::Text(format!("${{{name}}}"));
        let reads = self.0.iter().flatten().filter(|piece| **piece == variable).count();
        let is_only_read = reads > 0 && reads == words.filter(|word| *word == name).count();
        is_only_read && name.starts_with(char::is_alphabetic) && std::env::var_os(name).is_none()
    }

    /// Finds the column of each place among `width` columns; `names` is empty if they have none.
    ///
    /// # Errors
    /// If a place has no column, or several.
    pub fn bind(&self, names: &[&str], width: usize) -> Result<Template, TemplateError> {
        if let Some(name) = names.iter().find(|name| self.reads_unset(name)) {
            return Err(TemplateError::Unset((*name).into()));
        }
        let list = || if names.is_empty() { String::new() } else { format!(" (there are {})", names.join(", ")) };
        let column = |place: &Place| match place {
            Place::Only if width == 1 => Ok(0),
            Place::Only => Err(TemplateError::Several(width, list())),
            Place::Number(number) if (1..=width).contains(number) => Ok(number - 1),
            Place::Number(number) => Err(TemplateError::NoColumn(number.to_string(), list())),
            Place::Name(name) => {
                // `T` and `t` may be two columns, so another case counts only if the exact name is missing.
                let is_exact = names.contains(&name.as_str());
                let fits = |at: &usize| {
                    names[*at] == name
                        || !is_exact && names[*at].eq_ignore_ascii_case(name) && !self.names().contains(&names[*at])
                };
                match &(0..names.len()).filter(fits).collect::<Vec<_>>()[..] {
                    [] => Err(TemplateError::NoColumn(name.clone(), list())),
                    [column] => Ok(*column),
                    several => Err(TemplateError::Twice(several.len(), name.clone())),
                }
            }
        };
        let piece = |piece: &Piece<Place>| match piece {
            Piece::Text(text) => Ok(Piece::Text(text.clone())),
            Piece::Value(place, spot) => column(place).map(|column| Piece::Value(column, spot.clone())),
        };
        let word = |word: &Vec<Piece<Place>>| word.iter().map(piece).collect();
        self.0.iter().map(word).collect::<Result<_, _>>().map(Template)
    }
}

impl Template {
    /// The values of a row at their spots. A row that ends early has empty values there.
    fn spots<'a>(&'a self, row: &'a StringRecord) -> impl Iterator<Item = (&'a Spot, &'a str)> {
        self.0.iter().flatten().filter_map(|piece| match piece {
            Piece::Value(column, spot) => Some((spot, row.get(*column).unwrap_or_default())),
            Piece::Text(_) => None,
        })
    }

    /// Checks that the values of a row stay text.
    ///
    /// # Errors
    /// If a value would be read as code, or may be missing or split without the user's word.
    pub fn check(&self, row: &StringRecord, reading: Reading) -> Result<(), TemplateError> {
        if let Some(column) = self.columns().find(|column| *column >= row.len() && !reading.all_rows) {
            return Err(TemplateError::Short(column + 1));
        }
        self.spots(row).try_for_each(|(spot, value)| match spot.takes(value) {
            false => Err(TemplateError::Code(value.into())),
            true if spot.splits(value) && !reading.shell_words => Err(TemplateError::Split(value.into())),
            true => Ok(()),
        })
    }

    /// The warning for a value that stays one word, although its user may expect the shell to split it.
    pub fn warning(&self, row: &StringRecord, expands: bool) -> Option<String> {
        let (_, value) = self.spots(row).find(|(spot, value)| !expands && spot.could_expand(value))?;
        Some(format!(
            "the value {value:?} stays one word of text in the script. With --shell-words the shell splits and expands it"
        ))
    }

    /// The columns that the command uses.
    pub fn columns(&self) -> impl Iterator<Item = usize> {
        self.0
            .iter()
            .flatten()
            .filter_map(|piece| if let Piece::Value(column, _) = piece { Some(*column) } else { None })
    }

    /// The command of the task with a checked row. Each word of the command stays one word, whatever the values
    /// contain. With `expands` a shell reads the values in its text as words.
    pub fn fill(&self, row: &StringRecord, expands: bool) -> Vec<String> {
        let word = |word: &Vec<Piece<usize>>| {
            let mut filled = String::new();
            for (at, piece) in word.iter().enumerate() {
                match piece {
                    Piece::Text(text) => filled.push_str(text),
                    Piece::Value(column, spot) => match row.get(*column).unwrap_or_default() {
                        value if expands && spot.could_expand(value) => filled.push_str(value),
                        value => spot.append(value, at, &mut filled),
                    },
                }
            }
            filled
        };
        self.0.iter().map(word).collect()
    }

    /// The program, if it is the same for all tasks.
    pub fn program(&self) -> Option<&str> {
        match self.0.first()?.as_slice() {
            [Piece::Text(program)] => Some(program),
            _ => None,
        }
    }
}

/// The word so far, with a letter for each value.
fn outline(pieces: &[Piece<Place>], rest: &str) -> String {
    let texts = pieces.iter().map(|piece| if let Piece::Text(text) = piece { text } else { "x" });
    texts.chain([rest]).collect()
}

fn pieces(word: &str, language: Language) -> Result<Vec<Piece<Place>>, TemplateError> {
    let mut pieces = Vec::new();
    let mut text = String::new();
    let mut rest = word;
    while let Some(brace) = rest.find(['{', '}']) {
        text.push_str(&rest[..brace]);
        rest = &rest[brace..];
        let doubled = rest.starts_with("{{") || rest.starts_with("}}");
        if doubled || rest.starts_with('}') {
            text.push_str(&rest[..1]);
            rest = &rest[if doubled { 2 } else { 1 }..];
            continue;
        }
        let (name, after) = rest[1..].split_once('}').ok_or_else(|| TemplateError::Open(word.into()))?;
        let before = outline(&pieces, &text);
        let is_shell = matches!(language, Language::Shell | Language::Unquotable | Language::Fragment);
        let dollar = before.strip_suffix('$').filter(|before| is_shell && !before.ends_with(['\\', '$']));
        if dollar.is_some() && name.contains('{') {
            return Err(TemplateError::Dollar(name.into()));
        }
        let is_expanded = |before| !matches!(shell::quoting(before), Quoting::Single | Quoting::Verbatim(_));
        if !name.is_empty() && dollar.is_some_and(is_expanded) {
            // A piece of its own tells the shell's variable from `${{name}}`, which may be text for sed.
            text.pop();
            pieces.extend([std::mem::take(&mut text), format!("${{{name}}}")].map(Piece::Text));
            rest = after;
            continue;
        }
        if !text.is_empty() {
            pieces.push(Piece::Text(std::mem::take(&mut text)));
        }
        let place = match (name.trim(), name.trim().parse()) {
            ("", _) => Place::Only,
            (_, Ok(number)) => Place::Number(number),
            (name, Err(_)) => Place::Name(name.into()),
        };
        if dollar.is_some() {
            return Err(TemplateError::BeforeColumn);
        }
        pieces.push(Piece::Value(place, Spot::new(language, &before, after)));
        rest = after;
    }
    text.push_str(rest);
    if !text.is_empty() || pieces.is_empty() {
        pieces.push(Piece::Text(text));
    }
    Ok(pieces)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &[&str]) -> Result<Template<Place>, TemplateError> {
        Template::parse(&words.iter().map(|&word| word.into()).collect::<Vec<_>>())
    }

    fn filled(words: &[&str], names: &[&str], row: &[&str]) -> Result<Vec<String>, TemplateError> {
        Ok(parse(words)?.bind(names, row.len())?.fill(&row.to_vec().into(), false))
    }

    #[test]
    fn a_value_is_one_argument_whatever_it_contains() {
        let command = filled(&["./simulate", "{}"], &[], &["a b; rm -rf \"$HOME\" {1}"]).unwrap();
        assert_eq!(command, ["./simulate", "a b; rm -rf \"$HOME\" {1}"]);
        assert_eq!(filled(&["x", "{}"], &[], &[""]).unwrap(), ["x", ""]);
    }

    #[test]
    fn columns_are_used_by_name_and_by_number_also_within_a_word() {
        let command = filled(&["x", "--t={T}", "{2}-{T}.out"], &["T", "p"], &["300", "1,5"]).unwrap();
        assert_eq!(command, ["x", "--t=300", "1,5-300.out"]);
    }

    #[test]
    fn doubled_braces_belong_to_the_command() {
        let command = filled(&["awk", "{{print $1}}", "{}", ""], &[], &["a.txt"]).unwrap();
        assert_eq!(command, ["awk", "{print $1}", "a.txt", ""]);
    }

    #[test]
    fn a_place_without_exactly_one_column_is_refused() {
        assert_eq!(parse(&["./simulate"]), Err(TemplateError::NoPlace));
        assert_eq!(parse(&["x", "{", "{}"]), Err(TemplateError::Open("{".into())));
        let error = |word, names: &[&str]| filled(&["x", word], names, &["1", "2"]).unwrap_err().to_string();
        assert_eq!(error("{}", &["T", "p"]), "{} could be any of 2 columns: name one, as in {1} (there are T, p)");
        assert!(error("{V}", &["T", "p"]).starts_with("the parameters have no column {V} (there are T, p). If"));
        assert!(error("{3}", &[]).starts_with("the parameters have no column {3}. If"));
        assert!(error("{0}", &[]).starts_with("the parameters have no column {0}. If"));
        assert_eq!(error("{T}", &["T", "T"]), "2 columns have the name T: use a number instead, as in {1}");
    }
}
