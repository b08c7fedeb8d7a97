//! The module on a machine like a site's: Debian with systemd and without the image's aids. The scripts are in
//! decouple/tests/site.

use super::output::read_suite;
use super::tally::Tally;
use crate::build::Builder;
use crate::machine::devices::Devices;
use crate::machine::job::{self, Job, JobFile};
use crate::machine::qemu::{Machine, System, option_path};
use crate::support::cache::Key;
use crate::support::progress::Step;
use anyhow::Result;
use fs_err as fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const WORDS: &str = "init=/usr/lib/systemd/systemd systemd.wants=tacet-job.service systemd.mask=ssh.service \
                     systemd.mask=serial-getty@hvc0.service tsc=reliable oops=panic maxcpus=1 pti=off";

/// Debian's part of the site's software.
const PACKAGES: &str =
    "dbus,lammps,libopenblas0-pthread,linux-perf,python3-mpi4py,python3-numpy,slurmctld,slurmd,time,xfsprogs";

/// Two sockets, each a NUMA node of two cores with two hardware threads. No plugin runs, so CMPXCHG16B works.
const SERVER: &str = "-cpu max -smp sockets=2,cores=2,threads=2 \
                      -object memory-backend-ram,id=near,size=2G -object memory-backend-ram,id=far,size=2G \
                      -numa node,memdev=near,cpus=0-3 -numa node,memdev=far,cpus=4-7";

fn server() -> Machine {
    Machine { extra: SERVER.split_whitespace().map(String::from).collect(), ..Machine::new(8, "4G") }
}

pub struct Site<'a> {
    pub builder: Builder<'a>,
    pub guarded: bool,
    /// With AMD's SYSRET, in an emulator that is built for it, and with the site's software.
    pub is_whole: bool,
    /// A part of the names of the wanted boots.
    pub filter: Option<&'a str>,
}

impl Site<'_> {
    pub fn run(&self, tally: &mut Tally) -> Result<()> {
        let wants = |name: &str| self.filter.is_none_or(|filter| name.contains(filter));
        let mut files = self.files()?;
        for (name, machine) in [("limits", Machine::new(3, "1G")), ("layouts", server())] {
            if wants(name) {
                self.boot(name, &format!("{name}.sh"), &machine, &[], &files, tally)?;
            }
        }
        let layouts = [("software, whole cores", ""), ("software, siblings", "--siblings --accept-smt-risk")];
        let layouts: Vec<_> = layouts.into_iter().filter(|(name, _)| self.is_whole && wants(name)).collect();
        if layouts.is_empty() {
            return Ok(());
        }
        if Command::new("micromamba").arg("--version").output().is_err() {
            tally.leave_out("site, software", "install micromamba, which fetches the MPI libraries and Apptainer");
            return Ok(());
        }
        let software = self.software()?;
        files.push(("where-mpich".into(), self.with_mpich(&software.join("mpich"))?));
        let mut machine = server();
        // Intel's launcher divides by zero on QEMU's AMD processor, whose siblings share no cache. SYSRET stays AMD's.
        machine.extra.extend(["-cpu".into(), format!("max,{}", super::health::INTEL)]);
        let drive =
            format!("file={},if=none,id=software,format=raw,readonly=on", option_path(&software.join("software.ext4")));
        machine
            .extra
            .extend(["-drive", &drive, "-device", "virtio-blk-pci,drive=software,serial=software"].map(String::from));
        let packages: Vec<String> = PACKAGES.split(',').map(String::from).collect();
        layouts.into_iter().try_for_each(|(name, options)| {
            self.boot(name, &format!("software.sh {options}"), &machine, &packages, &files, tally)
        })
    }

    fn sources(&self) -> PathBuf {
        self.builder.tree().root().join("decouple/tests/site")
    }

    fn files(&self) -> Result<Vec<JobFile>> {
        let mut files = vec![("decouple.ko".to_owned(), fs::read(self.builder.module()?)?)];
        let (folder, mut step) = (tempfile::tempdir()?, Step::begin(self.builder.cache(), "the site's tests", 5)?);
        step.run(Command::new("sh").arg(self.sources().join("build.sh")).arg(folder.path()), "build.sh")?;
        step.done();
        for path in glob::glob(&format!("{}/**/*", folder.path().display()))?.flatten().filter(|path| path.is_file()) {
            files.push((path.strip_prefix(folder.path())?.display().to_string(), fs::read(&path)?));
        }
        Ok(files)
    }

    fn software(&self) -> Result<PathBuf> {
        let (cache, script) = (self.builder.cache(), self.sources().join("install.sh"));
        cache.stage("site-software", &Key::new("site software 1").path(&script)?.finish(), |out| {
            let mut step = Step::begin(cache, "Open MPI 5, MPICH, Intel MPI and Apptainer", 120)?;
            step.run(Command::new("sh").arg(&script).current_dir(out), "micromamba")?;
            step.done();
            Ok(())
        })
    }

    fn with_mpich(&self, mpich: &Path) -> Result<Vec<u8>> {
        let (folder, mut step) = (tempfile::tempdir()?, Step::begin(self.builder.cache(), "a program for MPICH", 2)?);
        let (mut command, program) = (Command::new("gcc"), folder.path().join("program"));
        command.args(["-O1", "-fopenmp", "-DWITH_MPI", "-Iinclude"]).arg(self.sources().join("where.c"));
        step.run(command.args(["lib/libmpi.so", "-Wl,-rpath-link,lib", "-o"]).arg(&program).current_dir(mpich), "gcc")?;
        step.done();
        Ok(fs::read(program)?)
    }

    fn boot(
        &self,
        name: &str,
        script: &str,
        machine: &Machine,
        packages: &[String],
        files: &[JobFile],
        tally: &mut Tally,
    ) -> Result<()> {
        let title = format!("site, {name}");
        let guard = if self.guarded { "--guarded" } else { "" };
        let script = format!("(GUARD={guard} bash {script}; echo status $?) >results/site 2>&1\nexit 0\n");
        let job = Job {
            machine,
            system: System::Vendor { kernel: &self.builder.vendor_with_workaround()?, arguments: "" },
            image: &self.builder.vendor_image_with(packages)?,
            keep_image: false,
            files: &[files, &[("job.sh".into(), script.into())]].concat(),
            words: WORDS,
            meter: None,
            timeout: Duration::from_secs(if self.is_whole { 3600 } else { 1200 }),
        };
        let folder = if self.is_whole { self.builder.broadcast_qemu()? } else { PathBuf::new() };
        let boot = || job::run_on(&job, &Devices::default(), Command::new(folder.join("qemu-system-x86_64")), |_| {});
        match job::despite_stale_code(&title, boot).and_then(|outcome| outcome.expect_success(&title).map(|()| outcome))
        {
            Ok(outcome) => read_suite(&outcome.results().join("site"), &title, false, &|_| true, tally),
            Err(error) => tally.fail(&format!("{title}: the machine boots and powers off"), &format!("{error:#}")),
        }
        Ok(())
    }
}
