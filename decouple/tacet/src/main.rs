//! `tacet` for the packages and the image, whose builds need nothing of mk's.

fn main() -> std::process::ExitCode {
    tacet::main()
}
