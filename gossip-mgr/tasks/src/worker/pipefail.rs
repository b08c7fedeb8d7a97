//! Lets the text of `sh -c` fail if any program of a pipe fails.
//!
//! A pipe has the status of its last program, so `./simulate | tail -1` succeeds after a crash. The shell's option
//! `pipefail` mends that. The script itself switches the option on, because only the node, or a container, knows its
//! shell. Debian 12's `sh` lacks the option, and hands the script over to bash.

use crate::script;

/// Bash without start-up files and `{a,b}`, and with backslashes in `echo`, as `sh` is. `$-` has the shell's options.
const BASH: &str = "bash -p +B -O xpg_echo -$-c";
/// SIGPIPE ends a program whose reader has seen enough, as in `./simulate | head -1`.
const PARDON_SIGPIPE: &str = "trap '[ $? != 141 ] || exit 0' EXIT; ";

/// Changes the script in a command, if it can have a pipe.
pub fn switch_on(command: &mut [String]) {
    let Some(text) = script::shell_text(command).map(|at| &mut command[at]) else { return };
    let without_or = text.replace("||", ";");
    let Some((_, rest)) = without_or.split_once('|') else { return };
    // If commands follow the pipe, its status may have kept them from running.
    let is_last = !rest.trim_end().contains([';', '\n']) && !rest.contains("&&");
    let strict = format!("set -o pipefail; {}{text}", if is_last { PARDON_SIGPIPE } else { "" });
    // A command with a zero byte cannot be started at all.
    let Ok(quoted) = shlex::try_quote(&strict) else { return };
    *text = format!("(set -o pipefail) 2>/dev/null || exec {BASH} {quoted} \"$0\" \"$@\"; {strict}");
}
