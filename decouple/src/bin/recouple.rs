use clap::CommandFactory;
use decouple::tool::{ThisMachine, finish, parse, recouple};
use std::process::ExitCode;

fn main() -> ExitCode {
    describe::if_asked(recouple::Arguments::command);
    match parse::<recouple::Arguments>(std::env::args_os()) {
        Ok(arguments) => finish("recouple", recouple::run(arguments, &ThisMachine::default())),
        Err(code) => code,
    }
}
