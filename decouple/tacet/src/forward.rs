//! The verbs that other programs have.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::programs;

/// The name of mk in this table.
const MK: &str = "mk";
const IMAGE: &str = "Tacet's image";

/// A verb of another program.
pub struct Foreign {
    pub verb: &'static [&'static str],
    /// The program, and the words before the user's.
    command: &'static [&'static str],
    /// Where the program comes from.
    origin: &'static str,
    /// The line in the help; empty for a verb that the help leaves out.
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

const fn of_mk(command: &'static [&'static str], about: &'static str) -> Foreign {
    Foreign { verb: command.split_at(1).1, command, origin: "the package tacet", about }
}

pub const VERBS: &[Foreign] = &[
    foreign(&["noise"], &["tacet-noise"], "the package fwq", "Measure this machine's noise and name its causes"),
    foreign(&["status"], &["decouple", "status"], "the package decouple", "Show the compute cores and their threads"),
    foreign(&["cores"], &["corectl"], "the package decouple", "Reserve and manage compute cores (also: corectl)"),
    foreign(&["cell"], &["cell"], "the package decouple", "Named shares of the machine (also: cell)"),
    foreign(&["node", "install"], &["tacet-install"], IMAGE, "Set this machine up"),
    foreign(&["node", "upgrade"], &["tacet-upgrade"], IMAGE, "Renew its kernels"),
    foreign(&["node", "cluster"], &["tacet-cluster"], IMAGE, "Join a cluster"),
    foreign(&["node", "report"], &["tacet-report"], IMAGE, "Describe it"),
    of_mk(&[MK, "fwq"], "Measure the time that noise costs an MPI job, in emulated machines"),
    of_mk(&[MK, "run"], "Compare the noise in emulated machines"),
    of_mk(&[MK, "compare"], "Compare your own program in emulated machines"),
    of_mk(&[MK, "bench"], "Measure single operations in emulated machines"),
    of_mk(&[MK, "report"], "Write the table and the page of a comparison; without a directory the same as check"),
    of_mk(&[MK, "shell"], "Try Tacet in an emulated machine"),
    of_mk(&[MK, "cluster"], "Try Tacet on several emulated machines"),
    of_mk(&[MK, "image"], "Make a disk for real machines"),
    of_mk(&[MK, "doctor"], "Check what the emulated machines need"),
    foreign(&["lab"], &[MK], "the package tacet", "These and all other verbs of mk"),
    // The `tacet` that cargo installed for release 0.3.0 had these, too.
    of_mk(&[MK, "setup"], ""),
    of_mk(&[MK, "build"], ""),
    of_mk(&[MK, "boot"], ""),
    of_mk(&[MK, "package"], ""),
    of_mk(&[MK, "test"], ""),
    of_mk(&[MK, "doc"], ""),
    of_mk(&[MK, "clean"], ""),
    of_mk(&[MK, "--no-install"], ""),
];

/// The script of the checkout that has started this program, or an installed mk.
fn mk() -> Option<Command> {
    let checkout = std::env::var_os("TACET_TREE").map(|tree| PathBuf::from(tree).join("mk"));
    // PATH is not searched, because other programs have this name, too.
    let installed = programs::own_directories().into_iter().take(1).chain(["/usr/lib/tacet".into()]);
    checkout.into_iter().chain(installed).map(|place| place.join(MK)).find(|mk| mk.is_file()).map(Command::new)
}

impl Foreign {
    /// The command without the user's words; `None` if its program is not installed.
    pub fn command(&self) -> Option<Command> {
        let (program, words) = self.command.split_first()?;
        let mut command = match *program {
            MK => mk()?,
            _ => programs::is_installed(program).then(|| programs::command(program))?,
        };
        command.args(words);
        Some(command)
    }

    fn is_of_mk(&self) -> bool {
        self.command[0] == MK
    }

    pub fn is_listed(&self) -> bool {
        !self.about.is_empty()
    }
}

/// Becomes the program that has the verb of these words. Returns if the verb is this program's own.
pub fn exec_if_foreign(words: &[OsString]) -> Result<()> {
    let (words, help) = match words {
        [first, rest @ ..] if first == "help" => (rest, Some("--help")),
        _ => (words, None),
    };
    let fits = |foreign: &&Foreign| words.iter().take(foreign.verb.len()).eq(foreign.verb);
    let Some(foreign) = VERBS.iter().find(fits) else { return Ok(()) };
    let mut command = match foreign.command() {
        _ if words == ["report"] && help.is_none() => {
            let mut own = Command::new(std::env::current_exe().context("cannot find this program")?);
            own.arg("check");
            own
        }
        Some(command) => command,
        // mk builds this program from its sources.
        None if foreign.verb == ["noise"]
            && let Some(mut mk) = mk() =>
        {
            mk.arg("noise");
            mk
        }
        None if foreign.is_of_mk() => bail!("{}: this needs {}", foreign.verb[0], foreign.origin),
        None => bail!("{} is not installed; it comes with {}", foreign.command[0], foreign.origin),
    };
    let error = command.args(&words[foreign.verb.len()..]).args(help).exec();
    Err(error).with_context(|| format!("cannot run {}", command.get_program().display()))
}

/// Adds these verbs to the program's own.
pub fn with_verbs(own: clap::Command) -> clap::Command {
    let listed = |words: usize| VERBS.iter().filter(move |foreign| foreign.is_listed() && foreign.verb.len() == words);
    let verb = |foreign: &Foreign| clap::Command::new(foreign.verb[foreign.verb.len() - 1]).about(foreign.about);
    let node = clap::Command::new("node").about("For a machine that has booted Tacet's image");
    let node = node.subcommands(listed(2).map(verb)).subcommand_required(true);
    // clap has one list of verbs. So it leaves out the emulator's, which get a list of their own behind the options.
    let verbs = listed(1).map(|foreign| verb(foreign).hide(foreign.is_of_mk()));
    let lines = listed(1).filter(|foreign| foreign.is_of_mk()).map(|it| format!("  {:12} {}\n", it.verb[0], it.about));
    let examples = own.get_after_help().map(ToString::to_string).unwrap_or_default();
    let end = format!("Commands for emulated machines and boot mode:\n{}\n{examples}", String::from_iter(lines));
    own.subcommands(verbs).subcommand(node).after_help(end)
}
