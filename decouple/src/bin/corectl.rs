use clap::CommandFactory;
use decouple::tool::{ThisMachine, corectl, finish, parse};
use std::process::ExitCode;

decouple::note_inherited_state!();

fn main() -> ExitCode {
    describe::if_asked(corectl::Arguments::command);
    match parse::<corectl::Arguments>(std::env::args_os()) {
        Ok(arguments) => finish("corectl", corectl::run(arguments, &ThisMachine::default())),
        Err(code) => code,
    }
}
