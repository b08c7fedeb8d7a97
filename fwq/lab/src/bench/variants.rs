//! The settings that take turns within one boot of a system, and the start of such a boot.

use crate::name;
use crate::options::Common;
use crate::rows::Key;
use crate::study::GUARDED;
use anyhow::{Result, bail, ensure};
use clap::builder::PossibleValuesParser;
use mk_emulator::job::{self, JobFile, Outcome};
use mk_emulator::kernel_log;
use mk_emulator::parallel::Ended;
use mk_emulator::place::Place;
use mk_emulator::rig::{Metered, Rig, Start};
use mk_emulator::system::System;

/// The module's parameters that switch a shortcut off.
const SHORTCUTS: [&str; 7] =
    ["windows", "local_polls", "local_clock", "local_wakes", "local_yields", "lingering", "merging"];

/// An option of `decouple`.
#[derive(Clone, Copy, clap::ValueEnum)]
enum With {
    /// `decouple --when steady`
    Steady,
    /// `decouple --remote-calls`, in boot mode
    RemoteCalls,
}

impl With {
    fn options(self) -> &'static str {
        match self {
            Self::Steady => "--when steady",
            Self::RemoteCalls => "--remote-calls",
        }
    }

    fn fits(self, system: System) -> bool {
        match self {
            Self::Steady => system.decouples(),
            Self::RemoteCalls => system == System::BootMode,
        }
    }
}

#[derive(clap::Args)]
pub struct Variants {
    /// Also measure with each of these options of `decouple`
    #[arg(long, value_name = "OPTION", value_delimiter = ',', conflicts_with = "meter")]
    with: Vec<With>,
    /// Also measure the module without each of these shortcuts, and at last with all again
    #[arg(long, value_name = "SHORTCUT", value_delimiter = ',', value_parser = PossibleValuesParser::new(SHORTCUTS), conflicts_with = "meter")]
    without: Vec<String>,
    /// With --meter: decouple nothing, and use one core. That gives the cost of Tacet for programs that do not use it
    #[arg(long, requires = "meter")]
    pub undecoupled: bool,
}

pub struct Variant {
    pub name: String,
    /// The shortcut that is off, or nothing.
    pub shortcut: String,
    /// The words before each rank's command.
    pub words: String,
}

impl Variants {
    /// Refuses a variant that none of the systems has.
    pub fn check(&self, systems: &[System]) -> Result<()> {
        if let Some(&with) = self.with.iter().find(|with| !systems.iter().any(|&system| with.fits(system))) {
            bail!(
                "--with {}: no measured system has `decouple {}`; add boot-mode to --systems",
                name(with),
                with.options()
            );
        }
        ensure!(
            self.without.is_empty() || systems.iter().any(|system| system.has_module()),
            "--without is for the module: add siblings or whole-cores to --systems"
        );
        Ok(())
    }

    /// The usual setting comes first.
    pub fn of(&self, system: System) -> Vec<Variant> {
        let variant = |name: &str, shortcut: &str, options: &str| Variant {
            name: name.into(),
            shortcut: shortcut.into(),
            words: format!("{} {options}", system.decouple()),
        };
        let mut all = vec![variant("", "", "")];
        let fitting = self.with.iter().filter(|with| with.fits(system));
        all.extend(fitting.map(|&with| variant(&name(with), "", with.options())));
        if system.has_module() && !self.without.is_empty() {
            all.extend(self.without.iter().map(|shortcut| variant(&format!("without {shortcut}"), shortcut, "")));
            // Two equal runs show how much of a difference is chance.
            all.push(variant("again", "", ""));
        }
        all
    }
}

/// The place of a boot in the ordinary emulator, with so many busy cores.
pub fn place(common: &Common, key: &Key, busy: u32) -> Place {
    Place { is_guarded: key.variant.starts_with(GUARDED), ..Place::new(key.system, common.split(busy)) }
}

/// A boot in the ordinary emulator whose job must succeed.
pub fn metered(rig: &Rig, start: &Metered, title: &str) -> Result<Outcome> {
    let outcome = job::despite_stale_code(title, || rig.meter(start, job::show_progress(title)))?;
    outcome.expect_success(title)?;
    kernel_log::check(&outcome, title).map(|()| outcome)
}

/// A boot in parallel time, in which bash runs `script` with the variable of lab.sh. The script must succeed.
pub fn in_parallel_time(rig: &Rig, start: &Start) -> Result<Outcome> {
    let script = format!("cpus_per_core={}\n{}", start.place.threads, start.script);
    let files: &[JobFile] = &[start.files, &[("runs.sh".into(), script.into())]].concat();
    let Ended { outcome, progress, .. } = rig.start(&Start { script: "exec bash runs.sh\n", files, ..*start })?;
    outcome.expect_success(&progress)?;
    kernel_log::check(&outcome, start.title).map(|()| outcome)
}
