//! The program `mk`.

use clap::CommandFactory;
use mk::cli::{self, Arguments, Verb};

/// The sources that this mk carries for where there is no checkout (build.rs); empty where it was built for one.
const SOURCES: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/sources.tar.gz"));

fn main() -> std::process::ExitCode {
    describe::if_asked(Arguments::<Verb>::command);
    let Arguments::<Verb> { verb, no_install } = Arguments::of_process();
    mk::conclude(|| cli::dispatch(&cli::find_tree(SOURCES)?, verb, no_install))
}
