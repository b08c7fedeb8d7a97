//! Debian's kernel in parallel time, with the module's file and the programs of one folder of tests.

use crate::build::{Builder, Flavor};
use crate::machine::job::{JobFile, Outcome};
use crate::machine::parallel::{Ended, Launch, TRUE_PAUSE_NS, WAKE_NS};
use crate::machine::qemu::{Machine, System};
use crate::machine::split::Service;
use crate::support::cache::sorted_names;
use crate::support::progress::Step;
use anyhow::Result;
use fs_err as fs;
use std::process::Command;

pub struct Rig<'a> {
    builder: Builder<'a>,
    files: Vec<JobFile>,
    /// Further packages of Debian's for the image.
    pub packages: Vec<String>,
    pub kernel_arguments: &'static str,
    /// The price of PAUSE until a program sets another.
    pub pause_ns: u32,
    /// The price of a wake.
    pub wake_ns: u32,
    /// The expected time of a boot on the host.
    pub guess_seconds: u32,
}

impl<'a> Rig<'a> {
    /// `folder` lies in mk/tests. Its build.sh gets a folder for its results, and the folder of Tacet's libraries.
    pub fn build(builder: Builder<'a>, folder: &str) -> Result<Self> {
        let (out, tools) = (tempfile::tempdir()?, builder.tools()?);
        let mut files = vec![("decouple.ko".to_owned(), fs::read(builder.module()?)?)];
        let mut step = Step::begin(builder.cache(), &format!("the programs of {folder}"), 3)?;
        let sources = builder.tree().root().join("mk/tests").join(folder);
        step.run(
            Command::new("sh").arg("build.sh").args([out.path(), &tools.folder]).current_dir(sources),
            "build.sh",
        )?;
        step.done();
        for name in sorted_names(out.path())? {
            files.push((name.clone(), fs::read(out.path().join(name))?));
        }
        // Linux divides the cache of the emulated Cascade Lake only on request.
        Ok(Self {
            builder,
            files,
            packages: Vec::new(),
            kernel_arguments: "rdt=l3cat",
            pause_ns: TRUE_PAUSE_NS,
            wake_ns: WAKE_NS,
            guess_seconds: 120,
        })
    }

    /// The machine gets this file in the place of the tree's module.
    pub fn replace_module(&mut self, module: Vec<u8>) {
        self.files[0].1 = module;
    }

    /// Runs the job.sh among `files`. Also returns the emulator's lines about delayed quanta (mk/qemu/quanta.c).
    pub fn run(&self, title: &str, machine: &Machine, files: &[JobFile]) -> Result<(Outcome, String)> {
        self.run_on(
            System::Vendor { kernel: &self.builder.vendor()?, arguments: self.kernel_arguments },
            title,
            machine,
            files,
        )
    }

    /// The same with the small guest Linux, on the machine's first core.
    pub fn run_in_boot_mode(&self, title: &str, machine: &Machine, files: &[JobFile]) -> Result<(Outcome, String)> {
        let (kernel, archive) = &self.builder.with_flavor(Flavor::Small).tacet_archive()?;
        self.run_on(System::Tacet { kernel, archive, service: Service::first(1) }, title, machine, files)
    }

    fn run_on(&self, system: System, title: &str, machine: &Machine, files: &[JobFile]) -> Result<(Outcome, String)> {
        let (image, files) = (&self.builder.vendor_image_with(&self.packages)?, &[files, &self.files].concat());
        let Self { pause_ns, wake_ns, guess_seconds, .. } = *self;
        let launch = Launch { title, machine, system, image, files, pause_ns, wake_ns, guess_seconds };
        let Ended { outcome, quanta, progress } = launch.run(&self.builder)?;
        outcome.expect_success(&format!("{title}, {progress}"))?;
        Ok((outcome, quanta))
    }
}
