//! Times the user's own program, in turns with and without decoupling.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, anyhow, bail, ensure};
use decouple::{Device, Machine, Sysfs};

use crate::agent::{conditions, load::Storm};
use crate::child::{Child, Orphans};
use crate::measured::Node;
use crate::options::{Against, Options, words};
use crate::protocol::Turn;
use crate::report::{Program, Report, Wait};
use crate::show::units::time;
use crate::tell;

/// A prefix before one of these programs would decouple the launcher, not the ranks.
const LAUNCHERS: [&str; 6] = ["mpirun", "mpiexec", "orterun", "prterun", "srun", "aprun"];

/// Bytes of a failed run's messages that are shown.
const MAX_MESSAGES: u64 = 4096;

/// Splits a word at its first placeholder: the text before, between and after the braces.
fn placeholder(word: &str) -> Option<(&str, &str, &str)> {
    let start = word.find("{decouple}").into_iter().chain(word.find("{decouple ")).min()?;
    let (prefix, after) = word[start + 1..].split_once('}')?;
    Some((&word[..start], prefix, after))
}

/// Fills the placeholders inside a longer word, such as the script of `sh -c`.
fn fill(word: &str, decoupled: bool) -> String {
    let Some((before, prefix, after)) = placeholder(word) else { return word.into() };
    [before, if decoupled { prefix } else { "" }, &fill(after, decoupled)].concat()
}

fn expand(command: &[OsString], decoupled: bool) -> Result<Vec<OsString>> {
    let mut expanded = Vec::new();
    let mut is_marked = false;
    for word in command {
        ensure!(word != "{decouple", "put the placeholder and its options into quotes: '{{decouple -t all}}'");
        let text = word.to_str().unwrap_or_default();
        is_marked |= placeholder(text).is_some();
        match placeholder(text) {
            None => expanded.push(word.clone()),
            Some(("", prefix, "")) => {
                let prefix = words(prefix).map_err(|error| anyhow!("{text}: {error}"))?;
                expanded.extend(prefix.0.into_iter().filter(|_| decoupled).map(OsString::from));
            }
            Some(_) => expanded.push(fill(text, decoupled).into()),
        }
    }
    ensure!(!expanded.is_empty(), "a program must follow {{decouple}}");
    if !is_marked {
        let name = Path::new(&expanded[0]).file_stem().unwrap_or_default().to_string_lossy();
        ensure!(!LAUNCHERS.contains(&&*name), "mark the ranks' program, as in: {name} -n 4 {{decouple}} ./solver");
        expanded.splice(..0, decoupled.then(|| "decouple".into()));
    }
    Ok(expanded)
}

/// Refuses a command that cannot be compared.
pub fn check(options: &Options) -> Result<()> {
    if options.command.is_empty() {
        return Ok(());
    }
    expand(&options.command, false)?;
    ensure!(options.against != Some(Against::None), "--against none: a program is compared with decoupled or linux");
    Ok(())
}

/// Runs a command, and returns its seconds.
fn run_once(words: &[OsString]) -> Result<f64> {
    let _orphans = Orphans::adopt()?;
    let mut messages = tempfile::tempfile().context("cannot create a temporary file; set TMPDIR")?;
    let mut command = Command::new(&words[0]);
    // With a weaker policy from the environment, both halves could run on Linux.
    command.args(&words[1..]).env("DECOUPLE", "require").stdout(Stdio::null()).stderr(messages.try_clone()?);
    let began = Instant::now();
    let status = Child::start(&mut command)?.wait()?;
    let seconds = began.elapsed().as_secs_f64();
    if !status.success() {
        let mut tail = Vec::new();
        messages.seek(SeekFrom::Start(messages.metadata()?.len().saturating_sub(MAX_MESSAGES)))?;
        messages.read_to_end(&mut tail)?;
        String::from_utf8_lossy(&tail).lines().for_each(tell);
        bail!("{} failed ({status})", words[0].display());
    }
    Ok(seconds)
}

/// A free core keeps the counters of its last thread. So the run has used the free cores whose counters have changed.
fn add_waits(waits: &mut BTreeMap<String, Wait>, before: &Machine, after: &Machine) {
    let mut add = |name: String, count, ns| {
        let wait = waits.entry(name).or_default();
        *wait = Wait { count: wait.count + count, ns: wait.ns + ns };
    };
    let used = after.compute.iter().filter(|core| {
        let earlier = before.core(core.core).filter(|earlier| !earlier.state.occupied());
        !core.state.occupied() && earlier.is_some_and(|earlier| earlier.counters != core.counters)
    });
    for counters in used.filter_map(|core| core.counters.as_ref()) {
        for call in &counters.by_number {
            let name = syscalls::Sysno::new(call.number as usize).map(|known| known.name().to_owned());
            add(name.unwrap_or_else(|| format!("system call {}", call.number)), call.count, call.nanoseconds);
        }
        let in_calls: u64 = counters.by_number.iter().map(|call| call.nanoseconds).sum();
        let rest = counters.answer_ns.saturating_sub(in_calls);
        add("page faults and traps".into(), counters.faults + counters.traps, rest);
    }
}

/// After an error, `report` has the runs that were finished.
pub fn run(options: &Options, report: &mut Report) -> Result<()> {
    let against = report.against;
    let warnings = conditions::for_program();
    report.nodes = vec![Node { machine: fwq::host::Machine::this(), warnings, ..Node::default() }];
    let text: Vec<_> = options.command.iter().map(|word| word.to_string_lossy()).collect();
    report.program = Some(Program { command: text.join(" "), waits: BTreeMap::new() });
    // A login node has no driver, and can still launch decoupled ranks on other nodes.
    let device = Device::open().ok();
    let cores = || device.as_ref().map_or_else(|| Ok(Machine::default()), |_| Sysfs::default().machine());
    let mut storm = options.storm.then(Storm::start).transpose()?;
    let mut run = |turn: Turn| {
        let decoupled = turn == Turn::Other && against == Against::Decoupled;
        let seconds = run_once(&expand(&options.command, decoupled)?);
        // Each run must find all cores online.
        device.iter().try_for_each(Device::give_back).context("Linux did not get its cores back")?;
        storm.iter_mut().try_for_each(Storm::check)?;
        match decoupled && device.is_none() {
            true => seconds.context("the decoupled run needs `tacet on` on the nodes of its ranks"),
            false => seconds.context(turn.title(against)),
        }
    };
    // The decoupled command is the one that is likely to fail, so it also fills the caches.
    tell("warm-up run");
    run(Turn::Other)?;
    for (index, turn) in Turn::alternating(options.rounds, against).enumerate() {
        let before = cores()?;
        let seconds = run(turn)?;
        if let (Turn::Other, Some(program)) = (turn, &mut report.program) {
            add_waits(&mut program.waits, &before, &cores()?);
        }
        report.series_mut(turn).seconds.push(seconds);
        tell(&format!("run {} of {}: {}: {}", index + 1, 2 * options.rounds, turn.title(against), time(seconds * 1e9)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_prefix_takes_the_place_of_its_mark_or_comes_first() {
        let split = |text| words(text).unwrap().0.into_iter().map(OsString::from).collect::<Vec<_>>();
        for (given, linux, decoupled) in [
            ("a '' {decoupled}", "a '' {decoupled}", "decouple a '' {decoupled}"),
            ("srun '{decouple -t all}' a", "srun a", "srun decouple -t all a"),
            ("sh -c '{decouple} a|{decouple} b'", "sh -c ' a| b'", "sh -c 'decouple a|decouple b'"),
        ] {
            assert_eq!(expand(&split(given), false).unwrap(), split(linux));
            assert_eq!(expand(&split(given), true).unwrap(), split(decoupled));
        }
    }
}
