//! Compiles the library that counts a program's collective calls. The command carries it, and so needs no installed file.

use std::path::PathBuf;

const SOURCE: &str = "../mpi/collectives.c";

fn main() {
    println!("cargo::rerun-if-changed={SOURCE}");
    let library = PathBuf::from(std::env::var_os("OUT_DIR").expect("cargo sets OUT_DIR")).join("collectives.so");
    let mut compiler = cc::Build::new().opt_level(2).get_compiler().to_command();
    let status = compiler.args(["-shared", "-s", SOURCE, "-ldl", "-o"]).arg(library).status();
    assert!(status.expect("a C compiler is installed").success(), "{SOURCE} does not compile");
}
