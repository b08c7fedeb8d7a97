//! Writes the raw samples of StartSync, in the formats of `fwq`.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use fwq::engine::Mode;
use fwq::formats::{Format, Outputs};
use fwq::host::Machine;
use fwq::record::{Common, Recording};

use super::reduce::Observed;
use crate::options::Options;
use crate::proc;

pub struct Samples {
    /// The directory of this node.
    folder: PathBuf,
    formats: Vec<Format>,
    has_recordings: bool,
    machine: Machine,
}

impl Samples {
    pub fn new(folder: &Path, options: &Options, machine: &Machine) -> Result<Self> {
        let folder = folder.join(machine.hostname.replace('/', "_"));
        fs::create_dir_all(&folder).with_context(|| {
            format!("cannot create {}; choose a directory with --out that all nodes share", folder.display())
        })?;
        let (formats, has_recordings) = (options.format.clone(), options.recordings);
        Ok(Samples { folder, formats, has_recordings, machine: machine.clone() })
    }

    /// Each rank is a recording of its own, in the directory `run`/cpuN.
    pub fn write(&self, run: &str, rank: &Observed, iterations: u64) -> Result<()> {
        let common = Common {
            program: "fwq",
            mode: Mode::Start,
            iterations,
            warmup: 0,
            run_id: 0,
            mpi: None,
            machine: self.machine.clone(),
            tsc_hz: None,
            detour_us: 1.0,
        };
        let out = self.folder.join(run).join(format!("cpu{}", rank.cpu));
        let json = self.has_recordings.then(|| out.join("fwq.json"));
        let outputs = Outputs { out, format: self.formats.clone(), json };
        outputs.check(common.program)?;
        outputs.write(&Recording::assemble(common, Vec::from_iter(rank.samples.clone()))?)?;
        // Linux would otherwise write the files back during a later round.
        for file in proc::entries(&outputs.out) {
            let synced = File::open(&file).and_then(|file| file.sync_all());
            synced.with_context(|| format!("cannot write {}", file.display()))?;
        }
        Ok(())
    }
}
