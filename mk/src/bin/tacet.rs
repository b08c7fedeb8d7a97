//! The program under the name that `cargo install` and the Debian package give it.

fn main() -> std::process::ExitCode {
    mk::main()
}
