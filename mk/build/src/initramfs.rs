//! An initramfs with busybox, the modules that the root file system needs, and `mk/image/initramfs/init`.

use crate::archive::{Entry, newc};
use anyhow::{Context, Result, bail};
use fs_err as fs;
use std::path::Path;
use std::process::Command;

/// The module that works around QEMU's bugs.
pub const WORKAROUND: &str = "stale";

/// Makes the initramfs from the `needed` modules in the folder `modules` of one Linux, their
/// dependencies, and `more` files. The module files in `own` are loaded last, but the workaround for
/// QEMU comes first: a driver can wait for a core that only the workaround wakes.
/// `init` is the folder with the first program.
pub fn make(modules: &Path, needed: &[&str], own: &[&Path], init: &Path, more: Vec<Entry>) -> Result<Vec<u8>> {
    let busybox = fs::read("/bin/busybox").context("package busybox-static")?;
    let init = fs::read(init.join("init"))?;
    let mut entries = vec![
        Entry::folder("bin"),
        Entry::folder("modules"),
        Entry::file("bin/busybox", 0o755, busybox),
        Entry::file("init", 0o755, init),
    ];
    let mut order = Vec::new();
    let dependencies = fs::read_to_string(modules.join("modules.dep"))?;
    for module in needed {
        load_order(&dependencies, module, &mut order)?;
    }
    let mut names = String::new();
    for path in order {
        let file = modules.join(&path);
        let stem = file_stem(&path);
        let content = if path.ends_with(".xz") {
            let output = Command::new("xz").arg("-dc").arg(&file).output().context("cannot run xz")?;
            if !output.status.success() {
                bail!("xz cannot unpack {}", file.display());
            }
            output.stdout
        } else {
            fs::read(&file)?
        };
        names.push_str(&format!("{stem}.ko\n"));
        entries.push(Entry::file(&format!("modules/{stem}.ko"), 0o644, content));
    }
    for file in own {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let place = if file_stem(&name) == WORKAROUND { 0 } else { names.len() };
        names.insert_str(place, &format!("{name}\n"));
        entries.push(Entry::file(&format!("modules/{name}"), 0o644, fs::read(file)?));
    }
    entries.push(Entry::file("modules.order", 0o644, names.into_bytes()));
    entries.extend(more);
    Ok(newc(&entries))
}

/// `kernel/drivers/net/virtio_net.ko.xz` -> `virtio_net`
fn file_stem(path: &str) -> &str {
    let name = path.rsplit('/').next().unwrap_or(path);
    name.split('.').next().unwrap_or(name)
}

/// Appends `module` and its dependencies to `order`, in the order in which they must be loaded. A
/// module that is built in has no file and no line, and needs no loading.
fn load_order(dependencies: &str, module: &str, order: &mut Vec<String>) -> Result<()> {
    let line = dependencies
        .lines()
        .filter_map(|line| line.split_once(':'))
        .find(|(path, _)| file_stem(path).replace('-', "_") == module);
    let Some((path, needs)) = line else { return Ok(()) };
    // modules.dep lists the dependencies in reverse order of loading.
    for needed in needs.split_whitespace().rev().chain([path]) {
        if !order.iter().any(|loaded| loaded == needed) {
            order.push(needed.to_owned());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::load_order;

    #[test]
    fn modules_load_after_what_they_need_and_once() {
        let dependencies = "kernel/net/core/failover.ko.xz:\n\
            kernel/drivers/net/net_failover.ko.xz: kernel/net/core/failover.ko.xz\n\
            kernel/drivers/net/virtio_net.ko.xz: kernel/drivers/net/net_failover.ko.xz kernel/net/core/failover.ko.xz\n\
            kernel/drivers/block/virtio_blk.ko.xz:\n";
        let mut order = Vec::new();
        for module in ["virtio_blk", "virtio_net", "virtio_net", "built_in"] {
            load_order(dependencies, module, &mut order).unwrap();
        }
        let names: Vec<&str> = order.iter().map(|path| super::file_stem(path)).collect();
        assert_eq!(names, ["virtio_blk", "failover", "net_failover", "virtio_net"]);
    }
}
