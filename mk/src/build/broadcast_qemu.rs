//! A QEMU with AMD's INVLPGB and SYSRET, and with parallel virtual time. No packaged emulator has these, so this one is
//! built from Debian 12's sources with the changes of mk/qemu.

use super::apt::{Apt, KEYS, mirror};
use crate::support::cache::{Cache, Key};
use crate::support::progress::Step;
use anyhow::Result;
use fs_err as fs;
use std::path::PathBuf;
use std::process::Command;

const CHANGES: [(&str, &str); 4] = [
    ("broadcast.sh", include_str!("../../qemu/broadcast.sh")),
    ("broadcast.c", include_str!("../../qemu/broadcast.c")),
    ("parallel.sh", include_str!("../../qemu/parallel.sh")),
    ("parallel.c", include_str!("../../qemu/parallel.c")),
];

/// The emulator takes its firmware from the installed QEMU.
const BUILD: &str = r#"set -e
cd qemu-*/
sh ../broadcast.sh
sh ../parallel.sh
printf 'CONFIG_%s=y\n' Q35 VIRTIO_PCI VIRTIO_BLK VIRTIO_NET VIRTIO_RNG VIRTIO_SERIAL HPET ISA_DEBUG >configs/devices/x86_64-softmmu/few.mak
./configure --target-list=x86_64-softmmu --without-default-features --enable-tcg --enable-plugins --enable-slirp \
    --without-default-devices --with-devices-x86_64=few --disable-qom-cast-debug --enable-trace-backends=nop \
    --disable-debug-info --disable-install-blobs --enable-fdt=system --firmwarepath=/usr/share/qemu:/usr/share/seabios:/usr/lib/ipxe/qemu
ninja -C build -j"$(nproc)" qemu-system-x86_64
cp build/qemu-system-x86_64 "$OUT"
"#;

/// Builds QEMU, or finds it built. Returns a folder that has only `qemu-system-x86_64`.
pub fn build(cache: &Cache) -> Result<PathBuf> {
    let key = CHANGES.iter().fold(Key::new("broadcast-qemu 1").text(BUILD), |key, (_, text)| key.text(text));
    cache.stage("broadcast-qemu", &key.finish(), |out| {
        let mut step = Step::begin(cache, "QEMU with AMD's behaviour and parallel time", 300)?;
        let apt = Apt::new(out, &format!("deb-src [signed-by={KEYS}] {} bookworm main", mirror()?), &mut step)?;
        step.run(apt.get().args(["source", "qemu"]), "the download of QEMU's sources")?;
        for (name, text) in CHANGES {
            fs::write(apt.downloads().join(name), text)?;
        }
        let mut command = Command::new("sh");
        command.args(["-c", BUILD]).current_dir(apt.downloads()).env("OUT", out);
        step.run(&mut command, "the build of QEMU")?;
        step.done();
        Ok(())
    })
}
