//! From the boot loader to the first user thread.

use core::cmp::Reverse;
use core::sync::atomic::Ordering;

use ::log::{info, warn};
use abi::{Error, RootBoot};
use kcore::memory_map::{FreeRegions, MAX_REGIONS};
use kcore::multiboot2::Info;
use kcore::{acpi, program};

use crate::arch::memory::{self, to_virtual};
use crate::arch::{self, apic, ioapic, loader, machine_check, processor, serial, time};
use crate::dispatch;
use crate::object::{CSpace, Cpu, Header, Log, Machine, Pages, Place, Range, Ref, Task, Thread, Untyped, create};
use crate::percore::{self, core_count};
use crate::{log, panic, sched, smp, trace};

/// Memory for objects that the kernel itself makes: root task's objects, device Ranges, IrqHandlers.
const RESERVE_BYTES: u64 = 4 << 20;
/// Addresses in the root task: its stack, above that [`RootBoot`] and its message page, and the boot archive.
const ROOT_STACK: u64 = 0x3000_0000;
const ROOT_STACK_BYTES: u64 = 1 << 20;
const ROOT_BOOT: u64 = ROOT_STACK + ROOT_STACK_BYTES;
const ROOT_MODULE: u64 = 0x1_0000_0000;
const ROOT_PRIORITY: u8 = 200;

/// Called by boot.s on the boot core, with the loader's magic number and the physical address of
/// its information.
#[unsafe(no_mangle)]
extern "C" fn kernel_main(magic: u32, info: u64) -> ! {
    serial::init();
    log::init();
    info!("Tacet microkernel {}", env!("CARGO_PKG_VERSION"));
    arch::descriptors::init_idt();
    memory::init();
    kobj::platform::WINDOW.store(to_virtual(0), Ordering::Relaxed);
    let (boot, mut free) = loader::read(magic, info);
    log::use_screen(&boot.screen);
    memory::add_all_ram(boot.map.free(memory::DIRECT_BYTES).regions(), &mut free);
    let platform = acpi::parse(&loader::bytes, boot.rsdp.unwrap_or(0));
    log::use_console(platform.as_ref().ok().and_then(|platform| platform.console));
    let archive = loader::archive(&boot);
    if let Ok(Some(text)) = kcore::cpio::find(archive, "symbols") {
        *panic::SYMBOLS.lock() = text;
    }
    let platform = platform
        .unwrap_or_else(|error| panic!("ACPI tables are unusable: {error}: enable ACPI in the firmware's setup"));
    trace::ENABLED.store(boot.has_word(b"tacet.trace"), Ordering::Relaxed);
    if boot.has_word(b"tacet.nofast") {
        arch::FAST_CALLS.store(0, Ordering::Relaxed);
    }
    smp::init_boot_core(&mut free);
    let processor = processor::init_first(archive, &mut free);
    arch::init_cpu_features(0, arch::fpu::WANTED);
    machine_check::init();
    apic::init(Some(apic::Choice {
        timer: platform.timer.expect("ACPI's FADT names no timer: enable it in the firmware's setup"),
        x2: processor.is_virtual || platform.wants_x2apic(!boot.has_word(b"tacet.iommu=off")),
        deadlines: processor.keeps_deadlines(),
    }));
    ioapic::disable_legacy();
    ioapic::init(&platform.ioapics);
    percore::core().apic_id.store(apic::id(), Ordering::Relaxed);
    smp::start_others(&mut free, &platform.cores);
    let off = (platform.cores.len() + platform.cores_left_out).saturating_sub(core_count());
    if off > 0 {
        warn!("{off} cores stay off: beyond {}, or with an APIC id that xAPIC mode cannot address", abi::MAX_CORES);
    }
    memory::drop_identity_map();
    smp::forget_identity_map();
    if free.dropped > 0 {
        warn!("{} MiB of memory stay unused: there are more than {MAX_REGIONS} ranges", free.dropped >> 20);
    }
    if boot.map.has_ram_in(&(memory::DIRECT_BYTES..u64::MAX)) {
        warn!("the memory above {} TiB stays unused", memory::DIRECT_BYTES >> 40);
    }
    info!(
        "{} cores ({}{}{}), TSC {}.{:03} MHz, {} MiB free, boot archive {} KiB",
        core_count(),
        if apic::is_x2() { "x2APIC" } else { "xAPIC" },
        if apic::has_deadlines() { ", TSC-deadline" } else { "" },
        if memory::CONTEXTS.load(Ordering::Relaxed) { ", PCID" } else { "" },
        time::tsc_hz() / 1_000_000,
        time::tsc_hz() / 1000 % 1000,
        free.regions().iter().map(|r| r.end - r.start).sum::<u64>() >> 20,
        archive.len() >> 10
    );
    log::HANDED_OVER.store(true, Ordering::Relaxed);
    start_root(&boot, free, &platform, archive);
    dispatch::leave()
}

/// The kernel's reserve: an Untyped that lives for ever and pays for the objects that the kernel
/// makes itself.
fn make_reserve(free: &mut FreeRegions) -> Ref<Untyped> {
    // The root task maps all of Linux's memory. That takes one page table for each GiB. Each core has a Cpu object, and
    // brings eight IrqHandlers.
    let gibs = free.regions().iter().map(|region| region.end - region.start).sum::<u64>() >> 30;
    let bytes = RESERVE_BYTES + (gibs + 9 * core_count() as u64) * 4096;
    let at = free.take(bytes + 4096).expect("not enough memory for the kernel's reserve");
    // SAFETY: just taken.
    let reserve =
        unsafe { Ref::new(to_virtual(at), Untyped::new_boot(Header::new::<Untyped>(None), at + 4096, bytes)) };
    // (This reference is never dropped.)
    let _ = reserve.clone().into_raw();
    #[cfg(feature = "check")]
    crate::check::set_reserve(&reserve);
    reserve
}

fn start_root(boot: &Info, mut free: FreeRegions, platform: &acpi::Platform, archive: &'static [u8]) {
    let payer = &make_reserve(&mut free);
    let image = kcore::cpio::find(archive, "root")
        .unwrap_or_else(|error| panic!("the boot archive (cpio newc) is malformed: {error:?}"))
        .expect("the boot archive has no file named 'root'");
    let space = made(|| CSpace::create(payer, abi::ROOT_CSPACE_SLOTS));
    let task = Task::create(payer).expect("reserve too small");
    let entry = load(payer, &task, image);
    // The stack is followed by the boot information, and that by the message page.
    let message_offset = ROOT_STACK_BYTES + abi::ROOT_BOOT_BYTES;
    let data = fresh(payer, &task, ROOT_STACK, message_offset + 4096, abi::MAP_READ | abi::MAP_WRITE);
    let module_at = boot.module.start & !4095;
    let module_bytes = boot.module.end.next_multiple_of(4096) - module_at;
    // RAM, not a device; without a payer, since the archive's pages are never given back.
    let module = create(payer, |h| Range::new_borrowed(h, module_at, module_bytes, false)).expect("reserve too small");
    map(&task, &module, ROOT_MODULE, module_bytes, abi::MAP_READ);

    let thread = create(payer, Thread::new).expect("reserve too small");
    // SAFETY: zeroed pages of its own, not yet visible to the root task; all-zero is a valid RootBoot.
    let info = unsafe { &mut *data.page::<RootBoot>(ROOT_STACK_BYTES).expect("a page") };
    info.magic = abi::BOOT_MAGIC;
    info.cores = core_count() as u64;
    info.tsc_hz = time::tsc_hz();
    info.tables = platform.tables.map(|(address, bytes)| [address, bytes]);
    info.ram.iter_mut().zip(boot.map.pages()).for_each(|(place, pages)| *place = pages.into());
    info.rsdp = boot.rsdp.and_then(|at| loader::bytes(at, 36)?.try_into().ok()).expect("the tables were read");
    info.screen = boot.screen;
    (info.xcr0, info.xsave_bytes) = arch::fpu::layout();
    info.microcode = processor::identify().revision.into();
    info.x2apic = apic::is_x2().into();
    info.ioapics.iter_mut().zip(&platform.ioapics).for_each(|(place, ioapic)| *place = ioapic.address as u32);
    for (index, id) in info.apic_id.iter_mut().enumerate() {
        *id = percore::core_at(index).map_or(0, |core| core.apic_id());
    }
    info.module_address = ROOT_MODULE + (boot.module.start - module_at);
    info.module_bytes = archive.len() as u64;
    let length = boot.command_line.len().min(info.cmdline.len() - 1);
    info.cmdline[..length].copy_from_slice(&boot.command_line[..length]);

    let put = |slot: u64, object: Ref<Header>| space.insert_new(slot, object, None).expect("slots are free");
    put(abi::ROOT_CAP_CSPACE, space.clone().any());
    put(abi::ROOT_CAP_TASK, task.clone().any());
    put(abi::ROOT_CAP_THREAD, thread.clone().any());
    let machine = create(payer, |header| Machine { header, reserve: payer.clone() }).expect("reserve");
    put(abi::ROOT_CAP_MACHINE, machine.any());
    put(abi::ROOT_CAP_LOG, create(payer, |header| Log { header }).expect("reserve").any());
    put(abi::ROOT_CAP_MODULE, module.any());
    for index in 0..core_count() {
        put(abi::ROOT_CAP_CPU + index as u64, create(payer, |header| Cpu { header, index }).expect("reserve").any());
    }
    let mut regions: heapless::Vec<_, MAX_REGIONS> = free.regions().iter().cloned().collect();
    regions.sort_unstable_by_key(|r| Reverse(r.end - r.start));
    let large = regions.iter().filter(|r| r.end - r.start > 4096);
    for (i, region) in large.enumerate() {
        let made = create(payer, |h| Untyped::new_boot(h, region.start, region.end - region.start)).expect("reserve");
        put(abi::ROOT_CAP_UNTYPED + i as u64, made.any());
        info.untyped[i] = region.clone().into();
        info.untyped_count = i as u64 + 1;
    }
    #[cfg(feature = "check")]
    crate::attack::run(boot, task.root, entry);
    let message = Place { range: data, by: None, offset: message_offset };
    thread.set_spaces(Some(space), task, Some(message), None).expect("not started");
    thread.bind(percore::core().index, ROOT_PRIORITY, None).expect("not started");
    let regs = thread.regs();
    regs.set_result(0, ROOT_BOOT, ROOT_STACK + message_offset);
    regs.rip.set(entry);
    regs.rsp.set(ROOT_BOOT - 8);
    sched::wake(thread);
}

/// Makes a large object: calls `make` until it is done, since one call wipes a bounded amount of
/// memory.
fn made<T>(make: impl Fn() -> Result<T, Error>) -> T {
    loop {
        match make() {
            Err(Error::Cancelled) => {}
            done => return done.expect("reserve too small for the root task"),
        }
    }
}

fn map(task: &Task, range: &Range, address: u64, bytes: u64, flags: u64) {
    if let Err(error) = task.map(address, bytes, || range.source(0, 0, bytes, flags)) {
        panic!("cannot map {bytes:#x} bytes at {address:#x} into the root task: {error:?}");
    }
}

/// Gives the root task zeroed memory at an address.
fn fresh(payer: &Ref<Untyped>, task: &Task, address: u64, bytes: u64, flags: u64) -> Ref<Range> {
    let range = made(|| Range::create(payer, bytes / 4096, Pages::wiped));
    map(task, &range, address, bytes, flags);
    // The root task's memory is its own for ever.
    let _ = range.clone().into_raw();
    range
}

/// Copies an executable's segments into fresh memory of the root task, and returns the entry point.
fn load(payer: &Ref<Untyped>, task: &Task, image: &'static [u8]) -> u64 {
    let (entry, segments) =
        program::read(image, 0..ROOT_STACK).unwrap_or_else(|error| panic!("'root' in the boot archive {error}"));
    for segment in segments {
        let start = segment.address & !4095;
        let bytes = (segment.address + segment.bytes - start).next_multiple_of(4096);
        let allowed = [(segment.writable, abi::MAP_WRITE), (segment.executable, abi::MAP_EXEC)];
        let flags = allowed.iter().filter(|(is, _)| *is).fold(abi::MAP_READ, |flags, (_, flag)| flags | flag);
        let range = fresh(payer, task, start, bytes, flags);
        let data = segment.data;
        let target = range.physical(segment.address - start, data.len() as u64).expect("inside the segment");
        // SAFETY: the target is fresh memory of the segment's size.
        unsafe { core::ptr::copy_nonoverlapping(data.as_ptr(), to_virtual(target), data.len()) };
    }
    entry
}
