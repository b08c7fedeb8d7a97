//! The one launcher of the verbs that compare systems. A rig has the files of a job and the image. It boots any system of the
//! table with them, either in parallel time or under the noise meter.

use crate::job::{self, Job, JobFile, Outcome};
use crate::parallel::{self, Ended, Launch, TRUE_PAUSE_NS};
use crate::qemu::{self, Machine};
use crate::system_table::System;
use crate::systems::{Built, Systems, once};
use anyhow::Result;
use fs_err as fs;
use mk_build::split::{Service, Split};
use mk_build::support::cache::sorted_names;
use mk_build::support::progress::Step;
use mk_build::{Builder, Flavor};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const MODULE: &str = "decouple.ko";

pub struct Rig<'a> {
    pub systems: Systems<'a>,
    /// The files of all boots.
    pub files: Vec<JobFile>,
    /// Further packages of Debian's for the image.
    pub packages: Vec<String>,
    /// The arguments of Debian's kernel in [`Self::run`].
    pub kernel_arguments: &'static str,
    /// The price of PAUSE until a program sets another.
    pub pause_ns: u32,
    /// The price of a wake.
    pub wake_ns: u32,
    /// The expected time of [`Self::run`] on the host.
    pub guess_seconds: u32,
    image: Built<PathBuf>,
    module: Built<Vec<u8>>,
}

/// One boot in the distribution's QEMU, which can load the noise meter.
pub struct Metered<'a> {
    pub system: fwq::report::System,
    pub split: &'a Split,
    pub machine: &'a Machine,
    /// The arguments of Debian's kernel.
    pub arguments: &'a str,
    /// Words for the command line of either kernel.
    pub words: &'a str,
    /// `job.sh`, and the other files of this boot alone.
    pub files: &'a [JobFile],
    /// The meter's options, which name the files that it writes. Without them the boot has no meter.
    pub meter: Option<&'a [(&'a str, &'a Path)]>,
    pub timeout: Duration,
}

/// One boot in parallel time.
pub struct Start<'a> {
    pub title: &'a str,
    pub system: System,
    /// Whether the job gets the module's file. Without it a boot's figures do not depend on the module's build.
    pub has_module: bool,
    pub cores: u32,
    pub ranks: u32,
    pub seed: u32,
    /// `job.sh`, and the other files of this boot alone.
    pub files: &'a [JobFile],
    /// The expected time on the host.
    pub guess_seconds: u32,
}

impl<'a> Rig<'a> {
    /// A rig for parallel time, without files. Its boot mode has the small guest Linux.
    pub fn new(builder: &Builder<'a>, wake_ns: u32) -> Self {
        Self::of(Systems::new(builder.with_flavor(Flavor::Small)), wake_ns)
    }

    /// A rig for [`Self::meter`]. It builds the wanted systems at once, and an image with these further packages.
    pub fn metered(builder: &Builder<'a>, wanted: &[fwq::report::System], packages: &[String]) -> Result<Self> {
        let rig = Self::of(Systems::build(builder, wanted)?, parallel::FREE_WAKES);
        if wanted.iter().any(|&system| system != fwq::report::System::Bare) {
            once(&rig.image, || rig.systems.image(packages))?;
        }
        Ok(rig)
    }

    fn of(systems: Systems<'a>, wake_ns: u32) -> Self {
        Self {
            systems,
            files: Vec::new(),
            packages: Vec::new(),
            // Linux divides the cache of the emulated Cascade Lake only on request.
            kernel_arguments: "rdt=l3cat",
            pause_ns: TRUE_PAUSE_NS,
            wake_ns,
            guess_seconds: 120,
            image: Built::new(),
            module: Built::new(),
        }
    }

    /// A rig with the programs of a folder of the checkout, and with free wakes. The folder's build.sh gets a folder for its
    /// results, and the folder of Tacet's libraries.
    pub fn build(builder: Builder<'a>, folder: &str) -> Result<Self> {
        let (out, tools, mut rig) = (tempfile::tempdir()?, builder.tools()?, Self::new(&builder, parallel::FREE_WAKES));
        let mut step = Step::begin(builder.cache(), &format!("the programs of {folder}"), 3)?;
        let sources = builder.tree().root().join(folder);
        step.run(
            Command::new("sh").arg("build.sh").args([out.path(), &tools.folder]).current_dir(sources),
            "build.sh",
        )?;
        step.done();
        for name in sorted_names(out.path())? {
            rig.files.push((name.clone(), fs::read(out.path().join(name))?));
        }
        Ok(rig)
    }

    /// The machine gets this file in the place of the tree's module.
    pub fn replace_module(&mut self, module: Vec<u8>) {
        self.module = Ok(module).into();
    }

    /// The image that all systems have.
    pub fn image(&self) -> Result<&Path> {
        Ok(once(&self.image, || self.systems.builder.vendor_image_with(&self.packages))?)
    }

    fn module(&self) -> Result<JobFile> {
        Ok((MODULE.into(), once(&self.module, || Ok(fs::read(self.systems.builder.module()?)?))?.clone()))
    }

    /// Builds the parts that every boot needs, and the module if it is wanted. The builds run side by side, because each
    /// leaves a core idle at times. A failure of the module's build is the error of each boot that needs the module.
    pub fn prepare(&self, wants_module: bool) -> Result<()> {
        std::thread::scope(|scope| {
            let emulator = scope.spawn(|| self.systems.builder.broadcast_qemu());
            if wants_module {
                scope.spawn(|| drop(self.module()));
            }
            self.image()?;
            emulator.join().expect("a build does not panic").map(drop)
        })
    }

    /// Boots a system as the table describes it. The job may have failed.
    pub fn start(&self, start: &Start) -> Result<Ended> {
        let &Start { title, system, has_module, cores, ranks, seed, files, guess_seconds } = start;
        let arguments = system.kernel_arguments(ranks);
        let booted = match system.is_boot_mode() {
            true => self.systems.guest_linux(Service::first(if system.decouples() { 1 } else { cores }))?,
            false => qemu::Payload::Vendor { kernel: self.systems.vendor()?, arguments: &arguments },
        };
        let module = Vec::from_iter(has_module.then(|| self.module()).transpose()?);
        let machine = parallel::machine(cores, system.threads(), ranks, seed);
        self.launch(booted, title, &machine, &[files, &module].concat(), guess_seconds)
    }

    /// Boots Debian's kernel on a machine of the caller's, and runs the job.sh among `files`, which must succeed. Also returns
    /// the emulator's lines about delayed quanta (mk/qemu/quanta.c).
    pub fn run(&self, title: &str, machine: &Machine, files: &[JobFile]) -> Result<(Outcome, String)> {
        let system = qemu::Payload::Vendor { kernel: self.systems.vendor()?, arguments: self.kernel_arguments };
        self.succeed(system, title, machine, &[files, &[self.module()?]].concat())
    }

    /// The same with the small guest Linux, on the machine's first core.
    pub fn run_in_boot_mode(&self, title: &str, machine: &Machine, files: &[JobFile]) -> Result<(Outcome, String)> {
        self.succeed(self.systems.guest_linux(Service::first(1))?, title, machine, files)
    }

    /// Boots a system that [`Self::metered`] has built. `each` gets the console's lines. The job may have failed.
    pub fn meter(&self, start: &Metered, each: impl FnMut(Option<&str>)) -> Result<Outcome> {
        let &Metered { system, split, machine, arguments, words, files, meter, timeout } = start;
        let plugin = meter.map(|_| self.systems.builder.meter()).transpose()?.map(|meter| meter.plugin);
        let (system, files) = (self.systems.booted(system, split, arguments)?, &[files, &self.files].concat());
        let job = Job::new(machine, system, self.image()?, files, timeout);
        job::run(&Job { words, meter: plugin.as_deref().zip(meter), ..job }, each)
    }

    fn succeed(
        &self,
        system: qemu::Payload,
        title: &str,
        machine: &Machine,
        files: &[JobFile],
    ) -> Result<(Outcome, String)> {
        let Ended { outcome, quanta, progress } = self.launch(system, title, machine, files, self.guess_seconds)?;
        outcome.expect_success(&format!("{title}, {progress}"))?;
        Ok((outcome, quanta))
    }

    fn launch(
        &self,
        system: qemu::Payload,
        title: &str,
        machine: &Machine,
        files: &[JobFile],
        guess_seconds: u32,
    ) -> Result<Ended> {
        let (image, files) = (self.image()?, &[files, &self.files].concat());
        let Self { pause_ns, wake_ns, .. } = *self;
        Launch { title, machine, system, image, files, pause_ns, wake_ns, guess_seconds }.run(&self.systems.builder)
    }
}
