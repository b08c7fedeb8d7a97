//! Completions and sections of manual pages. Both come from the help of the installed programs, so they cannot become
//! outdated, and no other program needs code for them.

use anyhow::Result;
use clap::{Arg, ArgAction, CommandFactory, ValueHint};

use crate::arguments::{Arguments, Shell};
use crate::{forward, programs};

/// Runs a program with some words before `-h`, and returns its output.
type Ask<'a> = &'a dyn Fn(&[String]) -> Result<String>;

/// The help of a program or of a verb.
struct Help {
    name: String,
    text: String,
    verbs: Vec<Help>,
}

/// The indented lines below a heading.
fn section<'a>(text: &'a str, heading: &'a str) -> impl Iterator<Item = &'a str> {
    text.lines().skip_while(move |line| *line != heading).skip(1).take_while(|line| line.starts_with(' '))
}

/// The verbs of a list of commands, and those that only the lines of usage have, as `decouple status`.
fn verbs_in(text: &str, name: &str) -> Vec<String> {
    let listed = section(text, "Commands:").filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let usages = text.lines().skip_while(|line| !line.starts_with("Usage: ")).take_while(|line| !line.is_empty());
    let program = format!("{name} ");
    let used =
        usages.filter_map(|line| line.trim_start_matches("Usage:").trim().strip_prefix(&program)?.split(' ').next());
    let mut verbs = Vec::new();
    for verb in listed.chain(used).filter(|verb| verb.starts_with(char::is_lowercase) && *verb != "help") {
        if !verbs.iter().any(|known| known == verb) {
            verbs.push(verb.to_owned());
        }
    }
    verbs
}

impl Help {
    fn read(name: &str, words: &[String], ask: Ask) -> Result<Self> {
        let text = ask(words)?;
        let verb = |verb: String| Self::read(&verb, &[words, std::slice::from_ref(&verb)].concat(), ask);
        let verbs = verbs_in(&text, name).into_iter().map(verb).collect::<Result<_>>()?;
        Ok(Self { name: name.into(), text, verbs })
    }

    fn of_program(program: &str) -> Result<Self> {
        let name = program.rsplit('/').next().unwrap_or(program);
        Self::read(name, &[], &|words| programs::run(programs::command(program).args(words).arg("-h")))
    }

    /// Adds the options and the verbs of this help to a description for clap.
    fn extend(&self, command: clap::Command) -> clap::Command {
        let options = self.text.lines().filter_map(option);
        let operands = Arg::new("operands").num_args(0..).value_hint(ValueHint::AnyPath);
        let verbs = self.verbs.iter().map(|verb| {
            let about = verb.text.lines().next().unwrap_or_default().to_owned();
            verb.extend(clap::Command::new(verb.name.clone()).about(about))
        });
        let command = command.disable_help_flag(true).disable_help_subcommand(true).args(options).subcommands(verbs);
        if self.verbs.is_empty() { command.arg(operands) } else { command }
    }

    fn write_verbs(&self, title: &str, page: &mut String) {
        for verb in &self.verbs {
            let title = format!("{title} {}", verb.name);
            *page += &format!(".SS {title}\n{}", verbatim(verb.text.lines()));
            verb.write_verbs(&title, page);
        }
    }
}

/// The option in a line such as `  -c, --cores <LIST>  Cores to choose from`.
fn option(line: &str) -> Option<Arg> {
    let line = line.strip_prefix("      ").filter(|rest| rest.starts_with("--")).or(line.strip_prefix("  "))?;
    let (names, about) = line.split_once("  ").unwrap_or((line, ""));
    let (short, long) = names.strip_prefix("--").map(|long| ("", long)).or(names.split_once(", --"))?;
    let name = long.split([' ', '[', '=', '.']).next().filter(|_| names.starts_with('-'))?;
    let takes_value = long[name.len()..].starts_with(" <");
    let option =
        Arg::new(name.to_owned()).long(name.to_owned()).short(short.chars().nth(1)).help(about.trim().to_owned());
    Some(if takes_value { option.value_hint(ValueHint::AnyPath) } else { option.action(ArgAction::SetTrue) })
}

/// This program's own verbs, and those of the other programs that are installed.
fn own_command() -> Result<clap::Command> {
    let mut own = forward::with_verbs(Arguments::command());
    for foreign in forward::VERBS {
        let ([verb], Some(_)) = (foreign.verb, foreign.command()) else { continue };
        let ask = |words: &[String]| match foreign.command() {
            Some(mut command) => programs::run(command.args(words).arg("-h")),
            None => Ok(String::new()),
        };
        let help = Help::read(verb, &[], &ask)?;
        own = own.mut_subcommand(verb, |command| help.extend(command));
    }
    Ok(own)
}

/// The completions for one of Tacet's programs, or for this one.
pub fn completions(shell: Shell, program: Option<&str>) -> Result<String> {
    let mut command = match program.map(Help::of_program).transpose()? {
        Some(help) => help.extend(clap::Command::new(help.name.clone())),
        None => own_command()?,
    };
    let shell = match shell {
        Shell::Bash => clap_complete::Shell::Bash,
        Shell::Zsh => clap_complete::Shell::Zsh,
    };
    let (name, mut script) = (command.get_name().to_owned(), Vec::new());
    clap_complete::generate(shell, &mut command, name, &mut script);
    Ok(String::from_utf8(script)?)
}

/// Lines that roff neither fills nor interprets.
fn verbatim<'a>(lines: impl Iterator<Item = &'a str>) -> String {
    let escaped = |line: &str| format!("\\&{}\n", line.replace('\\', "\\e").replace('-', "\\-").replace('\'', "\\(aq"));
    format!(".nf\n{}.fi\n", lines.map(escaped).collect::<String>())
}

/// A file for help2man's `--include`: the help of each verb, and the examples with their lines kept apart.
pub fn manual_sections(program: &str) -> Result<String> {
    let help = match program {
        // The other programs have their own pages.
        "tacet" => {
            let mut own = Arguments::command();
            own.build();
            let verbs = own.get_subcommands_mut().filter(|verb| !verb.is_hide_set() && verb.get_name() != "help");
            let help = |verb: &mut clap::Command| Help {
                name: verb.get_name().into(),
                text: verb.render_help().to_string(),
                verbs: Vec::new(),
            };
            let verbs = verbs.map(help).collect();
            Help { name: program.into(), text: own.render_help().to_string(), verbs }
        }
        _ => Help::of_program(program)?,
    };
    let mut page = String::new();
    if !help.verbs.is_empty() {
        page += "[VERBS]\n";
        help.write_verbs(&help.name, &mut page);
    }
    let mut examples =
        help.text.lines().skip_while(|line| !["Examples:", "Example:"].contains(line)).skip(1).peekable();
    if examples.peek().is_some() {
        page += &format!("[=EXAMPLES]\n{}", verbatim(examples));
    }
    Ok(page)
}
