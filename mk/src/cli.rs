//! The command line.

use crate::doctor;
use anyhow::{Context, Result, bail, ensure};
use clap::{Parser, Subcommand};
use fwq_lab::{bench, noise};
use mk_build::support::tree::Tree;
use mk_build::support::{root, setup};
use mk_build::{Builder, Packages};
use mk_build::{media, package};
use mk_emulator::{cluster, shell};
use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

/// Builds, boots and measures Tacet. In a checkout, ./mk/test runs the tests, and ./mk/mk doc writes the generated pages.
#[derive(Parser)]
#[command(name = "mk", bin_name = "mk", version, propagate_version = true, arg_required_else_help = true)]
pub struct Arguments<V: Subcommand> {
    #[command(subcommand)]
    pub verb: V,

    /// Fail if mk's Debian lacks a package, instead of installing it
    #[arg(long, global = true)]
    pub no_install: bool,
}

const REMOVED: &[describe::Removed] = &[
    ("run", "mk fwq --meter"),
    ("compare", "mk bench apps --meter -- COMMAND"),
    ("boot", "mk shell"),
    ("fwq --boot-mode", "--systems with boot-mode"),
    ("bench scale", "mk bench calls --parts start,phases,checkpoints, or mk fwq --ranks LIST"),
    ("bench mechanisms", "mk bench apps --without LIST, or mk bench calls --parts steps --without LIST"),
    ("bench linux", "mk bench calls --meter"),
    ("bench module", "mk bench calls --meter --undecoupled --guarded"),
    ("bench channels", "mk bench calls --meter --parts channels"),
    ("bench upcalls", "mk bench calls --parts upcalls"),
    ("bench imbalance", "mk bench sharing"),
    ("bench cells", "mk bench sharing --parts cells"),
    ("bench cores", "mk bench boot"),
    ("bench --count", "mk bench calls --meter --count N"),
    ("bench --boots", "mk bench boot --seeds 1,2,3"),
    ("bench --json", "rows.json in the folder of --out"),
    ("bench apps --activity", "--loads"),
    ("bench apps --repeat", "--seeds 1,2,3"),
];

impl<V: Subcommand> Arguments<V> {
    /// Reads this process's command line, or ends the process.
    pub fn of_process() -> Self {
        Self::try_parse().unwrap_or_else(|error| describe::with_successor(error, REMOVED).exit())
    }
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Part {
    Kernel,
    Linux,
    Tools,
    Image,
    Vendor,
    /// The sources of the module for DKMS, with the microkernel; prints their folder
    Module,
    Meter,
    /// The QEMU of `mk fwq`; prints its folder
    Emulator,
}

#[derive(Subcommand)]
pub enum Verb {
    /// Install the usual packages into mk's Debian now, or bring them up to date
    Setup,
    /// Run a command in mk's Debian, whose compilers build for the emulated machines
    #[command(after_help = "Example:\n  mk exec --install libfftw3-dev mpicc -O2 -o solver solver.c -lfftw3")]
    #[command(mut_arg("install", |install| install.help("Packages that mk's Debian gets first, and keeps")))]
    Exec {
        #[command(flatten)]
        packages: Packages,
        /// The command with its arguments. It sees your folders at their usual paths
        #[arg(required = true, trailing_var_arg = true)]
        command: Vec<OsString>,
    },
    /// Build everything, or one part; unchanged parts are not built again
    #[command(after_help = "Examples:\n  mk build            everything\n  mk build linux      only the guest Linux")]
    Build {
        /// Only this part
        part: Option<Part>,
    },
    /// Measure what noise costs an MPI job on Linux and with Tacet
    Fwq(noise::Arguments),
    /// A login shell of Debian 12 on Tacet
    Shell(shell::Arguments),
    /// Several machines with one network: MPI jobs over many nodes
    Cluster(cluster::Arguments),
    /// Make the disk image, and an ISO that other machines boot
    Image(media::Arguments),
    /// Make Debian packages, RPMs or an archive, for machines without a checkout
    Package(package::Arguments),
    /// Measure what Tacet costs a program, an operation or a boot
    Bench(bench::Arguments),
    /// Write the page of a measurement anew, or compare recordings of a real cluster
    Report(fwq::report::command::Arguments),
    /// Remove what was built; other files in the cache's folder stay
    #[command(
        after_help = "Examples:\n  mk clean          everything but what takes long to fetch: mk's Debian, the image and vendor Linux\n  mk clean --all    the whole cache, the shell's disk too"
    )]
    Clean {
        /// mk's Debian, the image, vendor Linux and the shell's disk, too
        #[arg(long)]
        all: bool,
    },
    /// Check this machine, the compilers, and whether KVM can be used
    Doctor,
}

/// Runs the verb of the command line.
pub fn dispatch(tree: &Tree, verb: Verb, no_install: bool) -> Result<ExitCode> {
    let builder = Builder::new(tree);
    if tree.is_packaged() && matches!(verb, Verb::Build { .. } | Verb::Package(_)) {
        bail!("this needs the sources and a compiler: get a checkout of Tacet, and use its ./mk/mk");
    }
    // Mistakes on the command line are reported before anything is installed.
    match &verb {
        Verb::Fwq(options) => options.check()?,
        Verb::Cluster(options) => options.check()?,
        Verb::Shell(options) => options.check()?,
        Verb::Image(options) => options.check()?,
        Verb::Bench(options) => options.check()?,
        _ => {}
    }
    if let Some(sections) = sections(&verb) {
        let mut packages = packages_of(tree, sections);
        if let Verb::Exec { packages: own, .. } = &verb {
            packages.extend(own.install.iter().map(String::as_str));
        }
        root::enter(tree, &packages, no_install)?;
    }
    match verb {
        Verb::Setup => {
            let usual = ["always", "compiler", "rust", "tools", "machine", "linux", "qemu", "tests", "gossip"];
            ensure!(!no_install, "setup installs packages: leave out --no-install");
            root::install(tree, &packages_of(tree, usual.into()))?;
        }
        Verb::Exec { command, .. } => {
            let error = Command::new(&command[0]).args(&command[1..]).exec();
            return Err(error).context(format!("cannot run {}; --install adds packages", command[0].display()));
        }
        Verb::Build { part } => build(&builder, part)?,
        Verb::Fwq(options) => return options.run(&builder),
        Verb::Cluster(options) => return cluster::run(&builder, &options),
        Verb::Shell(options) => return shell::run(&builder, &options),
        Verb::Image(options) => media::run(&builder, &options)?,
        Verb::Package(options) => package::run(&Builder::new(&root::for_host(tree)), &options)?,
        Verb::Bench(options) => return options.run(&builder),
        Verb::Doctor => return doctor::run(&builder),
        Verb::Clean { all } => return clean(&builder, all),
        Verb::Report(options) => print!("{}", options.run(|| tree.reports())?),
    }
    Ok(ExitCode::SUCCESS)
}

/// The sections of mk/packages that a verb needs; `None` if the verb runs on the host.
fn sections(verb: &Verb) -> Option<Vec<&'static str>> {
    let (has_iso, has_parallel_time) = match verb {
        Verb::Image(options) => (options.wants_iso(), false),
        Verb::Shell(options) => (options.wants_iso(), false),
        Verb::Fwq(options) => (false, options.has_parallel_time()),
        Verb::Bench(options) => (false, options.has_parallel_time()),
        _ => (false, false),
    };
    let mut sections = match verb {
        Verb::Setup | Verb::Doctor | Verb::Clean { .. } | Verb::Report(_) => return None,
        Verb::Cluster(options) if options.is_on_host() => return None,
        Verb::Package(options) if !options.is_for_debian() => return None,
        Verb::Package(options) if !options.has_boot_mode() => vec!["compiler", "rust", "tools", "debian"],
        Verb::Package(_) => vec!["compiler", "rust", "tools", "machine", "linux", "debian"],
        Verb::Build { part: Some(Part::Meter) } => vec!["compiler"],
        Verb::Build { part: Some(Part::Emulator) } => vec!["compiler", "qemu"],
        Verb::Build { part: Some(Part::Kernel | Part::Module) } => vec!["compiler", "rust"],
        Verb::Build { part: Some(Part::Tools) } | Verb::Exec { .. } => vec!["compiler", "tools"],
        Verb::Build { part: Some(Part::Vendor) } => vec!["machine"],
        Verb::Bench(options) if options.is_on_host() => vec!["compiler", "tools", "host-bench"],
        _ if compiles_linux(verb) => vec!["compiler", "rust", "tools", "machine", "linux"],
        _ => vec!["compiler", "rust", "tools", "machine"],
    };
    sections.extend(has_iso.then_some("iso").into_iter().chain(has_parallel_time.then_some("qemu")));
    Some(sections)
}

/// The packages of these sections. An mk from a package has its Rust programs built.
pub fn packages_of<'a>(tree: &Tree, mut sections: Vec<&str>) -> Vec<&'a str> {
    if tree.is_packaged() {
        sections.retain(|section| *section != "rust");
    }
    sections.into_iter().flat_map(setup::list).collect()
}

fn compiles_linux(verb: &Verb) -> bool {
    match verb {
        Verb::Fwq(options) => options.compiles_linux(),
        Verb::Shell(options) => options.compiles_linux(),
        Verb::Bench(options) => options.compiles_linux(),
        _ => true,
    }
}

fn clean(builder: &Builder, all: bool) -> Result<ExitCode> {
    ensure!(cluster::nodes::nodes(builder)?.is_empty(), "a cluster runs from the cache's files: mk cluster down");
    mk_build::support::clean::run(builder.tree().cache(), all).map(|()| ExitCode::SUCCESS)
}

fn build(builder: &Builder, part: Option<Part>) -> Result<()> {
    match part {
        None => builder.all()?,
        Some(Part::Kernel) => drop(builder.kernel()?),
        Some(Part::Linux) => drop(builder.linux()?),
        Some(Part::Tools) => drop(builder.tools()?),
        Some(Part::Image) => drop(builder.image()?),
        Some(Part::Vendor) => drop(builder.vendor()?),
        Some(Part::Module) => {
            println!("{}", builder.module_sources()?.display());
            return Ok(());
        }
        Some(Part::Meter) => drop(builder.meter()?),
        Some(Part::Emulator) => println!("{}", builder.broadcast_qemu()?.display()),
    }
    println!("up to date in {}", builder.tree().cache().display());
    Ok(())
}
