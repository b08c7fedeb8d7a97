//! The module that works around QEMU's stale breakpoints (`linux-guest-patches/stale`), and an initramfs that loads it.
//! Without that module Debian's kernel can panic under the storm, most often on a busy host.

use crate::support::cache::{Cache, Key};
use crate::support::progress::Step;
use crate::support::tree::Tree;
use crate::vendor::{Headers, NEEDED_MODULES, Vendor};
use crate::{initramfs, kbuild};
use anyhow::Result;
use fs_err as fs;
use std::path::{Path, PathBuf};

const MODULE: &str = initramfs::WORKAROUND;

/// Builds it, or finds it built. The answer is `vendor` with another initramfs.
pub fn build(tree: &Tree, cache: &Cache, vendor: &Vendor) -> Result<Vendor> {
    let folder = match tree.built("workaround").filter(|_| matches!(vendor.headers, Headers::Packages)) {
        Some(folder) => folder,
        None => make(tree, cache, vendor)?,
    };
    Ok(Vendor { initramfs: folder.join("initramfs"), ..vendor.clone() })
}

/// The module itself, for an answer of [`build`].
pub fn file(built: &Vendor) -> PathBuf {
    file_beside(&built.initramfs)
}

fn file_beside(initramfs: &Path) -> PathBuf {
    initramfs.with_file_name(MODULE).with_extension("ko")
}

fn make(tree: &Tree, cache: &Cache, vendor: &Vendor) -> Result<PathBuf> {
    let (sources, init) =
        (tree.root().join("linux-guest-patches").join(MODULE), tree.root().join("mk/image/initramfs"));
    let key = Key::new("workaround 2").text(&vendor.identity()).path(&sources)?.path(&init)?;
    cache.stage("workaround", &key.finish(), |out| {
        let mut step = Step::begin(cache, "the workaround for QEMU", 35)?;
        kbuild::compile(tree, cache, &mut step, &sources, &[MODULE], vendor, out)?;
        let path = out.join("initramfs");
        fs::write(&path, initramfs::make(&vendor.modules, NEEDED_MODULES, &[&file_beside(&path)], &init, Vec::new())?)?;
        step.done();
        Ok(())
    })
}
