//! The program under its name in a checkout.

fn main() -> std::process::ExitCode {
    mk::main()
}
