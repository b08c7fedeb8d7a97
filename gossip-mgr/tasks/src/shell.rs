//! Keeps a value text at its place in a script.
//!
//! A plain value is written into the script. Any other value is assigned to a variable before the script, and the place
//! gets a reference to the variable. A shell never reads the result of an expansion as code, so a mistake about the
//! quoting of a place cannot run a value. At a place where a reference would not work, the value is refused.
//! A value is code only where it is the whole script.

use crate::literal;
use crate::script::{self, Dialect, Language};

/// The quoting at a place of a shell's text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Quoting {
    /// Outside quotes.
    Bare,
    /// In single quotes.
    Single,
    /// In double quotes, or in a here-document with expansions.
    Double,
    /// In a here-document without expansions, which this word ends.
    Verbatim(String),
    /// In arithmetic, in a comment, or behind syntax that is not followed here.
    Unknown,
}

/// The surroundings of a value in its word.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Spot {
    /// An ordinary argument, or a whole script.
    Argument,
    /// A shell's text. Next to `$name` or `>` even a plain value would become a part of the syntax. In an assignment or
    /// a redirection (`is_prefix`) a second word could become the command. `inner` is the spot in the code that the
    /// shell passes to an interpreter.
    Shell { quoting: Quoting, touches_syntax: bool, is_prefix: bool, inner: Option<Box<Spot>> },
    /// Code in another language, which would read the characters `special` even within quotes.
    Code { is_quoted: bool, special: String },
    /// The value of an assignment for awk, which reads its backslashes.
    Assignment,
}

fn is_plain(character: char) -> bool {
    !character.is_ascii() || character.is_ascii_alphanumeric() || "_-+.,:/=@%".contains(character)
}

/// Whether a shell reads nothing but words in a value: no operator, no substitution of a command, no open quote.
fn has_only_words(value: &str) -> bool {
    let is_syntax =
        |character: char| character.is_ascii_control() && character != '\t' || ";|&<>()`#".contains(character);
    let opens = value.ends_with('$') || ["${", "$[", "$'", "$\""].iter().any(|start| value.contains(start));
    !value.contains(is_syntax) && !opens && shlex::split(value).is_some()
}

/// Whether the last word of a shell's text begins an assignment or has a redirection.
fn ends_in_prefix(text: &str) -> bool {
    let word = text.rsplit([' ', '\t', '\n', ';', '|', '&', '(', '`']).next().unwrap_or_default();
    let is_name = |name: &str| !name.starts_with('-');
    word.split_once('=').is_some_and(|(name, _)| is_name(name))
        || word.contains(['<', '>'])
        || text.trim_end().ends_with(['<', '>'])
}

impl Spot {
    /// The spot between two parts of a word.
    pub fn new(language: Language, before: &str, after: &str) -> Self {
        let is_whole = ["", "eval", "--wrap=", "--command="].contains(&before.trim()) && after.trim().is_empty();
        let quoting = match language {
            Language::Text => return Self::Argument,
            Language::Shell | Language::Unquotable | Language::Other(_) if is_whole => return Self::Argument,
            Language::Other(dialect) => return Self::in_code(dialect, before),
            Language::Shell => quoting(before),
            Language::Unquotable | Language::Fragment => Quoting::Unknown,
        };
        let follows_name =
            before.trim_end_matches(|last: char| last.is_ascii_alphanumeric() || last == '_').ends_with('$');
        let inner = script::inner_code(before).map(|(dialect, code)| Box::new(Self::in_code(dialect, &code)));
        let touches_syntax = follows_name || after.starts_with(['<', '>']);
        Self::Shell { quoting, touches_syntax, is_prefix: ends_in_prefix(before), inner }
    }

    fn in_code(dialect: Dialect, before: &str) -> Self {
        let is_quoted = matches!(quoting(before), Quoting::Single | Quoting::Double);
        let mut special = String::new();
        match dialect {
            Dialect::AwkAssignment => return Self::Assignment,
            // Any punctuation in the script may be the one that ends a pattern or a replacement.
            Dialect::Sed => {
                special.extend(before.chars().filter(|c| c.is_ascii_punctuation() && !"_-+.".contains(*c)));
                return Self::Code { is_quoted: true, special: special + "&;}[]*^" };
            }
            Dialect::WithSigils => special.push('@'),
            Dialect::Usual => {}
        }
        special.extend(before.contains("printf").then_some('%'));
        // The place may be within a pattern, as in s/T/{}/.
        special.extend((dialect == Dialect::WithSigils && !is_quoted && before.contains('/')).then_some('/'));
        Self::Code { is_quoted, special }
    }

    /// Whether the shell would split or expand a value that was written here, and would run no part of it.
    pub fn could_expand(&self, value: &str) -> bool {
        let Self::Shell { quoting, touches_syntax: false, is_prefix, inner: None } = self else { return false };
        let would_change = match quoting {
            Quoting::Bare if *is_prefix => value.contains(['$', '~']) && !value.contains([' ', '\t']),
            Quoting::Bare => value.is_empty() || value.contains(|character| " \t'\"\\*?[~${".contains(character)),
            Quoting::Double => value.contains('$') && !value.contains(['"', '\'', '\\']),
            _ => false,
        };
        would_change && has_only_words(value)
    }

    /// Whether a shell would split or expand a value that this spot takes, or would lose it.
    pub fn splits(&self, value: &str) -> bool {
        matches!(self, Self::Shell { quoting: Quoting::Unknown, .. })
            && (value.is_empty() || !value.chars().all(is_plain))
    }

    /// Whether a value can stay text here.
    pub fn takes(&self, value: &str) -> bool {
        match self {
            Self::Argument => true,
            Self::Shell { inner: Some(inner), .. } if !inner.takes(value) => false,
            Self::Assignment => !value.contains('\\'),
            Self::Code { special, .. } if value.contains(|character| special.contains(character)) => false,
            Self::Code { is_quoted: true, .. } => {
                value.chars().all(|character| is_plain(character) || " \t()[]<>!?*^~|&;#".contains(character))
            }
            Self::Code { is_quoted: false, .. } => {
                value
                    .chars()
                    .all(|character| is_plain(character) && !"@%".contains(character) || "[]".contains(character))
                    || literal::is_data(value)
            }
            Self::Shell { quoting: Quoting::Unknown, is_prefix, .. } => {
                value.chars().all(|character| is_plain(character) || !is_prefix && " *?".contains(character))
            }
            Self::Shell { quoting: Quoting::Verbatim(end), .. } => {
                !value.contains(|character: char| character.is_ascii_control()) && value != end
            }
            // Bash runs the command in `a[$(command)]` wherever it takes a variable for a number.
            Self::Shell { .. } => {
                !value.split_once('[').is_some_and(|(_, index)| index.contains("$(") || index.contains('`'))
            }
        }
    }

    /// Appends a value that this spot takes to its word. `number` differs between the places of one word.
    pub fn append(&self, value: &str, number: usize, word: &mut String) {
        let Self::Shell { quoting, touches_syntax, .. } = self else { return word.push_str(value) };
        // At the beginning of a line a plain value could end a here-document.
        let is_exposed = *touches_syntax || *quoting == Quoting::Double && word.trim_end_matches('\t').ends_with('\n');
        let (open, close) = match quoting {
            _ if !is_exposed && !value.is_empty() && value.chars().all(is_plain) => return word.push_str(value),
            Quoting::Verbatim(_) | Quoting::Unknown => return word.push_str(value),
            Quoting::Bare => ("\"", "\""),
            Quoting::Single => ("'\"", "\"'"),
            Quoting::Double => ("", ""),
        };
        let value = shlex::try_quote(value).expect("values have no zero bytes");
        *word = format!("gossip_value{number}={value}; {word}{open}${{gossip_value{number}}}{close}");
    }
}

/// The quoting at the end of the first part of a shell's text.
pub fn quoting(text: &str) -> Quoting {
    scan(text).unwrap_or(Quoting::Unknown)
}

fn scan(mut rest: &str) -> Option<Quoting> {
    // The characters that close the open quotes and substitutions, and the here-documents that begin in the next line.
    let (mut open, mut documents, mut previous) = (Vec::new(), Vec::new(), ' ');
    while let Some(character) = rest.chars().next() {
        rest = &rest[character.len_utf8()..];
        let is_bare = open.last() != Some(&'"');
        match character {
            _ if open.last() == Some(&character) => drop(open.pop()),
            _ if open.last() == Some(&'\'') => {}
            '\\' if open.contains(&'`') => return None,
            '\\' => rest = &rest[rest.chars().next()?.len_utf8()..],
            '"' | '`' => open.push(character),
            '$' if rest.starts_with('{') => {
                rest = rest.split_once('}').filter(|(inner, _)| !inner[1..].contains('{'))?.1
            }
            '$' if rest.starts_with('[') => rest = rest.split_once(']')?.1,
            '$' if is_bare && rest.starts_with('\'') => {
                rest = rest[1..].split_once('\'').filter(|(inner, _)| !inner.ends_with('\\'))?.1
            }
            '(' if (is_bare || previous == '$') && rest.starts_with('(') => rest = behind_parenthesis(rest)?,
            '(' if is_bare || previous == '$' => open.push(')'),
            _ if !is_bare => {}
            '\'' => open.push(character),
            // The patterns of `case` have parentheses that close nothing.
            'c' if !open.is_empty() && !previous.is_alphanumeric() && rest.starts_with("ase ") => return None,
            '#' if " \t\n;&|(".contains(previous) => rest = &rest[rest.find('\n')?..],
            '<' if rest.starts_with("<<") => rest = &rest[2..],
            '<' if rest.starts_with('<') => {
                let word = rest[1..].trim_start_matches(['-', ' ', '\t']);
                let (end, behind) = word.split_at(word.find([' ', '\t', '\n', ';', '|', '&', '<', '>', ')'])?);
                documents.push((end, rest.starts_with("<-")));
                rest = behind;
            }
            '\n' => {
                for (word, strips_tabs) in documents.drain(..) {
                    let end = shlex::split(word)?.pop()?;
                    match behind_document(rest, &end, strips_tabs) {
                        Some(behind) => rest = behind,
                        None if end != word => return open.is_empty().then_some(Quoting::Verbatim(end)),
                        // Quotes are ordinary characters in a document, but not in its substitutions.
                        None => {
                            return scan(&format!("\"{}", rest.replace('"', "")))
                                .filter(|inner| *inner == Quoting::Double);
                        }
                    }
                }
            }
            _ => {}
        }
        previous = character;
    }
    Some(match open.last() {
        Some('\'') => Quoting::Single,
        Some('"') => Quoting::Double,
        _ => Quoting::Bare,
    })
}

/// The text behind the parenthesis that closes an open one.
fn behind_parenthesis(text: &str) -> Option<&str> {
    let mut depth = 1;
    let closes = |character| {
        depth += i32::from(character == '(') - i32::from(character == ')');
        depth == 0
    };
    Some(text.split_once(closes)?.1)
}

/// The text behind the line that ends a here-document.
fn behind_document<'a>(mut text: &'a str, end: &str, strips_tabs: bool) -> Option<&'a str> {
    loop {
        let (line, rest) = text.split_once('\n')?;
        if line.trim_start_matches(|first| strips_tabs && first == '\t') == end {
            return Some(rest);
        }
        text = rest;
    }
}
