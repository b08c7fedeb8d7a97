//! The command line.

use crate::doc;
use crate::doctor;
use anyhow::{Context, Result, bail};
use clap::{Parser, Subcommand};
use fwq_lab::{bench, noise, stored};
use mk_build::support::setup;
use mk_build::support::tree::Tree;
use mk_build::{Builder, Toolchain};
use mk_build::{media, package};
use mk_emulator::{cluster, shell};
use std::process::ExitCode;

/// Builds, boots and measures Tacet. In a checkout, ./mk/test runs the tests.
#[derive(Parser)]
#[command(name = "mk", bin_name = "mk", version, propagate_version = true, arg_required_else_help = true)]
pub struct Arguments<V: Subcommand> {
    #[command(subcommand)]
    pub verb: V,

    /// Only list the packages that this machine lacks; install nothing
    #[arg(long, global = true)]
    pub no_install: bool,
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
    /// Install the packages that this machine lacks (apt, as root or through sudo)
    Setup,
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
    Report(stored::Arguments),
    /// Write a document again that is generated from the source
    Doc {
        /// The document to write
        document: doc::Document,
    },
    /// Remove what was built
    #[command(
        after_help = "Examples:\n  mk clean          everything but what takes long to fetch: the Debian image and vendor Linux\n  mk clean --all    the whole cache, the shell's disk too"
    )]
    Clean {
        /// The Debian image, vendor Linux and the shell's disk, too
        #[arg(long)]
        all: bool,
    },
    /// Check this machine: missing packages, built parts, and whether KVM can be used
    Doctor,
}

/// Finds the checkout and the cache. `sources` is the archive that this program carries, or empty.
pub fn find_tree(sources: &[u8]) -> Result<Tree> {
    let tree = Tree::find(sources)?;
    setup::qemu::add_to_path(Builder::new(&tree).cache())?;
    Ok(tree)
}

/// Runs the verb of the command line.
pub fn dispatch(tree: &Tree, verb: Verb, no_install: bool) -> Result<ExitCode> {
    let builder = Builder::new(tree);
    match &verb {
        Verb::Doctor => return doctor::run(&builder),
        Verb::Clean { all } => return clean(tree, *all),
        Verb::Report(options) => return options.run(tree),
        Verb::Doc { document } => {
            return doc::run(&builder, *document, no_install).map(|()| ExitCode::SUCCESS);
        }
        // Mistakes on the command line are reported before anything is installed.
        Verb::Fwq(options) => options.check()?,
        Verb::Cluster(options) => options.check()?,
        Verb::Shell(options) => options.check()?,
        Verb::Image(options) => options.check()?,
        Verb::Bench(options) => options.check()?,
        Verb::Setup | Verb::Build { .. } | Verb::Package(_) => {}
    }
    let iso = match &verb {
        Verb::Image(options) => options.wants_iso(),
        Verb::Shell(options) => options.wants_iso(),
        _ => false,
    };
    let compiles = matches!(verb, Verb::Build { .. } | Verb::Package(_));
    if tree.is_packaged() && compiles {
        bail!("this needs the sources and a compiler: get a checkout of Tacet, and use its ./mk/mk");
    }
    let packages = match &verb {
        Verb::Package(options) => options.is_for_debian(),
        _ => false,
    };
    let lists = [
        (iso, setup::FOR_ISO),
        (packages, setup::FOR_PACKAGES),
        (matches!(&verb, Verb::Fwq(options) if options.has_parallel_time()), setup::FOR_QEMU),
        (matches!(&verb, Verb::Bench(options) if options.has_parallel_time()), setup::FOR_QEMU),
    ];
    let mut lists: Vec<_> = lists.into_iter().filter(|(wanted, _)| *wanted).map(|(_, list)| list).collect();
    let mut sections = sections(&verb);
    if tree.is_packaged() {
        // The package brings the Rust programs and the kernels of the ordinary emulator. Parallel time compiles its own.
        sections.retain(|section| lists.contains(&setup::FOR_QEMU) && !["rust", "tools"].contains(section));
    }
    lists.extend(match verb {
        Verb::Setup => sections.into_iter().map(setup::list).collect(),
        _ => lists_of(sections),
    });
    setup::ensure(builder.cache(), no_install, &lists)?;
    match verb {
        Verb::Setup => println!("everything that mk needs is installed"),
        Verb::Build { part } => build(&builder, part)?,
        Verb::Fwq(options) => return options.run(&builder),
        Verb::Cluster(options) => return cluster::run(&builder, &options),
        Verb::Shell(options) => return shell::run(&builder, &options),
        Verb::Image(options) => media::run(&builder, &options)?,
        Verb::Package(options) => package::run(&builder, &options)?,
        Verb::Bench(options) => return options.run(&builder),
        Verb::Doctor | Verb::Clean { .. } | Verb::Report(_) | Verb::Doc { .. } => {}
    }
    Ok(ExitCode::SUCCESS)
}

/// The names of the lists of packages that a verb needs.
fn sections(verb: &Verb) -> Vec<&'static str> {
    match verb {
        Verb::Setup => vec!["compiler", "rust", "tools", "machine", "user", "linux", "tests", "gossip", "host-bench"],
        Verb::Package(options) if !options.is_for_debian() => Vec::new(),
        Verb::Package(options) if !options.has_boot_mode() => vec!["compiler", "rust", "tools"],
        Verb::Build { part: Some(Part::Meter) } => vec!["compiler"],
        Verb::Build { part: Some(Part::Emulator) } => vec!["compiler", "qemu"],
        Verb::Build { part: Some(Part::Kernel | Part::Module) } => vec!["compiler", "rust"],
        Verb::Build { part: Some(Part::Tools) } => vec!["compiler", "tools"],
        Verb::Build { part: Some(Part::Vendor) } => vec!["machine"],
        Verb::Bench(options) if options.is_on_host() => vec!["compiler", "tools", "host-bench"],
        _ if compiles_linux(verb) => vec!["compiler", "rust", "tools", "machine", "linux"],
        _ => vec!["compiler", "rust", "tools", "machine"],
    }
}

/// The lists of packages with these names, as this user and this compiler need them.
pub fn lists_of(mut sections: Vec<&'static str>) -> Vec<&'static str> {
    if matches!(Toolchain::find(), Ok(Toolchain::Rustup)) {
        sections.retain(|section| *section != "rust");
    }
    if sections.contains(&"machine") && !nix::unistd::geteuid().is_root() {
        sections.push("user");
    }
    sections.into_iter().map(setup::list).collect()
}

fn compiles_linux(verb: &Verb) -> bool {
    match verb {
        Verb::Fwq(options) => options.compiles_linux(),
        Verb::Shell(options) => options.compiles_linux(),
        Verb::Bench(options) => options.compiles_linux(),
        _ => true,
    }
}

/// The folders that `clean` keeps without --all: they come from the network or hold the user's
/// files.
const KEPT: &[&str] = &["debian", "vendor", "newer-qemu", "shell", "ssh"];

fn clean(tree: &Tree, all: bool) -> Result<ExitCode> {
    for name in mk_build::support::cache::sorted_names(tree.cache())? {
        // The folder `mk` holds the running program, and `locks` marks a cache.
        if name == "mk" || name == "locks" || (!all && KEPT.contains(&name.as_str())) {
            continue;
        }
        let path = tree.cache().join(&name);
        let removed = if path.is_dir() { std::fs::remove_dir_all(&path) } else { std::fs::remove_file(&path) };
        removed.with_context(|| format!("cannot remove {}", path.display()))?;
        println!("removed {}", path.display());
    }
    Ok(ExitCode::SUCCESS)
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
