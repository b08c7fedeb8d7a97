#![cfg_attr(not(test), no_main)]

use clap::CommandFactory;
use decouple::Error;
use decouple::tool::{Host, ThisMachine, criu, finish, parse, run, status, trace};
use std::ffi::OsString;

decouple::main!(tool);
decouple::do_without_libgcc!();

/// The whole command line, for completions and the manual page.
fn command() -> clap::Command {
    run::Arguments::command().subcommands([
        status::Arguments::command().name("status"),
        trace::Arguments::command().name("trace"),
        criu::Dump::command().name("dump"),
        criu::Restore::command().name("restore"),
    ])
}

fn tool() -> u8 {
    describe::if_asked(command);
    let arguments: Vec<OsString> = std::env::args_os().collect();
    // A command that is named `status` can be started as ./status or after --.
    match arguments.get(1).and_then(|word| word.to_str()) {
        Some("status") => verb(arguments, status::run),
        Some("trace") => verb(arguments, trace::run),
        Some("dump") => verb(arguments, criu::dump),
        Some("restore") => verb(arguments, criu::restore),
        _ => match arguments.get(1..).and_then(run::Arguments::without_options) {
            Some(plain) => start(plain),
            None => parse(arguments).map_or_else(|code| code, start),
        },
    }
}

fn start(arguments: run::Arguments) -> u8 {
    let is_awaited = arguments.starts_command();
    let result = run::run(arguments, &ThisMachine::default());
    let refusal = result.as_ref().err().filter(|_| is_awaited).map(Error::status);
    let code = finish("decouple", result);
    if let Some(status) = refusal {
        decouple::rank::abort_job(status);
    }
    code
}

type Run<A> = fn(A, &dyn Host) -> Result<u8, Error>;

fn verb<A: clap::Parser>(arguments: Vec<OsString>, run: Run<A>) -> u8 {
    match parse(arguments.into_iter().skip(1)) {
        Ok(arguments) => finish("decouple", run(arguments, &ThisMachine::default())),
        Err(code) => code,
    }
}
