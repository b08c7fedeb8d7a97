//! Tests in another emulator, Bochs. It is an independent implementation of the processor's manual,
//! and the only available one whose APIC timer has TSC deadlines. It interprets each instruction
//! and is slow, so only the tests that need it run there.

use super::machine::archive;
use crate::harness::output::all_pass;
use crate::harness::script;
use crate::programs::modes::compile;
use anyhow::{Context, Result, bail};
use fs_err as fs;
use mk_build::split::Service;
use mk_build::support::child::Running;
use mk_build::{Access, Builder, Entry, Kernel, Kernels, make_iso};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The kernel's tests take half a minute on an idle host. GRUB alone takes a minute to read Debian
/// from the disk.
const TIMEOUT: Duration = Duration::from_secs(1800);

/// The kernel's last message.
pub const END: &str = "the run has ended";

/// Model-specific registers that such a processor has but Bochs lacks; an access to any other
/// missing register faults. There are no machine-check banks. The core is 45 degrees below its
/// highest temperature of 100, and the package 50. The package has used 2^28 times 2^-14 joules
/// (SDM volume 4).
const REGISTERS: &str = "\
0x179 0 0 0 0 0 0 0
0x19c 0 0 882d0000 0 0 0 0
0x1a2 0 0 00640000 0 0 0 0
0x1b1 0 0 88320000 0 0 0 0
0x606 0 0 000a0e03 0 0 0 0
0x611 0 0 10000000 0 0 0 0
";

/// Tests of the ways in which a program could leave user mode, of the timer, and of code that
/// depends on PCIDs and XSAVEOPT.
const TESTS: &str = "ktest=no_far_return_leads_out_of_user_mode,no_far_return_brings_privileged_flags,\
                     popf_brings_no_privileged_flags,icebp_is_a_debug_exception_of_the_program,sysenter_leads_nowhere,\
                     into_and_vmxon_are_undefined,vmcall_and_vmrun_are_undefined,\
                     invd_and_wbinvd_fault,privileged_instructions_fault,\
                     instructions_of_other_modes_are_undefined,software_interrupts_reach_no_handler_but_the_breakpoint,\
                     a_wait_ends_with_the_timer,equal_priorities_share_a_core,\
                     signals_from_another_core_interrupt_the_user_context,\
                     a_core_with_one_runnable_thread_has_no_interrupt_in_ten_seconds,a_log_line_is_not_waited_for,\
                     a_task_that_comes_back_uses_no_old_translation,an_unmap_is_seen_by_another_core_before_it_returns,\
                     an_unmap_reaches_a_running_decoupled_thread,\
                     memory_that_is_given_back_is_no_longer_mapped_anywhere,\
                     vcpus_of_one_core_keep_their_extended_registers_apart,\
                     of_its_own_cores_registers_one_reads_those_that_measure";

/// Boots the kernel by GRUB on two emulated Ice Lake cores; an error unless every test passes.
pub fn run(kernel: &Kernel) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let path = |name: &str| folder.path().join(name);
    fs::write(path("archive.cpio"), archive(kernel)?)?;
    make_iso(kernel, &[&path("archive.cpio")], TESTS, &path("tacet.iso"))?;
    judge(&boot(debian(), folder.path(), "cdrom", "tacet.iso", 256)?)
}

/// Runs a program that computes with AMX's tiles in Linux, on the only emulator that has AMX; an
/// error unless the program passes in every mode.
pub fn tiles(builder: &Builder) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let path = |name: &str| folder.path().join(name);
    let tests = builder.tree().root().join("linux-guest-patches/tests");
    let program = |source: &str| {
        fs::read(compile(builder.tree().root(), &tests.join(source), folder.path())?).map_err(anyhow::Error::from)
    };
    let mut files: Vec<Entry> = ["bin", "dev", "proc", "sys"].map(Entry::folder).into();
    files.push(Entry::file("bin/busybox", 0o755, fs::read("/bin/busybox")?));
    files.push(Entry::file("init", 0o755, script::file(builder, "boot/tiles-init.sh")?.1));
    files.push(Entry::file("tap.sh", 0o644, script::LIBRARY.into()));
    files.push(Entry::file("in-mode", 0o755, program("in-mode.c")?));
    files.push(Entry::file("tiles", 0o755, program("modes/tiles.c")?));
    let (kernel, archive) = builder.tacet_archive()?;
    fs::write(path("archive"), mk_build::with_initramfs(&archive, mk_build::newc(&files))?)?;
    let words = mk_build::netboot_command_line(Service::first(1), "tacet.accept-cpu-flaws");
    make_iso(&kernel, &[&path("archive")], &words, &path("tacet.iso"))?;
    let emulator = (Command::new(builder.bochs()?), "sapphire_rapids, ignore_bad_msrs=1");
    verdict(&boot(emulator, folder.path(), "cdrom", "tacet.iso", 512)?)
}

/// The result of a script that reports in Linux's log.
fn verdict(log: &str) -> Result<()> {
    let lines: Vec<_> = log.lines().filter_map(|line| Some(line.split_once("result: ")?.1)).collect();
    all_pass(&lines.join("\n")).with_context(|| format!("log:\n{log}"))
}

/// Boots a distribution's kernel on a processor with VMX, and returns its console. The `init` of the initramfs must print
/// [`END`] at last.
pub fn linux(vmlinuz: &Path, initramfs: &Path) -> Result<String> {
    let folder = tempfile::tempdir()?;
    // This old processor would get page table isolation, which `mk test module isolation` covers on QEMU.
    // Bochs's MWAIT can miss another core's store. A CPU that has just come online has no timer to wake it later.
    let words = "console=ttyS0,115200 quiet loglevel=1 cryptomgr.notests pti=off idle=halt";
    mk_build::make_linux_iso(vmlinuz, initramfs, words, &folder.path().join("linux.iso"))?;
    // Linux finds the extended state of Bochs's newer processors inconsistent, and does without XSAVE there.
    boot((debian().0, "corei7_haswell_4770, ignore_bad_msrs=1"), folder.path(), "cdrom", "linux.iso", 256)
}

/// Debian's Bochs, which starts in its debugger, and the name of its newest processor.
fn debian() -> (Command, &'static str) {
    let mut command = Command::new("bochs");
    command.args(["-rc", "commands"]);
    (command, "corei7_icelake_u, ignore_bad_msrs=0, msrs=registers")
}

/// Boots a disk on Debian's Bochs; an error unless a program runs decoupled. Linux has no driver
/// for Bochs's disks (`docs/boot/hardware.md`), so its root file system is in memory.
pub fn disk(builder: &Builder) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let path = |name: &str| folder.path().join(name);
    let (kernels, image) = (builder.kernels()?, builder.image()?);
    let job = Entry::file("usr/local/sbin/tacet-job", 0o755, script::file(builder, "boot/bochs-job.sh")?.1);
    let library = Entry::file("usr/local/sbin/tap.sh", 0o644, script::LIBRARY.into());
    fs::write(path("archive"), mk_build::archive_with_root(builder, &kernels, &image, vec![job, library])?)?;
    let kernels = Kernels { archive: path("archive"), ..kernels };
    let words = mk_build::disk_command_line(Service::first(1), "tacet.accept-cpu-flaws tacet_job");
    let access = Access { key: None, password: "secret" };
    mk_build::make_disk(&kernels, &words, &image, &access, &path("disk"))?;
    verdict(&boot(debian(), folder.path(), "disk", "disk", 1024)?)
}

/// Runs a machine and returns the text of its serial line. The machine boots from a `drive` (cdrom,
/// disk) with a `file` in `folder`; the memory is in MiB.
fn boot(
    (mut command, processor): (Command, &str),
    folder: &Path,
    drive: &str,
    file: &str,
    memory: u32,
) -> Result<String> {
    fs::write(folder.join("bochsrc"), configuration(processor, drive, file, memory))?;
    fs::write(folder.join("commands"), "continue\n")?;
    fs::write(folder.join("registers"), REGISTERS)?;
    command.args(["-q", "-f", "bochsrc"]).current_dir(folder);
    // Bochs needs a text screen, but nobody looks at it. With an xterm's blinking cursor its output
    // would fill a pipe and stop the machine, so the terminal is a vt100 and the output is thrown
    // away. Bochs ends if GRUB finds a mode with graphics, so `vga: extension` is off.
    command.env("TERM", "vt100").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let serial = folder.join("serial");
    let read = || fs::read(&serial).map(|log| String::from_utf8_lossy(&log).replace('\r', "")).unwrap_or_default();
    // Bochs does not end when the machine stops.
    Running::start(&mut command, "Bochs")?
        .wait_while(Instant::now() + TIMEOUT, || !read().contains(END))
        .context("cannot run Bochs (packages bochs and bochs-term)")?;
    Ok(read())
}

fn judge(log: &str) -> Result<()> {
    let banner = "2 cores (xAPIC, TSC-deadline, PCID)";
    let passed = format!("ktest: {} run, 0 failed", TESTS.split(',').count());
    if !log.contains(banner) || !log.contains(&passed) {
        bail!("expected `{banner}` and `{passed}`; log:\n{log}");
    }
    Ok(())
}

/// `ips` is also the rate of the TSC. A low rate makes a second of the machine cost fewer
/// instructions.
fn configuration(processor: &str, drive: &str, file: &str, memory: u32) -> String {
    format!(
        "display_library: term\n\
         romimage: file=/usr/share/bochs/BIOS-bochs-latest\n\
         vgaromimage: file=/usr/share/vgabios/vgabios.bin\n\
         vga: extension=none\n\
         cpu: model={processor}, count=2, ips=50000000, reset_on_triple_fault=0\n\
         megs: {memory}\n\
         clock: sync=none\n\
         ata0-master: type={drive}, path={file}, status=inserted\n\
         boot: {drive}\n\
         com1: enabled=1, mode=file, dev=serial\n\
         log: log\n\
         panic: action=fatal\n\
         error: action=ignore\n\
         info: action=ignore\n"
    )
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_undecoupled_run_does_not_answer_for_the_decoupled_one() {
        let log = "[1.0] result: ok undecoupled\n[2.0] result: not ok decoupled\n[2.1] result: 1..2\n";
        assert!(super::verdict(log).is_err());
        assert!(super::verdict(&log.replace("not ok", "ok")).is_ok());
    }
}
