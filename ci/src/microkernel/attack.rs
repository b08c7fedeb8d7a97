//! Wrong accesses by the kernel itself that its memory protection must stop. The checked kernel
//! tries each of them, and must panic.

use super::machine::{KERNEL_PANIC, to_the_end};
use anyhow::{Result, bail};
use fs_err as fs;
use mk_build::Builder;
use mk_emulator::qemu::{Direct, Machine};

/// For each access: the word of the command line, and the text of the panic with the exception and
/// a page fault's error code (SDM vol. 3, 4.7: bit 0 page present, 1 write, 4 instruction fetch). A
/// full stack ends in a double fault, because the page fault's frame finds no room.
const ATTACKS: &[(&str, &str)] = &[
    ("write-text", "exception 14, error 0x3"),
    ("write-text-directly", "exception 14, error 0x3"),
    ("run-data", "exception 14, error 0x11"),
    ("run-directly", "exception 14, error 0x11"),
    ("read-user", "exception 14, error 0x1\n"),
    ("run-user", "exception 14, error 0x11"),
    ("fill-boot-stack", "exception 8, error 0x0\nthe kernel stack is full"),
    ("fill-stack", "exception 8, error 0x0\nthe kernel stack is full"),
];

pub fn all(builder: &Builder) -> Result<()> {
    let kernel = builder.checked_kernel()?;
    let folder = tempfile::tempdir()?;
    let (serial, archive) = (folder.path().join("log"), folder.path().join("archive.cpio"));
    fs::write(&archive, kernel.archive()?)?;
    let machine = Machine::new(2, "256M");
    for (name, says) in ATTACKS {
        let words = format!("tacet.attack={name}");
        let command = machine.direct(&Direct::new(&kernel.microkernel, &archive, &words), &serial);
        let (code, log) = to_the_end(command, &serial)?;
        if code != Some(KERNEL_PANIC) || !log.contains(says) || log.contains("the attack succeeded") {
            bail!("{name}: expected `{says}`, saw {code:?} and\n{log}");
        }
    }
    Ok(())
}
