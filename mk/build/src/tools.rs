//! The programs and libraries that the image gets from this project.

use crate::debug_tools;
use crate::support::cache::{Cache, Key, sorted_names};
use crate::support::distribution::{MPI, OPEN_MPI, Prerequisite, SLURM};
use crate::support::progress::Step;
use crate::support::tree::Tree;
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A folder with the programs.
pub struct Tools {
    pub folder: PathBuf,
    /// Whether gossip-mgr and its libraries are among them.
    pub has_manager: bool,
    /// The names of the files that the image does without.
    pub left_out: &'static [&'static str],
}

/// The crates and files that MPI-FWQ does not need. They take a fifth of the build.
pub const BEYOND_FWQ: &[&str] = &["decouple-cell", "cell", "tacet-noise"];

/// Those, and all others that the main job's default systems do without. `tacet` alone brings 25 crates.
pub const BEYOND_BOOT_MODE: &[&str] = &[
    "decouple-cell",
    "cell",
    "tacet-noise",
    "tacet",
    "decouple-capi",
    "libdecouple.so",
    "recouple",
    "corectl",
    "fwq",
    "opcost",
    "stopwatch",
    "libmpi-waiting.so",
    "libfwq-steps.so",
    "mpi-messages",
    "mpi-imbalance",
    "mpi-stencil",
    "libdecouple-channels.so",
    "spank-decouple.so",
];

/// Whether and how gossip-mgr and its libraries are built. Each value takes minutes longer than the one before.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub enum Manager {
    Absent,
    /// Enough for tests of other programs beside the manager.
    Unoptimised,
    Optimised,
}

impl Manager {
    /// The manager as users get it, or none.
    pub fn if_needed(is_needed: bool) -> Self {
        if is_needed { Self::Optimised } else { Self::Absent }
    }
}

/// The crates that only the manager uses, and that take long to optimise.
const SLOW_TO_OPTIMISE: &str = "gossip-mgr gossip-balance gossip-checkpoint gossip-core gossip-ftcoll gossip-lab \
    gossip-pool gossip-pool-core gossip-scr gossip-sim gossip-tasks axum encoding_rs regex-automata regex-syntax tokio \
    tracing-subscriber zstd-sys";

/// Programs and libraries that are built together.
struct Part {
    /// The folders of the sources.
    sources: &'static [&'static str],
    packages: &'static [&'static str],
    /// The files that cargo builds, each with its place in the image.
    installed: &'static [(&'static str, &'static str)],
    /// Headers of the libraries, each with its place in the image.
    headers: &'static [(&'static str, &'static str)],
    compiled: &'static [Compiled],
}

/// All that decouples programs and measures them.
const BASIC: Part = Part {
    sources: &[
        "Cargo.toml",
        "Cargo.lock",
        ".cargo",
        "decouple",
        "microkernel/kcore",
        "vcpu/abi",
        "vcpu/cores",
        "vcpu/plan",
        "linux-guest-patches/files/include/uapi",
    ],
    packages: &["decouple", "decouple-capi", "decouple-cell", "decouple-preload", "fwq", "tacet", "tacet-noise"],
    installed: &[
        ("decouple", "/usr/local/bin/decouple"),
        ("recouple", "/usr/local/bin/recouple"),
        ("corectl", "/usr/local/bin/corectl"),
        ("cell", "/usr/local/bin/cell"),
        ("tacet", "/usr/local/sbin/tacet"),
        ("fwq", "/usr/local/bin/fwq"),
        ("mpi-fwq", "/usr/local/bin/mpi-fwq"),
        ("tacet-noise", "/usr/local/bin/tacet-noise"),
        ("opcost", "/usr/local/bin/opcost"),
        ("stopwatch", "/usr/local/bin/stopwatch"),
        ("libdecouple.so", "/usr/local/lib/libdecouple.so"),
        ("libdecouple_preload.so", "/usr/local/lib/libdecouple-preload.so"),
    ],
    headers: &[],
    compiled: COMPILED,
};

const MANAGER: Part = Part {
    sources: &["gossip-mgr"],
    packages: &["gossip-mgr", "gossip-app", "gossip-balance", "gossip-ftcoll", "gossip-scr", "gossip-pool"],
    installed: &[
        ("gossip-mgr", "/usr/local/bin/gossip-mgr"),
        // Where the linker looks without a new run of ldconfig.
        ("libgossip.so", "/usr/lib/x86_64-linux-gnu/libgossip.so"),
        ("libgossip_balance.so", "/usr/lib/x86_64-linux-gnu/libgossip_balance.so"),
        ("libftcoll.so", "/usr/lib/x86_64-linux-gnu/libftcoll.so"),
        ("libscr.so", "/usr/lib/x86_64-linux-gnu/libscr.so"),
        ("libgossip_pool.so", "/usr/lib/x86_64-linux-gnu/libgossip_pool.so"),
    ],
    headers: &[
        ("gossip-mgr/balance/include/gossip_balance.h", "/usr/local/include/gossip_balance.h"),
        ("gossip-mgr/scr/include/scr.h", "/usr/local/include/scr.h"),
        ("gossip-mgr/scr/include/scrf.h", "/usr/local/include/scrf.h"),
        ("gossip-mgr/tasks/pool/include/gossip_pool.h", "/usr/local/include/gossip_pool.h"),
    ],
    compiled: &[Compiled {
        command: &["gcc", "-fopenmp", "-DDECOUPLE", "-Idecouple/include", "-Igossip-mgr/app/include"],
        sources: &["gossip-mgr/app/examples/frames.c", "-lgossip", "-ldecouple"],
        name: "gossip-frames",
        place: "/usr/local/bin/gossip-frames",
    }],
};

fn parts(has_manager: bool) -> &'static [Part] {
    if has_manager { &[BASIC, MANAGER] } else { &[BASIC] }
}

/// A file that is compiled from C.
struct Compiled {
    /// The compiler with its options.
    command: &'static [&'static str],
    sources: &'static [&'static str],
    name: &'static str,
    /// Its place in the image.
    place: &'static str,
}

const COMPILED: &[Compiled] = &[
    Compiled {
        command: &["mpicc", "-shared", "-fPIC"],
        sources: &["fwq/mpi/waiting.c", "fwq/mpi/steps.c"],
        name: "libmpi-waiting.so",
        place: "/usr/local/lib/libmpi-waiting.so",
    },
    // The second of these alone serves programs without MPI.
    Compiled {
        command: &["gcc", "-shared", "-fPIC"],
        sources: &["fwq/mpi/steps.c"],
        name: "libfwq-steps.so",
        place: "/usr/local/lib/libfwq-steps.so",
    },
    Compiled {
        command: &["gcc", "-shared", "-fPIC"],
        sources: &["fwq/mpi/lock.c"],
        name: "libfwq-lock.so",
        place: "/usr/local/lib/libfwq-lock.so",
    },
    Compiled {
        command: &["mpicc"],
        sources: &["fwq/mpi/messages.c"],
        name: "mpi-messages",
        place: "/usr/local/bin/mpi-messages",
    },
    Compiled {
        command: &["mpicc"],
        sources: &["fwq/mpi/imbalance.c"],
        name: "mpi-imbalance",
        place: "/usr/local/bin/mpi-imbalance",
    },
    Compiled {
        command: &["mpicc", "-fopenmp"],
        sources: &["fwq/mpi/stencil.c"],
        name: "mpi-stencil",
        place: "/usr/local/bin/mpi-stencil",
    },
    Compiled {
        command: &["gcc", "-shared", "-fPIC", "-U_FORTIFY_SOURCE"],
        sources: &["decouple/channels/channels.c", "decouple/channels/block.c"],
        name: "libdecouple-channels.so",
        place: "/usr/local/lib/libdecouple-channels.so",
    },
    Compiled {
        command: &["gcc", "-shared", "-fPIC"],
        sources: &["decouple/account/waits.c"],
        name: "libdecouple-waits.so",
        place: "/usr/local/lib/libdecouple-waits.so",
    },
    Compiled {
        command: &["gcc", "-shared", "-fPIC"],
        sources: &["decouple/slurm/decouple.c"],
        name: "spank-decouple.so",
        place: "/usr/local/lib/slurm/decouple.so",
    },
];

/// The files that a machine cannot build without a prerequisite, and their crates.
const OPTIONAL: &[(Prerequisite, &[&str], &[&str])] = &[
    (MPI, &["libmpi-waiting.so", "mpi-messages", "mpi-imbalance", "mpi-stencil"], &[]),
    (OPEN_MPI, &["libftcoll.so", "libscr.so"], &["gossip-ftcoll", "gossip-scr"]),
    (SLURM, &["spank-decouple.so"], &[]),
];

impl Tools {
    /// Each file with its place in the image.
    pub fn files(&self) -> impl Iterator<Item = (PathBuf, &'static str)> + '_ {
        let files = parts(self.has_manager).iter().flat_map(|part| {
            let compiled = part.compiled.iter().map(|made| (made.name, made.place));
            let headers = part.headers.iter().map(|(source, place)| (file_name(source), *place));
            part.installed.iter().copied().chain(compiled).chain(headers)
        });
        files.filter(|(name, _)| !self.left_out.contains(name)).map(|(name, place)| (self.folder.join(name), place))
    }
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Builds them, or finds them built.
pub fn build(tree: &Tree, cache: &Cache, manager: Manager, left_out: &'static [&str]) -> Result<Tools> {
    let tools = |folder| Tools { folder, has_manager: manager != Manager::Absent, left_out };
    if let Some(folder) = tree.built("tools") {
        return Ok(tools(folder));
    }
    // With fewer crates cargo chooses other features, and would compile the same programs again.
    for enough in
        [Manager::Optimised, Manager::Unoptimised, Manager::Absent].into_iter().filter(|&other| other >= manager)
    {
        if let Some(folder) = cache.find("tools", &key(tree, enough, &[])?) {
            return Ok(tools(folder));
        }
    }
    if left_out == BEYOND_BOOT_MODE
        && let Some(folder) = cache.find("tools", &key(tree, manager, BEYOND_FWQ)?)
    {
        return Ok(tools(folder));
    }
    compile(tree, cache, manager, left_out).map(tools)
}

/// Builds the commands with debug assertions, or finds them built.
pub fn build_debug(tree: &Tree, cache: &Cache, has_manager: bool) -> Result<Tools> {
    let basic = debug_basic(tree, cache)?;
    let folder = if has_manager { with_debug_manager(tree, cache, &basic)? } else { basic };
    Ok(Tools { folder, has_manager, left_out: &[] })
}

/// The libraries run inside the tested programs, so they are optimised as always.
fn debug_basic(tree: &Tree, cache: &Cache) -> Result<PathBuf> {
    let key = Key::new("debug tools 1").text(&key(tree, Manager::Absent, &[])?).finish();
    cache.stage("debug-tools", &key, |out| {
        let mut step = Step::begin(cache, "decouple, fwq and mpi-fwq for tests", 240)?;
        let is_library = |name: &str| name.ends_with(".so");
        let names = BASIC.installed.iter().map(|(name, _)| *name).filter(|name| !is_library(name));
        let commands = debug_tools::compile(tree, cache, &mut step, &Vec::from_iter(names))?;
        // In the directory of the optimised tools, this build could replace a file that another mk is about to copy.
        let (target, mut command) = (cache.work_for(tree.root(), "libraries")?, Command::new("cargo"));
        command.args(["build", "--release", "-p", "decouple-capi", "-p", "decouple-preload", "--target-dir"]);
        step.run(command.arg(&target).current_dir(tree.root()), "the build of the libraries")?;
        let built = |name: &str| if is_library(name) { target.join("release").join(name) } else { commands.join(name) };
        collect(&mut step, &BASIC, &[], tree.root(), built, out)?;
        step.done();
        Ok(())
    })
}

/// The files of `guest-small`, and the node manager as its tests compile it.
fn with_debug_manager(tree: &Tree, cache: &Cache, basic: &Path) -> Result<PathBuf> {
    let key = Key::new("debug manager 1").text(&key(tree, Manager::Unoptimised, &[])?).finish();
    cache.stage("debug-manager", &key, |out| {
        let mut step = Step::begin(cache, "gossip-mgr for tests", 300)?;
        let programs = debug_tools::compile_manager(tree, cache, &mut step)?;
        for name in sorted_names(basic)? {
            fs::copy(basic.join(&name), out.join(&name)).with_context(|| format!("cannot copy {name}"))?;
        }
        collect(&mut step, &MANAGER, &[], tree.root(), |name| programs.join(name), out)?;
        step.done();
        Ok(())
    })
}

/// Builds the files for which this machine has the prerequisites, and names the others. Returns their folder.
pub fn build_possible(tree: &Tree, cache: &Cache, manager: Manager) -> Result<PathBuf> {
    let missing = OPTIONAL.iter().filter(|(prerequisite, files, _)| !prerequisite.allows(&files.join(", ")));
    let left_out: Vec<_> = missing.flat_map(|(_, files, crates)| [*files, *crates].concat()).collect();
    compile(tree, cache, manager, &left_out)
}

fn compile(tree: &Tree, cache: &Cache, manager: Manager, left_out: &[&str]) -> Result<PathBuf> {
    let has_manager = manager != Manager::Absent;
    let parts = parts(has_manager);
    cache.stage("tools", &key(tree, manager, left_out)?, |out| {
        let mut step = match has_manager {
            true => Step::begin(cache, "decouple, fwq, mpi-fwq and gossip-mgr", 600)?,
            false => Step::begin(cache, "decouple, fwq and mpi-fwq", 450)?,
        };
        let target = cache.work_for(tree.root(), "tools")?;
        let mut command = Command::new("cargo");
        command.args(["build", "--release", "--target-dir"]).arg(&target);
        if manager == Manager::Unoptimised {
            let unoptimised = |name| format!("--config=profile.release.package.{name}.opt-level=0");
            command.args(SLOW_TO_OPTIMISE.split(' ').map(unoptimised));
        }
        let packages = parts.iter().flat_map(|part| part.packages).filter(|package| !left_out.contains(package));
        command.args(packages.flat_map(|package| ["-p", package]));
        if left_out == BEYOND_BOOT_MODE {
            // Of the crate fwq only mpi-fwq is left, which needs no reports.
            command.args(["-p", "fwq", "--no-default-features", "--features", "decouple/tools"]);
        }
        let programs = parts.iter().flat_map(|part| part.installed).map(|(name, _)| *name);
        let programs = programs.filter(|name| !name.ends_with(".so") && !left_out.contains(name));
        command.arg("--lib").args(programs.flat_map(|name| ["--bin", name]));
        step.run(command.current_dir(tree.root()), "the build of the tools")?;
        for part in parts {
            collect(&mut step, part, left_out, tree.root(), |name| target.join("release").join(name), out)?;
        }
        step.done();
        Ok(())
    })
}

fn key(tree: &Tree, manager: Manager, left_out: &[&str]) -> Result<String> {
    let mut key = Key::new("tools 6").text(&format!("{manager:?}")).text(&compiler()).text(&left_out.join(" "));
    // Slurm refuses a plug-in that was compiled for another of its releases.
    key = key.text(&SLURM.probe().unwrap_or_default()).text(&MPI.probe().unwrap_or_default());
    for source in parts(manager != Manager::Absent).iter().flat_map(|part| part.sources) {
        key = key.path(&tree.root().join(source))?;
    }
    for source in fwq_without_lab(tree.root())? {
        key = key.path(&source)?;
    }
    Ok(key.finish())
}

/// The entries of the folder fwq from which programs for the machines are built. The lab runs on the host.
pub fn fwq_without_lab(root: &Path) -> Result<Vec<PathBuf>> {
    let folder = root.join("fwq");
    Ok(sorted_names(&folder)?.into_iter().filter(|name| name != "lab").map(|name| folder.join(name)).collect())
}

/// Puts the files of a part into `out`. `built` gives the path of each file that cargo has made.
fn collect(
    step: &mut Step,
    part: &Part,
    left_out: &[&str],
    root: &Path,
    built: impl Fn(&str) -> PathBuf,
    out: &Path,
) -> Result<()> {
    for (name, _) in part.installed.iter().filter(|(name, _)| !left_out.contains(name)) {
        let from = built(name);
        fs::copy(&from, out.join(name)).with_context(|| format!("cargo did not make {}", from.display()))?;
    }
    for (source, _) in part.headers {
        let from = root.join(source);
        fs::copy(&from, out.join(file_name(source))).with_context(|| format!("cannot copy {}", from.display()))?;
    }
    for Compiled { command: words, sources, name, .. } in
        part.compiled.iter().filter(|file| !left_out.contains(&file.name))
    {
        let mut command = Command::new(words[0]);
        command.args(["-O2", "-Wall"]).args(&words[1..]).arg("-o").arg(out.join(name));
        command.arg("-L").arg(out).args(*sources).current_dir(root);
        step.run(&mut command, &format!("the compilation of {name}"))?;
    }
    Ok(())
}

fn compiler() -> String {
    let version = Command::new("cargo").arg("--version").output();
    version.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default()
}
