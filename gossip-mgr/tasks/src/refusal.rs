//! The refusal of a start that finds results of an earlier start, and has no word on them.

use anyhow::anyhow;
use gossip_process::text::escaped;

use crate::command_line;

/// A longer command, such as one with thousands of values, would push the question off the screen.
const LONGEST: usize = 2000;

/// The error for `gossip-mgr tasks VERB`, with the command for each choice. `found` says which results there are.
pub fn ask(verb: &str, found: &str) -> anyhow::Error {
    let arguments = std::env::args_os().skip(3).map(|word| word.to_string_lossy().into_owned());
    let arguments = Some(command_line(&arguments.collect::<Vec<_>>())).filter(|line| line.len() <= LONGEST);
    let arguments = arguments.map_or("...".into(), escaped);
    anyhow!(
        "{found}. They are outdated if a program, an input or a variable has changed since.\n\
         To keep them, and compute only the rest:\n    gossip-mgr tasks {verb} --continue {arguments}\n\
         To compute everything again:\n    gossip-mgr tasks {verb} --from-the-beginning {arguments}"
    )
}
