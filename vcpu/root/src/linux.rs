//! Prepares everything that Linux needs, and starts it.

use core::fmt::Write;
use core::ops::Range;

use abi::{
    LINUX_BASE, LINUX_BOOT_BYTES, LinuxBoot, MAP_EXEC, MAP_READ, MAP_WRITE, NodeMemory, RIGHT_ALL, RIGHT_EXEC,
    RIGHT_GRANT, RIGHT_READ, RIGHT_WRITE, RootBoot,
};
use kcore::{cpio, program};
use plan::memory::Use;
use plan::options::{Options, Reason};
use plan::{Plan, screen};

use crate::iommu::{Blocked, Confined, confine};
use crate::memory::Memory;
use crate::ports::Ports;
use crate::slots::{self, give, must, name, retype};
use crate::watchdog::Watchdog;
use crate::{acpi, pci, pins, rtc};

/// Address at which the root task maps the first piece of Linux's memory. It is above all other mappings, since the
/// piece can have any size.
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

/// vmlinux and the initramfs.
fn files(boot: &RootBoot) -> Result<(&'static [u8], &'static [u8]), Reason> {
    // SAFETY: the kernel maps the archive there, read-only, for ever.
    let archive = unsafe { core::slice::from_raw_parts(boot.module_address as *const u8, boot.module_bytes as usize) };
    let file = |name| cpio::find(archive, name).map_err(|_| Reason::Archive("malformed (cpio newc expected)"));
    Ok((file("vmlinux")?.ok_or(Reason::Archive("has no file named 'vmlinux'"))?, file("initramfs")?.unwrap_or(&[])))
}

/// Bytes that Linux needs in one piece. [`start`] tells what is wrong with an archive.
pub fn image_bytes(boot: &RootBoot) -> u64 {
    let Ok((vmlinux, initrd)) = files(boot) else { return 0 };
    let Ok((_, segments)) = program::read(vmlinux, LINUX_BASE..2 * LINUX_BASE) else { return 0 };
    let end = segments.map(|segment| segment.address + segment.bytes - LINUX_BASE).max().unwrap_or(0);
    lay_out(boot, end.next_multiple_of(PAGE), initrd.len() as u64).free
}

/// Starts Linux in the given memory. `before`: the state of the IOMMU after the crash of an earlier
/// Linux.
pub fn start(
    boot: &RootBoot,
    plan: &Plan,
    options: &Options,
    memory: Memory,
    mut ports: Ports,
    before: Option<Blocked>,
) -> Result<Watched, Reason> {
    let (vmlinux, initrd) = files(boot)?;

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
    let first = memory.pieces[0].end - memory.base();
    must("seeing Linux's memory", abi::ROOT_CAP_TASK, abi::TASK_MAP, &[slots::LINUX_MEMORY, 0, VIEW, first, view])?;
    memory.map("Linux's memory", slots::LINUX_MEMORY, slots::LINUX_TASK, LINUX_BASE, view | MAP_EXEC)?;

    let (entry, end) = load(vmlinux, first)?;
    let layout = lay_out(boot, end, initrd.len() as u64);
    if layout.free > first {
        return Err(Reason::Memory("Linux's image", layout.free, first));
    }
    wipe(end..layout.initrd.start);
    copy(initrd, layout.initrd.start);
    // SAFETY: zeroed pages of Linux's memory; all-zero is a valid LinuxBoot.
    let page = unsafe { &mut *((VIEW + layout.boot) as *mut LinuxBoot) };
    give_capabilities(boot, plan)?;
    pci::give_windows(&plan.pci, &mut page.windows)?;
    if before.is_some() {
        list_memory(plan, &Memory::of(plan, Use::Linux), &mut page.crashed);
    }
    let confined = confine(boot, plan, options.iommu, &memory, before);
    pins::give_all(confined.numbers_pins());
    let button = acpi::power_button(boot)?;
    if let Some(port) = button {
        ports.allow(port..port + 4);
    }
    describe(boot, plan, &layout, &memory, page);
    page.service = options.service;
    page.cmdline = command_line(boot, options, &confined, button)?;
    let mut watchdog = Watchdog::new(boot);
    watchdog.wait(options.watchdog);
    start_vcpus(boot, &layout, entry)?;
    log::info!("Linux: {} MiB at {:#x}, {} cores", memory.bytes() >> 20, memory.base(), boot.cores);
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

fn give_capabilities(boot: &RootBoot, plan: &Plan) -> Result<(), Reason> {
    give(slots::LINUX_CSPACE, abi::LINUX_CAP_CSPACE, RIGHT_ALL, 0)?;
    give(slots::LINUX_TASK, abi::LINUX_CAP_TASK, RIGHT_ALL, 0)?;
    give(slots::LINUX_UNTYPED, abi::LINUX_CAP_UNTYPED, RIGHT_ALL, 0)?;
    give(slots::LINUX_MEMORY, abi::LINUX_CAP_MEMORY, RIGHT_READ | RIGHT_WRITE | RIGHT_EXEC, 0)?;
    give(abi::ROOT_CAP_LOG, abi::LINUX_CAP_LOG, RIGHT_ALL, 0)?;
    give(slots::ENDPOINT, abi::LINUX_CAP_ROOT, RIGHT_WRITE | RIGHT_GRANT, 1)?;
    for core in 0..boot.cores {
        give(abi::ROOT_CAP_CPU + core, abi::LINUX_CAP_CPU + core, RIGHT_ALL, abi::LINUX_CEILING)?;
    }
    for i in 0..plan.msi_count {
        must("an interrupt vector", abi::ROOT_CAP_MACHINE, abi::MACHINE_MSI, &[slots::MSI + i])?;
        give(slots::MSI + i, abi::LINUX_CAP_MSI + i, RIGHT_ALL, 0)?;
    }
    Ok(())
}

fn list_memory(plan: &Plan, memory: &Memory, list: &mut [NodeMemory]) {
    for (place, Range { start, end }) in list.iter_mut().zip(memory.offsets()) {
        let (node, _) = plan.numa.node_at(memory.base() + start);
        *place = NodeMemory { offset: start, bytes: end - start, node: node.into() };
    }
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

fn describe(boot: &RootBoot, plan: &Plan, layout: &Layout, memory: &Memory, page: &mut LinuxBoot) {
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
    page.apic_id = boot.apic_id;
    page.nodes = plan.numa.nodes() as u64;
    page.node_of_core.iter_mut().zip(plan.numa.nodes_of_cores()).for_each(|(place, node)| *place = node);
    list_memory(plan, memory, &mut page.node_memory);
    page.distance.copy_from_slice(plan.numa.distance.as_flattened());
    page.vcpu_offset = layout.vcpus;
    page.message_offset = layout.messages;
    page.ecams[..plan.pci.ecams.len()].copy_from_slice(&plan.pci.ecams);
    page.root_bus_count = plan.root_buses.len() as u64;
    page.root_buses[..plan.root_buses.len()].copy_from_slice(&plan.root_buses);
    page.msi_count = plan.msi_count;
    (page.microcode, page.arch_capabilities) = (boot.microcode, boot.arch_capabilities);
    page.xcr0 = boot.xcr0;
    page.xsave_bytes = boot.xsave_bytes;
}

fn command_line(
    boot: &RootBoot,
    options: &Options,
    confined: &Confined,
    power_button: Option<u16>,
) -> Result<[u8; 1024], Reason> {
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
    options.command_line(&words)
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
