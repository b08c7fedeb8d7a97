//! The kernel interface as a C header.

use crate::support::tree::Tree;
use anyhow::{Context, Result, anyhow, bail};
use cbindgen::{Builder, Config};

/// `asm/mk_abi.h` of the port.
pub fn for_port(tree: &Tree) -> Result<Vec<u8>> {
    generate(tree, Builder::new().with_config(config(tree)?))
}

/// The module's header, which has the late start, too.
pub fn for_module(tree: &Tree) -> Result<Vec<u8>> {
    let mut config = config(tree)?;
    config.export.include.extend(["LateBoot", "Link"].map(String::from));
    let names = "\n#define MK_LateBoot mk_late_boot\n#define MK_Link mk_link\n#define MK_Upcalls mk_upcalls";
    config.after_includes.get_or_insert_default().push_str(names);
    generate(tree, Builder::new().with_config(config).with_src(tree.root().join("vcpu/abi/src/late.rs")))
}

fn config(tree: &Tree) -> Result<Config> {
    let path = tree.root().join("vcpu/abi/cbindgen.toml");
    Config::from_file(&path).map_err(|error| anyhow!("{}: {error}", path.display()))
}

fn generate(tree: &Tree, builder: Builder) -> Result<Vec<u8>> {
    let abi = tree.root().join("vcpu/abi");
    let bindings = builder.with_crate(&abi).generate();
    let mut header = Vec::new();
    bindings.with_context(|| format!("cbindgen cannot make a C header from {}", abi.display()))?.write(&mut header);
    if header.is_empty() {
        bail!("cbindgen made an empty header from {}", abi.display());
    }
    Ok(header)
}
