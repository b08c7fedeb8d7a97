//! `mk doc`: the parts of the manual that are generated.

mod abi;
mod hooks;
pub mod site;
pub mod transcripts;

use anyhow::Result;
use mk_build::Builder;
use mk_build::support::{root, setup};

#[derive(Clone, Copy, clap::ValueEnum)]
pub enum Document {
    /// docs/reference/abi-reference.md, from vcpu/abi
    Abi,
    /// The tables of private functions in docs/module.md, from the module's private.c
    Hooks,
    /// The transcripts in the guides, from the last run of `mk test guides`
    Transcripts,
    /// The manual as a site with a search, in out/site
    Site,
}

/// Writes the document anew.
pub fn write(builder: &Builder, document: Document, no_install: bool) -> Result<()> {
    let checkout = builder.tree().root();
    match document {
        Document::Abi => println!("{}", abi::write(checkout)?.display()),
        Document::Hooks => println!("{}", hooks::write(checkout)?.display()),
        Document::Transcripts => transcripts::write(checkout)?.iter().for_each(|page| println!("{}", page.display())),
        Document::Site => {
            root::enter(builder.tree(), &setup::list("manual"), no_install)?;
            site::build(checkout, builder.cache(), &checkout.join("out/site"))?;
            println!("The search needs a server: python3 -m http.server --bind 127.0.0.1 --directory out/site");
        }
    }
    Ok(())
}
