//! Prepares everything that Linux needs, and starts it.

use core::fmt::Write;
use core::ops::Range;

use abi::{
    LINUX_BASE, LINUX_BOOT_BYTES, LinuxBoot, MAP_EXEC, MAP_READ, MAP_WRITE, RIGHT_ALL, RIGHT_EXEC, RIGHT_GRANT,
    RIGHT_READ, RIGHT_WRITE, RootBoot, Window,
};
use kcore::{cpio, program};

use crate::iommu::{Blocked, Confined, Units, confine};
use crate::memory::{self, Memory};
use crate::numa::Numa;
use crate::options::{Options, Reason};
use crate::ports::Ports;
use crate::slots::{self, MSI_COUNT, give, must, name, retype};
use crate::watchdog::Watchdog;
use crate::{acpi, pci, pins, rtc, screen};

/// Address at which the root task maps Linux's memory. It is above all other mappings, since the
/// memory can have any size.
const VIEW: u64 = 0x100_0000_0000;
const PAGE: u64 = 4096;

/// A running Linux, with the objects by which the root task watches it.
pub struct Watched {
    pub memory: Memory,
    pub endpoint: u64,
    pub reply: u64,
    pub confined: Confined,
    pub watchdog: Watchdog,
    /// Address of the vCPUs' pages in the root task.
    pub vcpus: u64,
    pub ports: Ports,
}

/// Layout of Linux's memory at its start, as offsets.
struct Layout {
    boot: u64,
    vcpus: u64,
    messages: u64,
    initrd: Range<u64>,
    free: u64,
}

pub fn start(boot: &RootBoot, options: &Options) -> Result<Watched, Reason> {
    start_in(boot, options, memory::take(boot, options)?, None)
}

/// Starts Linux in the given memory. `before`: the state of the IOMMU after the crash of an earlier
/// Linux.
pub fn start_in(
    boot: &RootBoot,
    options: &Options,
    memory: Memory,
    before: Option<Blocked>,
) -> Result<Watched, Reason> {
    // SAFETY: the kernel maps the archive there, read-only, for ever.
    let archive = unsafe { core::slice::from_raw_parts(boot.module_address as *const u8, boot.module_bytes as usize) };
    let file = |name| cpio::find(archive, name).map_err(|_| Reason::Archive("malformed (cpio newc expected)"));
    let vmlinux = file("vmlinux")?.ok_or(Reason::Archive("has no file named 'vmlinux'"))?;
    let initrd = file("initramfs")?.unwrap_or(&[]);

    // Linux's own quota pays for its Task. If the quota is used up, Linux drops other page tables
    // in favour of these.
    let task = rt::retype(slots::LINUX_UNTYPED, abi::KIND_TASK, 0, slots::LINUX_TASK);
    task.map_err(|error| Reason::Kernel("Linux's Task", error))?;
    retype("Linux's CSpace", abi::KIND_CSPACE, abi::LINUX_CSPACE_SLOTS, slots::LINUX_CSPACE)?;
    retype("an endpoint", abi::KIND_ENDPOINT, 0, slots::ENDPOINT)?;
    retype("a reply object", abi::KIND_REPLY, 0, slots::REPLY)?;
    name(slots::LINUX_TASK, "linux")?;
    name(abi::ROOT_CAP_TASK, "root")?;
    name(abi::ROOT_CAP_THREAD, "root")?;
    let view = MAP_READ | MAP_WRITE;
    memory.map("seeing Linux's memory", slots::LINUX_MEMORY, abi::ROOT_CAP_TASK, VIEW, view)?;
    memory.map("Linux's memory", slots::LINUX_MEMORY, slots::LINUX_TASK, LINUX_BASE, view | MAP_EXEC)?;

    let first = memory.pieces[0].end - memory.base();
    let (entry, end) = load(vmlinux, first)?;
    let layout = lay_out(boot, end, initrd.len() as u64);
    if layout.free > first {
        return Err(Reason::Memory("Linux's image", layout.free, first));
    }
    wipe(end..layout.initrd.start);
    copy(initrd, layout.initrd.start);
    let units = Units::find(boot);
    let windows = pci::windows(boot, &units.registers())?;
    give_capabilities(boot, &windows)?;
    let confined = confine(boot, units, options.iommu, &memory, &windows.ecams, before);
    pins::give_all(confined.numbers_pins());
    let mut ports = windows.ports;
    let button = acpi::power_button(boot)?;
    if let Some(port) = button {
        ports.allow(port..port + 4);
    }
    describe(boot, options, &layout, &memory, &windows, &confined, button)?;
    let mut watchdog = Watchdog::new(boot);
    watchdog.wait(options.watchdog);
    start_vcpus(boot, &layout, entry)?;
    log::info!(
        "Linux: {} MiB at {:#x}, {} service cores, {} compute cores",
        memory.bytes() >> 20,
        memory.base(),
        options.service.count(),
        boot.cores - options.service.count() as u64
    );
    Ok(Watched {
        memory,
        endpoint: slots::ENDPOINT,
        reply: slots::REPLY,
        confined,
        watchdog,
        vcpus: VIEW + layout.vcpus,
        ports,
    })
}

/// Copies vmlinux's segments to the addresses that it is linked for. Returns (entry point, end
/// offset).
fn load(vmlinux: &[u8], memory: u64) -> Result<(u64, u64), Reason> {
    let (entry, segments) = program::read(vmlinux, LINUX_BASE..LINUX_BASE + memory).map_err(Reason::Program)?;
    let mut end = 0;
    for segment in segments {
        let offset = segment.address - LINUX_BASE;
        copy(segment.data, offset);
        let data = segment.data.len() as u64;
        wipe(offset + data..offset + segment.bytes);
        end = end.max(offset + segment.bytes);
    }
    if !(LINUX_BASE..LINUX_BASE + end).contains(&entry) {
        return Err(Reason::Archive("'vmlinux' has no entry point in its segments"));
    }
    Ok((entry, end.next_multiple_of(PAGE)))
}

/// Copies bytes into Linux's memory. Callers have checked the size.
fn copy(bytes: &[u8], offset: u64) {
    // SAFETY: the memory is mapped writable, and callers stay inside it.
    unsafe { core::ptr::copy_nonoverlapping(bytes.as_ptr(), (VIEW + offset) as *mut u8, bytes.len()) };
}

/// Zero a part of Linux's memory.
fn wipe(part: Range<u64>) {
    // SAFETY: as in `copy`.
    unsafe { core::ptr::write_bytes((VIEW + part.start) as *mut u8, 0, (part.end - part.start) as usize) };
}

fn lay_out(boot: &RootBoot, end: u64, initrd: u64) -> Layout {
    let vcpus = end + LINUX_BOOT_BYTES;
    let messages = vcpus + boot.cores * PAGE;
    let initrd_at = messages + boot.cores * PAGE;
    let initrd = initrd_at..initrd_at + initrd;
    Layout { boot: end, vcpus, messages, free: initrd.end.next_multiple_of(PAGE), initrd }
}

fn give_capabilities(boot: &RootBoot, windows: &pci::Windows) -> Result<(), Reason> {
    give(slots::LINUX_CSPACE, abi::LINUX_CAP_CSPACE, RIGHT_ALL, 0)?;
    give(slots::LINUX_TASK, abi::LINUX_CAP_TASK, RIGHT_ALL, 0)?;
    give(slots::LINUX_UNTYPED, abi::LINUX_CAP_UNTYPED, RIGHT_ALL, 0)?;
    give(slots::LINUX_MEMORY, abi::LINUX_CAP_MEMORY, RIGHT_READ | RIGHT_WRITE | RIGHT_EXEC, 0)?;
    give(abi::ROOT_CAP_LOG, abi::LINUX_CAP_LOG, RIGHT_ALL, 0)?;
    give(slots::ENDPOINT, abi::LINUX_CAP_ROOT, RIGHT_WRITE | RIGHT_GRANT, 1)?;
    for piece in 0..windows.ecams.len() as u64 {
        give(slots::ECAM + piece, abi::LINUX_CAP_ECAM + piece, RIGHT_ALL, 0)?;
    }
    for window in 0..windows.memory.len() as u64 {
        give(slots::WINDOWS + window, abi::LINUX_CAP_WINDOW + window, RIGHT_ALL, 0)?;
    }
    for core in 0..boot.cores {
        give(abi::ROOT_CAP_CPU + core, abi::LINUX_CAP_CPU + core, RIGHT_ALL, abi::LINUX_CEILING)?;
    }
    for i in 0..MSI_COUNT {
        must("an interrupt vector", abi::ROOT_CAP_MACHINE, abi::MACHINE_MSI, &[slots::MSI + i])?;
        give(slots::MSI + i, abi::LINUX_CAP_MSI + i, RIGHT_ALL, 0)?;
    }
    Ok(())
}

/// The NUMA nodes of the cores and of Linux's memory.
fn numa(boot: &RootBoot, memory: &Memory) -> Result<Numa, Reason> {
    let [srat, slit, ..] = boot.tables;
    if srat[1] == 0 {
        return Ok(Numa::one(memory.offsets()));
    }
    let srat = acpi::table(srat, slots::SRAT)?;
    let slit = acpi::table(slit, slots::SLIT)?;
    let cores = &boot.apic_id[..boot.cores as usize];
    Ok(Numa::read(srat, slit, cores, &memory.pieces).unwrap_or_else(|reason| {
        log::warn!("NUMA: {}; Linux sees one node", reason.text());
        Numa::one(memory.offsets())
    }))
}

/// Nanoseconds since 1970 when the TSC was 0, by the machine's clock. Without a clock, the present
/// counts as 1970.
fn wall_ns_at_tsc0(boot: &RootBoot) -> u64 {
    let port = |port, access: [u64; 2]| {
        rt::invoke(abi::ROOT_CAP_MACHINE, abi::MACHINE_PORT, &[port, access[0], access[1]])
            .map_or(0xff, |[byte, _]| byte as u8)
    };
    let seconds = rtc::wall_seconds(|register| {
        port(0x70, [1, register.into()]);
        port(0x71, [0, 0])
    });
    if seconds.is_none() {
        log::warn!("no RTC: the wall clock begins at 1970");
    }
    // SAFETY: reads a counter.
    let since_tsc0 = u128::from(unsafe { core::arch::x86_64::_rdtsc() }) * 1_000_000_000 / u128::from(boot.tsc_hz);
    (seconds.unwrap_or(0) * 1_000_000_000).wrapping_sub(since_tsc0 as u64)
}

fn describe(
    boot: &RootBoot,
    options: &Options,
    layout: &Layout,
    memory: &Memory,
    windows: &pci::Windows,
    confined: &Confined,
    power_button: Option<u16>,
) -> Result<(), Reason> {
    // SAFETY: zeroed pages of Linux's memory; all-zero is a valid LinuxBoot.
    let page = unsafe { &mut *((VIEW + layout.boot) as *mut LinuxBoot) };
    page.magic = abi::BOOT_MAGIC;
    page.memory_end = memory.offsets().map(|piece| piece.end).max().unwrap_or(0);
    page.dma_base = memory.base();
    page.free_offset = layout.free;
    if !layout.initrd.is_empty() {
        page.initrd_offset = layout.initrd.start;
        page.initrd_bytes = layout.initrd.end - layout.initrd.start;
    }
    page.tsc_hz = boot.tsc_hz;
    page.wall_ns_at_tsc0 = wall_ns_at_tsc0(boot);
    page.cores = boot.cores;
    page.service = options.service;
    page.apic_id = boot.apic_id;
    let numa = numa(boot, memory)?;
    (page.nodes, page.node_of_core) = (numa.nodes, numa.node_of_core);
    (page.node_memory, page.distance) = (numa.node_memory, numa.distance);
    page.vcpu_offset = layout.vcpus;
    page.message_offset = layout.messages;
    page.ecams[..windows.ecams.len()].copy_from_slice(&windows.ecams);
    for (place, span) in page.windows.iter_mut().zip(&windows.memory) {
        *place = Window { address: span.start, bytes: span.end - span.start };
    }
    page.msi_count = MSI_COUNT;
    page.xcr0 = boot.xcr0;
    page.xsave_bytes = boot.xsave_bytes;
    let mut words = heapless::String::<256>::new();
    let written = write!(words, "{}{}", confined, screen::Words(&boot.screen));
    let written = written.and_then(|()| match options.watchdog {
        0 => Ok(()),
        seconds => write!(words, "mk.watchdog={seconds} "),
    });
    let written = written.and_then(|()| match power_button {
        None => Ok(()),
        Some(port) => write!(words, "mk.power_button={port:#x} "),
    });
    written.expect("room for the root task's words");
    page.cmdline = options.command_line(&words)?;
    Ok(())
}

/// Makes a vCPU for each core. The first one starts here; Linux starts the others by THREAD_START.
fn start_vcpus(boot: &RootBoot, layout: &Layout, entry: u64) -> Result<(), Reason> {
    for core in 0..boot.cores {
        let slot = slots::VCPU + core;
        retype("a vCPU", abi::KIND_THREAD, 0, slot)?;
        let message = layout.messages + core * PAGE;
        let spaces = [slots::LINUX_CSPACE, slots::LINUX_TASK, slots::LINUX_MEMORY, message, slots::ENDPOINT];
        must("a vCPU", slot, abi::THREAD_CONFIGURE, &spaces)?;
        must("a vCPU's core", slot, abi::THREAD_BIND, &[abi::ROOT_CAP_CPU + core, abi::LINUX_PRIORITY])?;
        must("a vCPU's page", slot, abi::THREAD_VCPU, &[slots::LINUX_MEMORY, layout.vcpus + core * PAGE])?;
        name(slot, "linux vcpu")?;
        give(slot, abi::LINUX_CAP_VCPU + core, RIGHT_ALL, 0)?;
    }
    let argument = LINUX_BASE + layout.boot;
    must("Linux's start", slots::VCPU, abi::THREAD_START, &[entry, 0, argument]).map(drop)
}
