//! The late start: from Linux's module to a core that waits for Linux's first call.
//!
//! Cores that start late share the kernel's image and nothing else. Each has its own Untyped and
//! objects, and no core waits for another. So Linux can take any core back at any time.

use core::sync::atomic::Ordering;

use abi::{Error, LATE_CAP_RANGE, LATE_CAP_TASK, LATE_CAP_THREAD, LATE_CORE_BYTES, LateBoot};

use crate::arch::isolation::{self, TABLE_BYTES};
use crate::arch::memory::{self, to_virtual};
use crate::arch::{self, apic, descriptors};
use crate::object::{CSpace, Header, Place, Range, Ref, Task, Thread, ThreadKind, Untyped, create};
use crate::percore::{self, CORE_PAGES, Core};
use crate::{dispatch, log, word};

const CORE_BYTES: u64 = CORE_PAGES as u64 * 4096;
/// The pages of the objects that `make_objects` makes, and of their Untyped.
const OBJECT_PAGES: u64 = 8;
const _: () = assert!(CORE_BYTES + OBJECT_PAGES * 4096 + TABLE_BYTES <= LATE_CORE_BYTES);

/// Called by boot.s on each core that Linux starts, as often as Linux starts it.
#[unsafe(no_mangle)]
extern "C" fn late_main(boot: &LateBoot) -> ! {
    if arch::late::begin() {
        log::init();
        descriptors::init_idt();
        memory::init_late(boot.image);
        kobj::platform::WINDOW.store(to_virtual(0), Ordering::Relaxed);
        apic::adopt();
    }
    // SAFETY: the kernel's own tables live for ever.
    unsafe { memory::load_root(memory::kernel_root()) };
    memory::add_large_page(boot.memory);
    memory::add_large_page(boot.shared);
    // SAFETY: Linux gives this memory to this core alone, and the core's earlier life has ended.
    let core = unsafe {
        kobj::platform::zero(boot.memory, LATE_CORE_BYTES);
        percore::create(to_virtual(boot.memory), boot.core as usize, apic::id())
    };
    core.link.set(to_virtual(boot.shared).cast());
    core.load_tables();
    core.tables.set_number_segment(boot.number_segment);
    arch::init_cpu_features(boot.tsc_aux, boot.xcr0);
    arch::machine_check::init();
    arch::late::clear_debug_controls();
    arch::take_over(boot.efer, boot.pat);
    make_objects(core, boot).expect("the core's memory is enough for its objects");
    // SAFETY: the core has not used its stack yet.
    unsafe { arch::late::on_clean_stack(core.kernel_stack, report) }
}

/// Tells Linux that it may start the next core.
extern "C" fn report() -> ! {
    let link = percore::core().link().expect("set by late_main");
    word!(link.life).store(abi::LINK_ALIVE, Ordering::SeqCst);
    dispatch::leave()
}

/// Makes the guest thread, and the objects that its CSpace names. None of them ever ends: the guest
/// thread has no capability to its CSpace, and so can delete nothing.
fn make_objects(core: &Core, boot: &LateBoot) -> Result<(), Error> {
    let first = boot.memory + CORE_BYTES;
    let pool = Untyped::new_boot(Header::new::<Untyped>(None), first + 4096, (OBJECT_PAGES - 1) * 4096);
    // SAFETY: a page of the core's memory that nothing else uses.
    let payer = &unsafe { Ref::new(to_virtual(first), pool) };
    let _ = payer.clone().into_raw();

    let space = CSpace::create(payer, LATE_CAP_RANGE + 1)?;
    let task = Task::create_borrowed(payer, core.index, core.link().expect("set by late_main"))?;
    isolation::fill(task.root, boot);
    let (frame, bytes) = (boot.shared + abi::LINK_BYTES, boot.shared_bytes - abi::LINK_BYTES);
    let range = create(payer, |h| Range::new_borrowed(h, frame, bytes, false))?;
    let thread = create(payer, Thread::new)?;
    space.insert_new(LATE_CAP_THREAD, thread.clone().any(), None)?;
    space.insert_new(LATE_CAP_TASK, task.clone().any(), None)?;
    space.insert_new(LATE_CAP_RANGE, range.any(), None)?;

    let range = space.hold().take::<Range>(LATE_CAP_RANGE, abi::RIGHT_ALL)?;
    let frame = Place { by: Some(range.parent(&space, LATE_CAP_RANGE)), range: range.object, offset: 0 };
    thread.bind(core.index, 0, None)?;
    thread.share(ThreadKind::Decoupled, frame, || Ok(()))?;

    let guest = create(payer, Thread::new)?;
    guest.set_spaces(Some(space), task, None, None)?;
    core.guest.set(guest.into_raw());
    Ok(())
}
