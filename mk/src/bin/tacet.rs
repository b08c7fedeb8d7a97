//! `tacet` for `cargo install`, which has always taken that command from this crate.

fn main() -> std::process::ExitCode {
    tacet::main()
}
