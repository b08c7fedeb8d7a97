//! The program under the name that `cargo install` gives it.

fn main() -> std::process::ExitCode {
    mk::front_end::main()
}
