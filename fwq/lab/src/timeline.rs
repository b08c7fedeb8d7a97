//! Runs as pictures over time, for Perfetto and Chrome's tracing page: the Trace Event Format, in JSON.
//!
//! Each run is a process there, and each rank a track with its quanta. Tracks below it show Linux's
//! events on the rank's core. All runs begin at the same time, so that the systems can be compared
//! one below the other. Times are in microseconds, as the format has them.

use std::collections::HashMap;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde_json::{Value, json};

use fwq::engine::Mode;
use fwq::error::{Error, Result};
use fwq::meter::{Meter, Quantum};
use fwq::record::{Rank, Recording};

/// One event of the format.
#[derive(Debug, Serialize)]
struct Event {
    name: String,
    /// X: from `ts` on for `dur`; i: a moment; C: a value from now on; M: a name of a process or track.
    ph: char,
    ts: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    dur: Option<f64>,
    pid: usize,
    tid: usize,
    args: Value,
}

/// The tracks of one rank, from above.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Track {
    Quanta,
    Calls,
    Interrupts,
    Others,
}

const TRACKS: usize = 4;

/// Time before and after a run for which Linux's events are shown, since a decoupled rank has
/// events there.
const AROUND: f64 = 2e6;

/// A file of runs, written while they come.
pub struct Timeline {
    path: PathBuf,
    file: BufWriter<File>,
    runs: usize,
}

impl Timeline {
    /// # Errors
    /// [`Error::File`] if the file cannot be written.
    pub fn create(path: &Path) -> Result<Self> {
        let failed = |e| Error::file(path, e);
        fwq::earlier::keep_file(path)?;
        let mut file = BufWriter::new(File::create(path).map_err(failed)?);
        // The format allows a missing closing bracket, so the file of a killed comparison can be
        // opened, too.
        write!(file, "[").and_then(|()| file.flush()).map_err(failed)?;
        Ok(Timeline { path: path.to_owned(), file, runs: 0 })
    }

    /// Adds a run. `events` is the text of Linux's trace of it, by CLOCK_MONOTONIC.
    ///
    /// # Errors
    /// [`Error::File`] if the file cannot be written.
    pub fn add(&mut self, title: &str, recording: &Recording, meter: Option<&Meter>, events: &str) -> Result<()> {
        self.runs += 1;
        let mut run = Run { pid: self.runs, recording, events: Vec::new() };
        run.name("process_name", 0, title);
        for rank in &recording.ranks {
            run.quanta(rank, meter);
        }
        run.linux(events);
        let failed = |e| Error::file(&self.path, e);
        for (index, event) in run.events.iter().enumerate() {
            let comma = if self.runs == 1 && index == 0 { "" } else { "," };
            writeln!(self.file, "{comma}").map_err(failed)?;
            serde_json::to_writer(&mut self.file, event).map_err(|e| failed(e.into()))?;
        }
        self.file.flush().map_err(failed)
    }

    /// Ends the file.
    ///
    /// # Errors
    /// [`Error::File`] if the file cannot be written.
    pub fn finish(mut self) -> Result<()> {
        writeln!(self.file, "\n]").and_then(|()| self.file.flush()).map_err(|e| Error::file(&self.path, e))
    }
}

struct Run<'a> {
    pid: usize,
    recording: &'a Recording,
    events: Vec<Event>,
}

/// A track's number in its process.
fn number(rank: &Rank, track: Track) -> usize {
    rank.rank * TRACKS + track as usize + 1
}

/// The core that a rank ran on, as the system knows it.
fn core_of(rank: &Rank) -> Option<usize> {
    rank.placement.decoupled_core.map(|core| core as usize).or(rank.placement.cpu)
}

impl Run<'_> {
    /// The place of a moment of the run.
    fn at(&self, ticks: u64) -> f64 {
        AROUND + ticks as f64 * 1e6 / self.recording.tsc_hz
    }

    fn add(&mut self, ph: char, (rank, track): (&Rank, Track), name: &str, (ts, dur): (f64, Option<f64>), args: Value) {
        let tid = number(rank, track);
        self.events.push(Event { name: name.to_owned(), ph, ts, dur, pid: self.pid, tid, args });
    }

    fn name(&mut self, what: &str, tid: usize, name: &str) {
        let args = json!({ "name": name });
        self.events.push(Event { name: what.to_owned(), ph: 'M', ts: 0.0, dur: None, pid: self.pid, tid, args });
    }

    /// Adds a rank's quanta, with the other instructions on its core, and the events between
    /// quanta.
    fn quanta(&mut self, rank: &Rank, meter: Option<&Meter>) {
        let core = core_of(rank).map_or_else(|| "?".into(), |core| core.to_string());
        for (track, what) in [
            (Track::Quanta, format!("rank {}", rank.rank)),
            (Track::Calls, "calls and faults".into()),
            (Track::Interrupts, "interrupts".into()),
            (Track::Others, "other threads".into()),
        ] {
            self.name("thread_name", number(rank, track), &format!("core {core}: {what}"));
        }
        let own = self.recording.own_insns;
        let counted: Vec<&Quantum> = meter.into_iter().flat_map(|m| m.of(self.recording.run_id, rank.rank)).collect();
        let stolen = format!("core {core}: stolen instructions");
        for (index, (&start, &ticks)) in rank.starts.iter().zip(&rank.ticks).enumerate() {
            let (begin, end) = (self.at(start), self.at(start + ticks));
            let quantum = counted.get(index);
            let lost = quantum.map(|q| q.counts.total().saturating_sub(own));
            let (name, args) = match (quantum, lost) {
                (Some(q), Some(lost)) if lost > 0 => {
                    let args = json!({ "stolen instructions": lost, "kernel entries": q.counts.entries });
                    // A counter makes stolen instructions visible at any zoom.
                    self.add('C', (rank, Track::Quanta), &stolen, (begin, None), json!({ "stolen": lost }));
                    self.add('C', (rank, Track::Quanta), &stolen, (end, None), json!({ "stolen": 0 }));
                    ("quantum, disturbed", args)
                }
                _ => ("quantum", json!({})),
            };
            self.add('X', (rank, Track::Quanta), name, (begin, Some(end - begin)), args);
            if let (Mode::Step, Some(&next)) = (self.recording.mode, rank.starts.get(index + 1)) {
                let gap = counted.get(index + 1).and_then(|next| next.gap);
                let args = gap.map_or_else(|| json!({}), |gap| {
                    json!({ "instructions": gap.total(), "kernel entries": gap.entries, "system calls": gap.syscalls })
                });
                self.add('X', (rank, Track::Quanta), "barrier", (end, Some(self.at(next) - end)), args);
            }
        }
    }

    /// Adds Linux's events on the ranks' cores.
    fn linux(&mut self, text: &str) {
        let recording = self.recording;
        let zero = recording.monotonic_ns as f64 / 1e3 - AROUND;
        let mut open: HashMap<(usize, Track, String), (f64, String)> = HashMap::new();
        for line in text.lines().filter_map(Line::read) {
            let at = line.seconds * 1e6 - zero;
            // A decoupled thread's events come from the CPU that answers it.
            let core = line.number("core").unwrap_or(line.cpu);
            let Some(rank) = recording.ranks.iter().find(|rank| core_of(rank) == Some(core)) else { continue };
            if !(0.0..=self.at(rank.end) + AROUND).contains(&at) {
                continue;
            }
            let (track, key, begins, name) = match line.event {
                "decouple_trap" => {
                    self.add('i', (rank, Track::Calls), "doorbell heard", (at, None), json!({}));
                    (Track::Calls, "", true, line.trap())
                }
                "decouple_answer" => {
                    // The event tells how long ago the thread trapped, which was before Linux
                    // noticed the doorbell.
                    let waited = line.number("ns").unwrap_or(0) as f64 / 1e3;
                    if let Some((heard, name)) = open.remove(&(core, Track::Calls, String::new())) {
                        let args = json!({ "heard after µs": heard - (at - waited) });
                        self.add('X', (rank, Track::Calls), &name, (at - waited, Some(waited)), args);
                    }
                    continue;
                }
                "sched_switch" => {
                    if let Some((begin, name)) = open.remove(&(core, Track::Others, String::new())) {
                        self.add('X', (rank, Track::Others), &name, (begin, Some(at - begin)), json!({}));
                    }
                    let next = line.number("next_pid").unwrap_or(0);
                    if next == 0 || next == rank.placement.tid as usize {
                        continue;
                    }
                    (Track::Others, "", true, line.text("next_comm").to_owned())
                }
                "sys_enter" | "sys_exit" if line.tid != rank.placement.tid => continue,
                "sys_enter" => (Track::Calls, "", true, line.call()),
                "sys_exit" => (Track::Calls, "", false, String::new()),
                event => match (event.strip_suffix("_entry"), event.strip_suffix("_exit")) {
                    (Some(kind), _) => (Track::Interrupts, kind, true, line.interrupt(kind)),
                    (_, Some(kind)) => (Track::Interrupts, kind, false, String::new()),
                    _ => continue,
                },
            };
            let place = (core, track, key.to_owned());
            if begins {
                open.insert(place, (at, name));
            } else if let Some((begin, name)) = open.remove(&place) {
                self.add('X', (rank, track), &name, (begin, Some(at - begin)), json!({}));
            }
        }
    }
}

/// A line of tracefs: `COMM-TID [CPU] FLAGS SECONDS: EVENT: FIELDS`.
struct Line<'a> {
    tid: i32,
    cpu: usize,
    seconds: f64,
    event: &'a str,
    fields: &'a str,
}

impl<'a> Line<'a> {
    fn read(line: &'a str) -> Option<Self> {
        let (before, rest) = line.split_once(": ")?;
        let (event, fields) = rest.split_once(": ")?;
        let (thread, place) = before.rsplit_once('[')?;
        Some(Line {
            tid: thread.trim().rsplit('-').next()?.parse().ok()?,
            cpu: place.split(']').next()?.parse().ok()?,
            seconds: place.rsplit(' ').next()?.parse().ok()?,
            event,
            fields,
        })
    }

    /// The text after `key=`, up to the next key.
    fn text(&self, key: &str) -> &'a str {
        let found = self.fields.split_once(&format!("{key}=")).map_or("", |(_, value)| value);
        let end = found.find('=').and_then(|next| found[..next].rfind(' ')).unwrap_or(found.len());
        found[..end].trim_end_matches([']', ' '])
    }

    fn number(&self, key: &str) -> Option<usize> {
        self.text(key).parse().ok()
    }

    /// Why a decoupled thread trapped.
    fn trap(&self) -> String {
        match self.text("trap") {
            // TRAP_SYSCALL and TRAP_STOP of the microkernel's interface, and the processor's page fault.
            "256" => call_name(self.number("call")),
            "258" => "stopped by Linux".into(),
            "14" => "page fault".into(),
            trap => format!("trap {trap}"),
        }
    }

    /// `NR 1 (...)`.
    fn call(&self) -> String {
        call_name(self.fields.split(' ').nth(1).and_then(|number| number.parse().ok()))
    }

    fn interrupt(&self, kind: &str) -> String {
        let detail = [self.text("name"), self.text("action"), self.text("function")].concat();
        if detail.is_empty() { kind.to_owned() } else { format!("{kind}: {detail}") }
    }
}

fn call_name(number: Option<usize>) -> String {
    let known = number.and_then(syscalls::Sysno::new).map(|call| call.name().to_owned());
    known.unwrap_or_else(|| "unknown system call".into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use fwq::engine::Clock;
    use fwq::host::{Hardware, Machine, Placement};
    use fwq::record::{Common, Part};
    use std::fs;

    /// Two quanta of 100 µs from second 5 of Linux's clock on, on core 1.
    fn recording(decoupled: bool) -> Recording {
        let placement =
            Placement { tid: 7, cpu: Some(1), decoupled_core: decoupled.then_some(1), ..Placement::default() };
        let part = Part {
            placement,
            usage: None,
            hardware: Hardware::default(),
            clock: Clock::default(),
            begin: 0,
            end: 250,
            starts: vec![0, 150],
            ticks: vec![100, 100],
        };
        let common = Common {
            program: "mpi-fwq",
            mode: Mode::Step,
            iterations: 1,
            warmup: 0,
            run_id: 1,
            mpi: None,
            machine: Machine::default(),
            tsc_hz: Some(1e6),
            detour_us: 5.0,
        };
        let mut recording = Recording::assemble(common, vec![part]).unwrap();
        recording.monotonic_ns = 5_000_000_000;
        recording
    }

    /// Name, begin and length of all spans and moments of a file, but for the quanta.
    fn events(recording: &Recording, meter: Option<&Meter>, text: &str) -> (Value, Vec<String>) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("trace.json");
        let mut timeline = Timeline::create(&path).unwrap();
        timeline.add("one", recording, meter, text).unwrap();
        timeline.add("two", recording, meter, "").unwrap();
        timeline.finish().unwrap();
        let all: Value = serde_json::from_str(&fs::read_to_string(path).unwrap()).unwrap();
        let shown =
            all.as_array().unwrap().iter().filter(|event| event["tid"].as_u64() != Some(1) && event["ph"] != "M");
        let shown = shown.map(|event| {
            let length = event["dur"].as_f64().map_or(String::new(), |dur| format!("+{dur:.0}"));
            format!("{} {:.0}{length}", event["name"].as_str().unwrap(), event["ts"].as_f64().unwrap() - AROUND)
        });
        let shown = shown.collect();
        (all, shown)
    }

    #[test]
    fn quanta_have_what_was_stolen_and_barriers_lie_between() {
        let own = recording(false).own_insns;
        let text = format!(
            "tacet-meter,2,2\nV,0,0,0,0,0,0,0\nV,1,0,0,0,0,0,0\nQ,1,0,1,4,{own},0,0,0,0,0,0,0,0,0,0,0\nQ,1,0,1,0,{own},70,2,0,0,0,9,0,0,0,0,0\nend,2,0\n"
        );
        let meter = Meter::parse(&text, Path::new("m")).unwrap();
        let (all, _) = events(&recording(false), Some(&meter), "");
        let of_first = all.as_array().unwrap().iter().filter(|event| event["pid"] == 1 && event["ph"] == "X");
        let rows: Vec<_> = of_first
            .map(|e| (e["name"].as_str().unwrap(), e["ts"].as_f64().map(|ts| ts - AROUND), e["dur"].as_f64()))
            .collect();
        let expected = [("quantum", 0.0, 100.0), ("barrier", 100.0, 50.0), ("quantum, disturbed", 150.0, 100.0)];
        assert_eq!(rows, expected.map(|(name, ts, dur)| (name, Some(ts), Some(dur))));
        assert!(all.to_string().contains(r#""stolen instructions":70"#));
    }

    #[test]
    fn a_decoupled_ranks_calls_begin_before_linux_hears_of_them() {
        let (_, shown) = events(
            &recording(true),
            None,
            "# tracer: nop\n\
             mpi-fwq-7 [000] ..... 5.000110: decouple_trap: core=1 trap=256 error=0 address=0 call=1 args=1,2,3,0,0,0\n\
             mpi-fwq-7 [000] ..... 5.000120: decouple_answer: core=1 result=5 ns=20000\n\
             mpi-fwq-7 [000] ..... 5.000130: decouple_trap: core=2 trap=256 error=0 address=0 call=1 args=1,2,3,0,0,0\n",
        );
        assert_eq!(shown, ["doorbell heard 110", "write 100+20"]);
    }

    #[test]
    fn on_other_systems_interrupts_and_threads_that_take_the_core_are_shown() {
        let (_, shown) = events(
            &recording(false),
            None,
            " mpi-fwq-7 [001] d.h.. 5.000010: hrtimer_expire_entry: hrtimer=0000 function=tick_nohz_handler now=5\n \
             mpi-fwq-7 [001] d.h.. 5.000012: hrtimer_expire_exit: hrtimer=0000\n \
             mpi-fwq-7 [001] ..s.. 5.000013: softirq_entry: vec=1 [action=TIMER]\n \
             mpi-fwq-7 [001] ..s.. 5.000015: softirq_exit: vec=1 [action=TIMER]\n \
             mpi-fwq-7 [001] d.... 5.000020: sched_switch: prev_comm=mpi-fwq prev_pid=7 prev_prio=120 prev_state=R ==> next_comm=my daemon next_pid=9 next_prio=120\n \
             my daemon-9 [001] d.... 5.000025: sys_enter: NR 1 (1, 2, 3)\n \
             my daemon-9 [001] d.... 5.000030: sched_switch: prev_comm=my daemon prev_pid=9 prev_prio=120 prev_state=S ==> next_comm=mpi-fwq next_pid=7 next_prio=120\n \
             mpi-fwq-7 [001] ..... 5.000110: sys_enter: NR 7 (1, 2, 3)\n \
             mpi-fwq-7 [001] ..... 5.000112: sys_exit: NR 7 = 0\n \
             other-8 [000] ..... 5.000112: hrtimer_expire_entry: hrtimer=0000 function=tick_nohz_handler now=5\n \
             mpi-fwq-7 [001] d.h.. 9.000010: hrtimer_expire_entry: hrtimer=0000 function=tick_nohz_handler now=5\n",
        );
        assert_eq!(
            shown,
            ["hrtimer_expire: tick_nohz_handler 10+2", "softirq: TIMER 13+2", "my daemon 20+10", "poll 110+2"]
        );
    }
}
