//! The programs and libraries that the image gets from this project.

use crate::support::cache::{Cache, Key};
use crate::support::progress::Step;
use crate::support::tree::Tree;
use anyhow::{Context, Result};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

/// A folder with the programs.
pub struct Tools {
    pub folder: PathBuf,
}

/// The files that cargo builds, each with its place in the image.
const INSTALLED: &[(&str, &str)] = &[
    ("decouple", "/usr/local/bin/decouple"),
    ("recouple", "/usr/local/bin/recouple"),
    ("corectl", "/usr/local/bin/corectl"),
    ("cell", "/usr/local/bin/cell"),
    ("fwq", "/usr/local/bin/fwq"),
    ("mpi-fwq", "/usr/local/bin/mpi-fwq"),
    ("opcost", "/usr/local/bin/opcost"),
    ("stopwatch", "/usr/local/bin/stopwatch"),
    ("gossip-mgr", "/usr/local/bin/gossip-mgr"),
    ("libdecouple.so", "/usr/local/lib/libdecouple.so"),
    // Where the linker looks without a new run of ldconfig.
    ("libgossip.so", "/usr/lib/x86_64-linux-gnu/libgossip.so"),
    ("libgossip_balance.so", "/usr/lib/x86_64-linux-gnu/libgossip_balance.so"),
    ("libftcoll.so", "/usr/lib/x86_64-linux-gnu/libftcoll.so"),
    ("libscr.so", "/usr/lib/x86_64-linux-gnu/libscr.so"),
    ("libgossip_pool.so", "/usr/lib/x86_64-linux-gnu/libgossip_pool.so"),
    ("libdecouple_preload.so", "/usr/local/lib/libdecouple-preload.so"),
];

/// Headers of the libraries, with where in the image they go.
const HEADERS: &[(&str, &str)] = &[
    ("gossip-mgr/balance/include/gossip_balance.h", "/usr/local/include/gossip_balance.h"),
    ("gossip-mgr/scr/include/scr.h", "/usr/local/include/scr.h"),
    ("gossip-mgr/scr/include/scrf.h", "/usr/local/include/scrf.h"),
    ("gossip-mgr/tasks/pool/include/gossip_pool.h", "/usr/local/include/gossip_pool.h"),
];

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
        sources: &["decouple/channels/channels.c"],
        name: "libdecouple-channels.so",
        place: "/usr/local/lib/libdecouple-channels.so",
    },
    Compiled {
        command: &["gcc", "-fopenmp", "-DDECOUPLE", "-Idecouple/include", "-Igossip-mgr/app/include"],
        sources: &["gossip-mgr/app/examples/frames.c", "-lgossip", "-ldecouple"],
        name: "gossip-frames",
        place: "/usr/local/bin/gossip-frames",
    },
    Compiled {
        command: &["gcc", "-shared", "-fPIC"],
        sources: &["decouple/slurm/decouple.c"],
        name: "spank-decouple.so",
        place: "/usr/local/lib/slurm/decouple.so",
    },
];

impl Tools {
    /// Each file with its place in the image.
    pub fn files(&self) -> impl Iterator<Item = (PathBuf, &'static str)> + '_ {
        let compiled = COMPILED.iter().map(|made| (&made.name, &made.place));
        let all = INSTALLED.iter().map(|(name, place)| (name, place)).chain(compiled);
        let headers = HEADERS.iter().map(|(source, place)| (self.folder.join(file_name(source)), *place));
        all.map(|(name, place)| (self.folder.join(name), *place)).chain(headers)
    }
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Builds them, or finds them built. They are for Debian 12, which this machine must be: the image has its C library.
pub fn build(tree: &Tree, cache: &Cache) -> Result<Tools> {
    if let Some(folder) = tree.built("tools") {
        return Ok(Tools { folder });
    }
    let mut key = Key::new("tools 5").text(&compiler());
    for part in [
        "Cargo.toml",
        "Cargo.lock",
        "decouple",
        "fwq",
        "gossip-mgr",
        "vcpu/cores",
        "linux-guest-patches/files/include/uapi",
    ] {
        key = key.path(&tree.root().join(part))?;
    }
    let folder = cache.stage("tools", &key.finish(), |out| {
        let mut step = Step::begin(cache, "decouple, fwq, mpi-fwq and gossip-mgr", 250)?;
        let target = cache.work_for(tree.root(), "tools")?;
        let mut command = Command::new("cargo");
        command
            .args([
                "build",
                "--release",
                "-p",
                "decouple",
                "-p",
                "decouple-capi",
                "-p",
                "decouple-cell",
                "-p",
                "decouple-preload",
                "-p",
                "gossip-mgr",
                "-p",
                "gossip-app",
                "-p",
                "gossip-balance",
                "-p",
                "gossip-ftcoll",
                "-p",
                "gossip-scr",
                "-p",
                "gossip-pool",
            ])
            .args(["-p", "fwq", "--features", "fwq/mpi", "--target-dir"])
            .arg(&target)
            .current_dir(tree.root());
        step.run(&mut command, "the build of the tools")?;
        for (name, _) in INSTALLED {
            let built = target.join("release").join(name);
            fs::copy(&built, out.join(name)).with_context(|| format!("cargo did not make {}", built.display()))?;
        }
        for (source, _) in HEADERS {
            let from = tree.root().join(source);
            fs::copy(&from, out.join(file_name(source))).with_context(|| format!("cannot copy {}", from.display()))?;
        }
        for Compiled { command: words, sources, name, .. } in COMPILED {
            let mut command = Command::new(words[0]);
            command.args(["-O2", "-Wall"]).args(&words[1..]).arg("-o").arg(out.join(name));
            command.arg("-L").arg(out).args(*sources).current_dir(tree.root());
            step.run(&mut command, &format!("the compilation of {name}"))?;
        }
        step.done();
        Ok(())
    })?;
    Ok(Tools { folder })
}

fn compiler() -> String {
    let version = Command::new("cargo").arg("--version").output();
    version.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default()
}
