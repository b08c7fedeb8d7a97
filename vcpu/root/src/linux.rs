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
use plan::processor::{Processor, feature};
use plan::vmlinux::Places;
use plan::{Plan, screen};

use crate::cores::Prepared;
use crate::iommu::{Blocked, Confined, confine};
use crate::memory::Memory;
use crate::slots::{self, give, must, name, retype};
use crate::watchdog::Watchdog;
use crate::{pci, rtc};

/// Address at which the root task maps the first piece of Linux's memory. It is above all other mappings, since the
/// piece can have any size.
const VIEW: u64 = 0x100_0000_0000;
const PAGE: u64 = 4096;
const HUGE_PAGE: u64 = 2 << 20;

/// The things that the first Linux and the one after a crash have in common.
pub struct Start {
    pub cores: Prepared,
    /// The address of Linux's memory in its own Task.
    pub base: u64,
}

/// A running Linux, with the objects by which the root task watches it.
pub struct Watched {
    pub memory: Memory,
    pub endpoint: u64,
    pub reply: u64,
    pub confined: Confined,
    pub watchdog: Watchdog,
    /// Address of the vCPUs' pages in the root task.
    pub vcpus: u64,
}

/// Layout of Linux's memory at its start, as offsets.
struct Layout {
    boot: u64,
    vcpus: u64,
    messages: u64,
    initrd: Range<u64>,
    /// The list of vmlinux's branches to thunks lies here, in free memory.
    free: u64,
    end: u64,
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
    lay_out(boot, end_of(segments), initrd, Places::of(vmlinux).unwrap_or_default()).end
}

/// A random base for Linux, unless the options forbid that.
pub fn choose_base(boot: &RootBoot, options: &Options) -> u64 {
    let Some((vmlinux, _)) = files(boot).ok().filter(|_| options.has_random_base) else { return LINUX_BASE };
    if Places::of(vmlinux).is_none() {
        log::warn!("'vmlinux' has no list of its addresses, so its base is not random");
        return LINUX_BASE;
    }
    // As on Linux, the TSC serves if the processor has no random numbers. Its upper bits are much the same at each start.
    // SAFETY: reads a counter.
    let ticks = unsafe { core::arch::x86_64::_rdtsc() };
    let mut number = 0;
    if Processor::here().has(feature::RDRAND) {
        // SAFETY: the processor has the instruction. It fails for a moment if many cores ask.
        let _ = (0..10).any(|_| unsafe { core::arch::x86_64::_rdrand64_step(&mut number) } == 1);
    }
    let bytes = program::read(vmlinux, LINUX_BASE..2 * LINUX_BASE).map(|(_, segments)| end_of(segments));
    plan::vmlinux::base(number ^ ticks, bytes.unwrap_or(0))
}

/// The offset of the first page behind vmlinux.
fn end_of<'a>(segments: impl Iterator<Item = program::Segment<'a>>) -> u64 {
    segments.map(|segment| segment.address + segment.bytes - LINUX_BASE).max().unwrap_or(0).next_multiple_of(PAGE)
}

/// Starts Linux in the given memory. `before`: the state of the IOMMU after the crash of an earlier
/// Linux.
pub fn start(
    boot: &RootBoot,
    plan: &Plan,
    options: &Options,
    &Start { ref cores, base }: &Start,
    memory: Memory,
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
    memory.map("Linux's memory", slots::LINUX_MEMORY, slots::LINUX_TASK, base, view)?;

    let (entry, end) = load(vmlinux, first)?;
    let places = Places::of(vmlinux).unwrap_or_default();
    let layout = lay_out(boot, end, initrd, places);
    if layout.end > first {
        return Err(Reason::Memory("Linux's image", layout.end, first));
    }
    // SAFETY: `load` has just filled this part of the mapped memory, and Linux does not run yet.
    let image = unsafe { core::slice::from_raw_parts_mut(VIEW as *mut u8, end as usize) };
    places.relocate(image, base).map_err(Reason::Program)?;
    // Linux patches its code, and then takes the rights away that each part does not need.
    let code = [slots::LINUX_MEMORY, 0, base, end.next_multiple_of(HUGE_PAGE), view | MAP_EXEC];
    must("Linux's code", slots::LINUX_TASK, abi::TASK_MAP, &code)?;
    wipe(end..layout.initrd.start);
    copy(initrd, layout.initrd.start);
    copy(places.thunk_calls, layout.free);
    // SAFETY: zeroed pages of Linux's memory; all-zero is a valid LinuxBoot.
    let page = unsafe { &mut *((VIEW + layout.boot) as *mut LinuxBoot) };
    give_capabilities(boot, plan)?;
    pci::give_windows(&plan.windows, &mut page.windows)?;
    if before.is_some() {
        list_memory(plan, &Memory::of(plan, Use::Linux), &mut page.crashed);
    }
    let confined = confine(boot, plan, options.iommu, &memory, before);
    describe(boot, plan, &layout, &memory, page);
    (page.thunk_calls_offset, page.thunk_calls) = (layout.free, places.thunk_calls.len() as u64 / 4);
    (page.service, page.defences, page.clock_khz) = (options.service, cores.defences.chosen, cores.clock_khz);
    let mut flaws = heapless::String::<{ abi::FLAWS_BYTES - 1 }>::new();
    write!(flaws, "{}", cores.defences).expect("room for the states of all flaws");
    page.flaws[..flaws.len()].copy_from_slice(flaws.as_bytes());
    page.cmdline = command_line(boot, options, &confined)?;
    let mut watchdog = Watchdog::new(boot);
    watchdog.wait(options.watchdog);
    start_vcpus(boot, &layout, base, entry)?;
    log::info!("Linux: {} MiB at {:#x}, {} cores", memory.bytes() >> 20, memory.base(), boot.cores);
    Ok(Watched {
        memory,
        endpoint: slots::ENDPOINT,
        reply: slots::REPLY,
        confined,
        watchdog,
        vcpus: VIEW + layout.vcpus,
    })
}

/// Copies vmlinux's segments to the beginning of Linux's memory. Returns the offsets of its entry point and of its end.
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
    Ok((entry - LINUX_BASE, end.next_multiple_of(PAGE)))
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

fn lay_out(boot: &RootBoot, image: u64, initrd: &[u8], places: Places) -> Layout {
    let vcpus = image + LINUX_BOOT_BYTES;
    let messages = vcpus + boot.cores * PAGE;
    let initrd_at = messages + boot.cores * PAGE;
    let initrd = initrd_at..initrd_at + initrd.len() as u64;
    let free = initrd.end.next_multiple_of(PAGE);
    let end = (free + places.thunk_calls.len() as u64).next_multiple_of(HUGE_PAGE);
    Layout { boot: image, vcpus, messages, initrd, free, end }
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
    page.domain_of_node[..plan.numa.nodes()].copy_from_slice(plan.numa.domains());
    page.node_of_core.iter_mut().zip(plan.numa.nodes_of_cores()).for_each(|(place, node)| *place = node);
    list_memory(plan, memory, &mut page.node_memory);
    page.distance.copy_from_slice(plan.numa.distance.as_flattened());
    page.vcpu_offset = layout.vcpus;
    page.message_offset = layout.messages;
    page.ecams[..plan.ecams.len()].copy_from_slice(&plan.ecams);
    page.rsdp = boot.rsdp;
    page.msi_count = plan.msi_count;
    page.microcode = boot.microcode;
    page.xcr0 = boot.xcr0;
    page.xsave_bytes = boot.xsave_bytes;
}

fn command_line(boot: &RootBoot, options: &Options, confined: &Confined) -> Result<[u8; 1024], Reason> {
    let mut words = heapless::String::<256>::new();
    let written = write!(words, "{}{}", confined, screen::Words(&boot.screen));
    let written = written.and_then(|()| match options.watchdog {
        0 => Ok(()),
        seconds => write!(words, "mk.watchdog={seconds} "),
    });
    written.expect("room for the root task's words");
    options.command_line(&words)
}

/// Makes a vCPU for each core. The first one starts here; Linux starts the others by THREAD_START.
fn start_vcpus(boot: &RootBoot, layout: &Layout, base: u64, entry: u64) -> Result<(), Reason> {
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
    must("Linux's start", slots::VCPU, abi::THREAD_START, &[base + entry, 0, base + layout.boot]).map(drop)
}
