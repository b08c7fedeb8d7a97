//! Links the kernel with its own layout; on the host (tests, clippy) there is nothing to link.
fn main() {
    println!("cargo:rerun-if-changed=kernel.ld");
    if std::env::var("CARGO_CFG_TARGET_OS").as_deref() == Ok("none") {
        // The fuzzer's kernel is larger, and never starts late.
        let limit = if cfg!(feature = "check") { 1 << 30 } else { 2 << 20 };
        println!("cargo:rustc-link-arg=--defsym=__image_limit={limit}");
        println!("cargo:rustc-link-arg=-T{}/kernel.ld", std::env::var("CARGO_MANIFEST_DIR").unwrap());
    }
}
