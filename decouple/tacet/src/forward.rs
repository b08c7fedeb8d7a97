//! The verbs that other programs have.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use crate::programs;

/// The name of mk in this table.
const MK: &str = "mk";
const IMAGE: &str = "Tacet's image";

/// A verb of another program.
struct Foreign {
    verb: &'static [&'static str],
    /// The program, and the words before the user's.
    command: &'static [&'static str],
    /// Where the program comes from.
    origin: &'static str,
    /// The line in the help.
    about: &'static str,
}

const fn foreign(
    verb: &'static [&'static str],
    command: &'static [&'static str],
    origin: &'static str,
    about: &'static str,
) -> Foreign {
    Foreign { verb, command, origin, about }
}

const VERBS: &[Foreign] = &[
    foreign(
        &["noise"],
        &["tacet-noise"],
        "the package fwq, or the crate tacet-noise",
        "Measure this machine's noise and name its causes",
    ),
    foreign(&["status"], &["decouple", "status"], "the package decouple", "Show the compute cores and their threads"),
    foreign(&["cores"], &["corectl"], "the package decouple", "Reserve and manage compute cores (also: corectl)"),
    foreign(&["cell"], &["cell"], "the package decouple", "Named shares of the machine (also: cell)"),
    foreign(&["node", "install"], &["tacet-install"], IMAGE, "Set this machine up"),
    foreign(&["node", "upgrade"], &["tacet-upgrade"], IMAGE, "Renew its kernels"),
    foreign(&["node", "cluster"], &["tacet-cluster"], IMAGE, "Join a cluster"),
    foreign(&["node", "report"], &["tacet-report"], IMAGE, "Describe it"),
    foreign(
        &["lab"],
        &[MK],
        "the package tacet, or the crate mk",
        "Measure and try Tacet in emulated machines: the verbs of mk",
    ),
];

/// The script of the checkout that has started this program, or an installed mk.
fn mk() -> Option<Command> {
    let checkout = std::env::var_os("TACET_TREE").map(|tree| PathBuf::from(tree).join("mk"));
    // PATH is not searched, because other programs have this name, too.
    let installed = programs::own_directories().into_iter().take(1).chain(["/usr/lib/tacet".into()]);
    checkout.into_iter().chain(installed).map(|place| place.join(MK)).find(|mk| mk.is_file()).map(Command::new)
}

impl Foreign {
    /// `None` if the program is not installed.
    fn program(&self) -> Option<Command> {
        match self.command[0] {
            MK => mk(),
            program => programs::is_installed(program).then(|| programs::command(program)),
        }
    }
}

/// At a Tab the shell passes `-- tacet` and the words so far. After a verb of another program, that program completes them.
fn exec_to_complete(words: &[OsString]) -> Result<()> {
    let [_, _, verb, _, ..] = words else { return Ok(()) };
    let foreign = VERBS.iter().find(|foreign| foreign.verb.len() == 1 && verb == foreign.verb[0]);
    let Some((foreign, mut command)) = foreign.and_then(|foreign| Some((foreign, foreign.program()?))) else {
        return Ok(());
    };
    // A program that gets the verb as its first word knows it already.
    command.envs((foreign.command.len() == 1).then_some((describe::AS_VERB, verb)));
    Err(command.args(words).exec()).with_context(|| format!("cannot run {}", foreign.command[0]))
}

/// Becomes the program that has the verb of these words. Returns if the verb is this program's own.
pub fn exec_if_foreign(words: &[OsString]) -> Result<()> {
    if std::env::var_os(describe::VARIABLE).is_some() {
        return exec_to_complete(words);
    }
    let (words, help) = match words {
        [first, rest @ ..] if first == "help" => (rest, Some("--help")),
        _ => (words, None),
    };
    let fits = |foreign: &&Foreign| words.iter().take(foreign.verb.len()).eq(foreign.verb);
    let Some(foreign) = VERBS.iter().find(fits) else { return Ok(()) };
    let missing = || format!("{} is not installed; it comes with {}", foreign.command[0], foreign.origin);
    let mut command = foreign.program().with_context(missing)?;
    let error = command.args(&foreign.command[1..]).args(&words[foreign.verb.len()..]).args(help).exec();
    Err(error).with_context(|| format!("cannot run {}", command.get_program().display()))
}

/// Adds these verbs to the program's own.
pub fn with_verbs(own: clap::Command) -> clap::Command {
    let listed = |words: usize| VERBS.iter().filter(move |foreign| foreign.verb.len() == words);
    let verb = |foreign: &Foreign| clap::Command::new(foreign.verb[foreign.verb.len() - 1]).about(foreign.about);
    let node = clap::Command::new("node").about("For a machine that has booted Tacet's image");
    let node = node.subcommands(listed(2).map(verb)).subcommand_required(true);
    own.subcommands(listed(1).map(verb)).subcommand(node)
}
