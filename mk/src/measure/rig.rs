//! The one launcher of the verbs that compare systems in parallel time. A rig has the files of a job. It boots any system
//! of the table with them, and builds each part of that system once, when the first boot needs it.

use crate::build::{Builder, Flavor, Kernel, Vendor};
use crate::machine::job::{JobFile, Outcome};
use crate::machine::parallel::{self, Ended, Launch, TRUE_PAUSE_NS};
use crate::machine::qemu::{self, Machine};
use crate::machine::split::Service;
use crate::machine::system_table::System;
use crate::support::cache::sorted_names;
use crate::support::progress::Step;
use anyhow::{Result, anyhow};
use fs_err as fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;

const MODULE: &str = "decouple.ko";

/// The outcome of a build, for all boots that need it. So a build that fails is not tried again.
type Built<T> = OnceLock<Result<T, String>>;

fn once<T>(built: &Built<T>, build: impl FnOnce() -> Result<T>) -> Result<&T> {
    built.get_or_init(|| build().map_err(|error| format!("{error:#}"))).as_ref().map_err(|text| anyhow!("{text}"))
}

pub struct Rig<'a> {
    /// Its cache keeps the parts from being removed.
    builder: Builder<'a>,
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
    debian: Built<(Vendor, PathBuf)>,
    module: Built<Vec<u8>>,
    boot_mode: Built<(Kernel, PathBuf)>,
}

/// One boot of a system of the table.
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
    /// A rig without files.
    pub fn new(builder: &Builder<'a>, wake_ns: u32) -> Self {
        Self {
            builder: builder.with_flavor(Flavor::Small),
            files: Vec::new(),
            packages: Vec::new(),
            // Linux divides the cache of the emulated Cascade Lake only on request.
            kernel_arguments: "rdt=l3cat",
            pause_ns: TRUE_PAUSE_NS,
            wake_ns,
            guess_seconds: 120,
            debian: Built::new(),
            module: Built::new(),
            boot_mode: Built::new(),
        }
    }

    /// A rig with the programs of a folder in mk/tests, and with free wakes. The folder's build.sh gets a folder for its
    /// results, and the folder of Tacet's libraries.
    pub fn build(builder: Builder<'a>, folder: &str) -> Result<Self> {
        let (out, tools, mut rig) = (tempfile::tempdir()?, builder.tools()?, Self::new(&builder, parallel::FREE_WAKES));
        let mut step = Step::begin(builder.cache(), &format!("the programs of {folder}"), 3)?;
        let sources = builder.tree().root().join("mk/tests").join(folder);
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

    /// Debian's kernel, and the image that all systems have.
    fn debian(&self) -> Result<&(Vendor, PathBuf)> {
        once(&self.debian, || Ok((self.builder.vendor()?, self.builder.vendor_image_with(&self.packages)?)))
    }

    fn module(&self) -> Result<JobFile> {
        Ok((MODULE.into(), once(&self.module, || Ok(fs::read(self.builder.module()?)?))?.clone()))
    }

    /// The microkernel, and its archive with the small guest Linux.
    fn boot_mode(&self) -> Result<&(Kernel, PathBuf)> {
        once(&self.boot_mode, || self.builder.tacet_archive())
    }

    /// Builds the parts that every boot needs, and the module if it is wanted. The builds run side by side, because each
    /// leaves a core idle at times. A failure of the module's build is the error of each boot that needs the module.
    pub fn prepare(&self, wants_module: bool) -> Result<()> {
        std::thread::scope(|scope| {
            let emulator = scope.spawn(|| self.builder.broadcast_qemu());
            if wants_module {
                scope.spawn(|| drop(self.module()));
            }
            self.debian()?;
            emulator.join().expect("a build does not panic").map(drop)
        })
    }

    /// Builds the parts of boot mode. A failure is the error of each boot that needs them.
    pub fn prepare_boot_mode(&self) {
        drop(self.boot_mode());
    }

    /// Whether the build of boot mode has ended, well or not.
    pub fn is_boot_mode_prepared(&self) -> bool {
        self.boot_mode.get().is_some()
    }

    /// Boots a system as the table describes it. The job may have failed.
    pub fn start(&self, start: &Start) -> Result<Ended> {
        let &Start { title, system, has_module, cores, ranks, seed, files, guess_seconds } = start;
        let arguments = system.kernel_arguments(ranks);
        let booted = match system.is_boot_mode() {
            true => self.guest_linux(if system.decouples() { 1 } else { cores })?,
            false => qemu::System::Vendor { kernel: &self.debian()?.0, arguments: &arguments },
        };
        let module = Vec::from_iter(has_module.then(|| self.module()).transpose()?);
        let machine = parallel::machine(cores, system.threads(), ranks, seed);
        self.launch(booted, title, &machine, &[files, &module].concat(), guess_seconds)
    }

    /// Boots Debian's kernel on a machine of the caller's, and runs the job.sh among `files`, which must succeed. Also returns
    /// the emulator's lines about delayed quanta (mk/qemu/quanta.c).
    pub fn run(&self, title: &str, machine: &Machine, files: &[JobFile]) -> Result<(Outcome, String)> {
        let system = qemu::System::Vendor { kernel: &self.debian()?.0, arguments: self.kernel_arguments };
        self.succeed(system, title, machine, &[files, &[self.module()?]].concat())
    }

    /// The same with the small guest Linux, on the machine's first core.
    pub fn run_in_boot_mode(&self, title: &str, machine: &Machine, files: &[JobFile]) -> Result<(Outcome, String)> {
        self.succeed(self.guest_linux(1)?, title, machine, files)
    }

    fn guest_linux(&self, service_cores: u32) -> Result<qemu::System<'_>> {
        let (kernel, archive) = self.boot_mode()?;
        Ok(qemu::System::Tacet { kernel, archive, service: Service::first(service_cores) })
    }

    fn succeed(
        &self,
        system: qemu::System,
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
        system: qemu::System,
        title: &str,
        machine: &Machine,
        files: &[JobFile],
        guess_seconds: u32,
    ) -> Result<Ended> {
        let (image, files) = (&self.debian()?.1, &[files, &self.files].concat());
        let Self { pause_ns, wake_ns, .. } = *self;
        Launch { title, machine, system, image, files, pause_ns, wake_ns, guess_seconds }.run(&self.builder)
    }
}
