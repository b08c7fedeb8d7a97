//! The instructions of Linux's operations.
//!
//! `opcost` does the operations in the guest, each sample between two markers. The meter counts the instructions of all cores
//! in between. That includes the service core's work for a decoupled thread, but also its unrelated work.

use super::lines::Part;
use crate::bench::trace::{self, Listing};
use crate::bench::variants;
use crate::options::Common;
use crate::rows::Key;
use crate::study::Found;
use anyhow::Result;
use fwq::meter::Meter;
use fwq::ops::{EMPTY, OpRecording, merge};
use mk_build::support::progress::Step;
use mk_emulator::job::quoted;
use mk_emulator::qemu::Machine;
use mk_emulator::rig::{Metered, Rig};
use mk_emulator::system::System;
use std::path::Path;
use std::time::Duration;

pub struct Bench<'a> {
    pub rig: &'a Rig<'a>,
    pub common: &'a Common,
    pub count: u32,
    pub is_undecoupled: bool,
}

impl Bench<'_> {
    /// A boot for each run of opcost.
    pub fn measure(&self, key: &Key, parts: &[Part]) -> Result<Found> {
        let place = variants::place(self.common, key, key.ranks);
        let cpu = if self.is_undecoupled && key.system == System::BootMode {
            "0".into()
        } else {
            place.cpus([place.split.compute()[0]])
        };
        let (bound, decouples) = (format!("taskset -c {cpu}"), key.system.decouples() && !self.is_undecoupled);
        let mut runs = Vec::new();
        for part in parts {
            match (part, decouples) {
                (Part::Channels, true) => {
                    runs.push(("pipe", "decouple --now -t 2".into(), "--only pipe"));
                    runs.push(("channels", "decouple --now -t 2 --channels".into(), "--only pipe"));
                }
                (Part::Channels, false) => runs.push(("pipe", bound.clone(), "--only pipe")),
                // With DECOUPLE_HELPERS opcost's messages are treated like MPI's: the rank's own core copies them.
                (_, true) => runs.push(("", "env DECOUPLE_HELPERS=opcost decouple --now".into(), "")),
                (_, false) => runs.push(("", bound.clone(), "")),
            }
        }
        let mut found = Found::default();
        for (name, prefix, only) in runs {
            let (counts, key) = (tempfile::NamedTempFile::new()?, key.with(if name == "channels" { name } else { "" }));
            let recording =
                self.run(&key, &format!("{prefix} opcost -n {} {only}", self.count), &[("out", counts.path())])?;
            for cost in merge(&recording, &Meter::read(counts.path())?)? {
                let case = if name.is_empty() { cost.name } else { format!("two threads: {}", cost.name) };
                found.rows.push(key.row(&case, "instructions", "instructions", cost.insns as f64));
                found.rows.push(key.row(&case, "median time", "ns", cost.median_ns));
            }
        }
        Ok(found)
    }

    fn run(&self, key: &Key, command: &str, meter: &[(&str, &Path)]) -> Result<OpRecording> {
        let step = Step::begin(self.rig.kernels.builder.cache(), &format!("operations, {}", key.title()), 40)?;
        let machine = Machine::new(1, "1G");
        let start = Metered {
            place: &variants::place(self.common, key, key.ranks),
            // Decoupled threads need cores that run at the same time: otherwise their polling would not count.
            machine: &if self.is_undecoupled { machine.with_own_time()? } else { machine },
            // Random addresses would change the number of page tables, and so the cost of fork and exec, from boot to boot.
            script: &format!("setarch -R {command} --json results/opcost.json\n"),
            files: &[],
            meter: Some(meter),
            timeout: Duration::from_secs(600),
        };
        let outcome = variants::metered(self.rig, &start, &key.title())?;
        step.done();
        Ok(OpRecording::read(&outcome.results().join("opcost.json"))?)
    }

    /// Prints one execution, undecoupled, of the operation whose name contains `wanted`.
    pub fn trace(&self, key: &Key, wanted: &str) -> Result<Found> {
        let (counts, traced) = (tempfile::NamedTempFile::new()?, tempfile::NamedTempFile::new()?);
        // The meter skips the first windows of an operation, which run on cold paths. Slow operations are done only a
        // hundredth as often, so the count must be high for them to reach the traced windows.
        let command = format!("opcost -n 12000 --only {}", quoted(wanted));
        let recording = self.run(key, &command, &[("out", counts.path()), ("trace", traced.path())])?;
        let names = Vec::from_iter(recording.ops.into_iter().filter(|op| op.id != EMPTY).map(|op| (op.id, op.name)));
        let builder = &self.rig.kernels.builder;
        let listing = Listing::make(&[&builder.kernel()?.microkernel, &builder.linux()?.vmlinux])?;
        listing.print(trace::choose(&names, wanted)?, &trace::read(traced.path())?).map(|()| Found::default())
    }
}
