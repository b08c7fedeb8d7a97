//! The program `mk`.

use clap::CommandFactory;
use mk::cli::{self, Arguments, Verb};
use mk_build::support::tree::Tree;

/// The sources that this mk carries for where there is no checkout (build.rs); empty where it was built for one.
const SOURCES: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/sources.tar.gz"));

fn main() -> std::process::ExitCode {
    describe::if_asked(Arguments::<Verb>::command);
    let Arguments::<Verb> { verb, no_install } = Arguments::of_process();
    mk::conclude(|| cli::dispatch(&Tree::find(SOURCES)?, verb, no_install))
}
