//! Gives the library the name under which it is installed. Debian's Rust would set the crate's name, and ldconfig would
//! then create a link that no removal knows of.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-link-arg-cdylib=-Wl,-soname,libdecouple-preload.so");
}
