//! The program behind `./mk/test` and `./mk/mk doc`. `table` has a row for each suite, `harness` runs them, and `manual`
//! generates pages. Each other folder has the suites of one subject. Their scripts and C programs are in ci/tests.
//!
//! The program also has all verbs of mk, so that a suite can start them without a second build.

mod boot_mode;
mod checkout;
mod combined;
mod command;
mod figures;
mod harness;
mod installed;
mod manager;
mod manual;
mod microkernel;
mod module_mode;
mod programs;
mod table;

use anyhow::Result;
use clap::Subcommand;
use mk::cli::{self, Arguments};
use mk_build::Builder;
use mk_build::support::root;
use mk_build::support::tree::Tree;
use std::process::ExitCode;

#[derive(Subcommand)]
enum Verb {
    /// Run the tests
    Test(Box<command::Arguments>),
    /// Write a document again that is generated from the source
    Doc {
        /// The document to write
        document: manual::Document,
    },
    #[command(flatten)]
    Other(Box<cli::Verb>),
}

fn dispatch(Arguments { verb, no_install }: Arguments<Verb>) -> Result<ExitCode> {
    let tree = Tree::find(&[])?;
    let builder = Builder::new(&tree);
    let mut options = match verb {
        Verb::Test(options) => options,
        Verb::Doc { document } => return manual::write(&builder, document, no_install).map(|()| ExitCode::SUCCESS),
        Verb::Other(verb) => return cli::dispatch(&tree, *verb, no_install),
    };
    if options.write_table {
        println!("{}", harness::manual::write(tree.root())?.display());
        return Ok(ExitCode::SUCCESS);
    }
    options.check()?;
    options.find_changes(tree.root())?;
    if options.record {
        // A record names the versions of Debian's packages.
        root::enter(&tree, &[], no_install)?;
    }
    if let Some(answer) = options.answer_without_a_run(&builder)? {
        print!("{answer}");
        return Ok(ExitCode::SUCCESS);
    }
    root::enter(&tree, &cli::packages_of(&tree, options.packages()), no_install)?;
    command::run(&builder, &options)
}

fn main() -> ExitCode {
    let arguments = Arguments::of_process();
    mk::conclude(|| dispatch(arguments))
}
