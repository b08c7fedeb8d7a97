//! A first session with the packages on a Debian 12 that has nothing of Tacet's. The meter watches it,
//! and its recording is the picture in docs/install.md.

use super::harness::script::{self, Script};
use super::harness::shortcuts::Shortcuts;
use super::packages;
use super::tally::Tally;
use crate::build::Builder;
use crate::machine::job::{self, Job, JobFile, Outcome};
use crate::machine::qemu::System;
use crate::package::{self, Extent, Format};
use crate::support::disk;
use anyhow::{Context, Result, ensure};
use fs_err as fs;
use fwq::meter::Meter;
use fwq::quantum::own_instructions;
use std::fmt::Write;
use std::path::Path;

const TITLE: &str = "session";
pub const WORK: u32 = 13;
/// Quanta of each of the two ranks, in each run.
const SAMPLES: usize = 20_000;
/// Open and guarded, each quiet and under the storm.
const RUNS: usize = 4;
/// The picture shortens each longer wait to so many seconds.
const LONGEST_WAIT: f64 = 2.5;
/// Seconds for which the picture shows the end.
const END_SECONDS: f64 = 8.0;
/// The picture shows so many of the last lines that a command prints, and so many of their characters.
const LINES: usize = 6;
const COLUMNS: usize = 118;
/// The height of the picture, in lines.
const ROWS: usize = 18;

/// Runs the session, and writes `out/session.svg`.
pub fn run(builder: &Builder, tally: &mut Tally) -> Result<()> {
    let (folder, counts) = (tempfile::tempdir()?, tempfile::NamedTempFile::new()?);
    package::build_as(builder, Format::Deb, Extent::Module, folder.path())?;
    let mut files: Vec<JobFile> = packages::files_of(folder.path())?;
    files.retain(|(name, _)| name.starts_with("decouple") || name.starts_with("fwq"));
    files.extend([script::file(builder, packages::WITHOUT_TACET)?, script::file(builder, "package/session.sh")?]);

    let (image, disk) = (packages::image(builder)?, folder.path().join("disk"));
    let machine = packages::machine();
    let system = System::Vendor { kernel: &builder.vendor_with_workaround()?, arguments: "" };
    let timeout = packages::TIMEOUT;
    let job = Job {
        meter: Some((&builder.meter()?.plugin, &[("out", counts.path())])),
        ..Job::new(&machine, system, &disk, &files, timeout)
    };
    let name = "session: install, two ranks open and guarded, quiet and under the storm, tacet off, KVM";
    let verdict = install(&job, &image).and_then(|installation| {
        let script = Script::default().step("use", &format!("sh session.sh use {WORK} {SAMPLES}"));
        let outcome = job::succeed(&Job { files: &script.with_files(&files), ..job }, TITLE)?;
        let recording = installation + &recording(&script, &outcome)?;
        let verdict = judge(&Meter::read(counts.path())?, 2 * RUNS * SAMPLES)?;
        fs::create_dir_all("out")?;
        fs::write("out/session.svg", draw(&recording, &verdict)?)?;
        println!("{verdict}\nout/session.svg");
        Ok(())
    });
    tally.record(name, verdict);
    Ok(())
}

/// Makes the job's disk from `image` and the packages, and returns the recording. The installation has a boot of its
/// own, because the meter slows DKMS's compiler down to the time limit.
fn install(job: &Job, image: &Path) -> Result<String> {
    let script = Script::default().step("install", "sh session.sh install");
    let job = Job {
        machine: &Shortcuts::On.machine(job.machine),
        keep_image: true,
        files: &script.with_files(job.files),
        words: &Shortcuts::On.words(job.words),
        meter: None,
        ..*job
    };
    let outcome = job::despite_stale_code(TITLE, || {
        disk::copy(image, job.image)?;
        job::run(&job, job::show_progress(TITLE))
    })?;
    recording(&script, &outcome)
}

/// The recording of a boot; an error if one of its commands has failed.
fn recording(script: &Script, outcome: &Outcome) -> Result<String> {
    script.verdict(outcome)?;
    Ok(fs::read_to_string(outcome.results().join("recording"))?)
}

/// The meter's verdict; an error if any instruction was stolen.
pub fn judge(meter: &Meter, expected: usize) -> Result<String> {
    let quanta: Vec<_> = meter.quanta.iter().filter(|quantum| quantum.run.is_some()).collect();
    let hit = quanta.iter().filter(|quantum| quantum.counts.total() != own_instructions(1 << WORK)).count();
    ensure!(quanta.len() == expected, "the meter saw {} quanta, not {expected}", quanta.len());
    ensure!(hit == 0, "{hit} of {} quanta lost instructions", quanta.len());
    Ok(format!("The meter in the emulator: no instruction was stolen in {} quanta.", quanta.len()))
}

/// A terminal that scrolls through the session, again and again. In `recording` a form feed begins each command:
/// its seconds and its text, and in the next lines its output.
fn draw(recording: &str, verdict: &str) -> Result<String> {
    let mut lines: Vec<(f64, &str, String)> = Vec::new();
    let mut now = 0.0;
    for part in recording.split('\x0c').skip(1) {
        let (seconds, rest) = part.split_once(' ').context("a command without its time")?;
        let (command, output) = rest.split_once('\n').context("a command without its end")?;
        let seconds: f64 = seconds.parse()?;
        let note = if seconds > LONGEST_WAIT { format!("   ({seconds} s)") } else { String::new() };
        lines.push((now, "#fff", format!("# {command}{note}")));
        now += 0.5 + seconds.min(LONGEST_WAIT);
        let output: Vec<&str> = output.lines().filter(|line| !line.is_empty()).collect();
        lines.extend((output.len() > LINES).then(|| (now, "#aaa", "...".to_owned())));
        lines.extend(output[output.len().saturating_sub(LINES)..].iter().map(|line| (now, "#aaa", (*line).to_owned())));
        now += 2.0;
    }
    lines.push((now, "#7e7", verdict.to_owned()));
    let length = now + END_SECONDS;
    // The latest line is the lowest. A viewer without animations shows the end.
    let scroll = |row: usize| format!("transform: translateY({}px)", 16 * (ROWS as i64 - 1 - row as i64));
    let mut steps = String::new();
    for (row, (at, ..)) in lines.iter().enumerate() {
        if lines.get(row + 1).is_none_or(|next| next.0 > *at) {
            writeln!(steps, "{:.2}% {{ {} }}", 100.0 * at / length, scroll(row))?;
        }
    }
    let size = format!("width='{}' height='{}'", 20 + COLUMNS * 73 / 10, 8 + 16 * ROWS);
    let mut picture = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' {size} font-family='monospace' font-size='12' xml:space='preserve'>\n\
         <style>g {{ animation: scroll {length}s step-end infinite }} @keyframes scroll {{\n{steps}}}</style>\n\
         <rect {size} fill='#222'/>\n<g transform='translate(0 {})'>\n",
        16 * (ROWS as i64 - lines.len() as i64)
    );
    for (row, (_, colour, text)) in lines.iter().enumerate() {
        let text: String = text.chars().filter(|c| !c.is_control()).take(COLUMNS).collect();
        let text = text.replace('&', "&amp;").replace('<', "&lt;");
        let y = 20 + 16 * row;
        writeln!(picture, "<text x='10' y='{y}' fill='{colour}'>{text}</text>")?;
    }
    Ok(picture + "</g>\n</svg>\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_picture_shortens_a_wait_says_so_and_keeps_text_as_text() {
        let picture = draw("\x0c300 a <b && c\nsaid\n\x0c0 d\n", "end").unwrap();
        assert!(picture.contains("># a &lt;b &amp;&amp; c   (300 s)<"), "{picture}");
        // 3 s until the first output, 2 s to read it, 2.5 s for the second command, and the end.
        assert!(picture.contains("scroll 15.5s") && picture.contains("\n19.35% "), "{picture}");
    }

    #[test]
    fn a_meter_that_saw_nothing_is_no_proof_of_silence() {
        assert!(judge(&Meter::default(), SAMPLES).is_err());
    }
}
