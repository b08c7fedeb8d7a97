//! Extended state (x87, SSE, AVX, AVX-512, AMX): the kernel uses none itself, and saves and loads
//! that of threads.

use core::arch::asm;
use core::sync::atomic::{AtomicU64, Ordering};

use x86::controlregs::{Xcr0, xcr0_write};
use x86::msr::wrmsr;

/// Features for user level, as far as the CPU has them: x87, SSE, AVX, MPX, AVX-512, PKRU, AMX and APX.
/// MPX is useless, but Linux enables its registers, and CRIU restores them.
pub const WANTED: u64 = abi::LATE_XCR0;
/// AMX: the tile configuration and the tile data.
const TILES: u64 = 3 << 17;

/// Bytes of an XSAVE area, without tile data.
pub const AREA: usize = 2816;
/// All components that fit into such an area; and all components.
pub const SMALL: u32 = !(1 << 18);
pub const ALL: u32 = u32::MAX;

/// An area from which XRSTOR loads the initial state. It contains no component, and an MXCSR that
/// masks all exceptions (MXCSR is loaded in any case; SDM vol. 1, 13.8.1).
pub const INITIAL: [u8; AREA] = {
    let mut area = [0; AREA];
    area[24] = 0x80;
    area[25] = 0x1f;
    area
};

static FEATURES: AtomicU64 = AtomicU64::new(0);

/// Enables those of the `wanted` features that the CPU has.
pub fn init(wanted: u64) {
    let id = x86::cpuid::cpuid!(0xd, 0);
    let mut features = (u64::from(id.edx) << 32 | u64::from(id.eax)) & WANTED & wanted;
    if features & 0xe0 != 0xe0 {
        features &= !0xe0; // AVX-512 needs all three components
    }
    // Tiles are supported only if their data come last in the area, and if their use can be made to
    // fault (IA32_XFD; SDM vol. 1, 13.14).
    let tiles = x86::cpuid::cpuid!(0xd, 18);
    if [tiles.ebx as usize, tiles.eax as usize] != [AREA, abi::TILES_AREA - AREA] || tiles.ecx & 4 == 0 {
        features &= !TILES;
    }
    // SAFETY: bits that CPUID reports; x87 and SSE are always among them.
    unsafe { xcr0_write(Xcr0::from_bits_unchecked(features)) };
    FEATURES.store(features, Ordering::Relaxed);
    assert!(layout().1 <= AREA as u64, "the extended state does not fit a Thread");
    if has_tiles() {
        allow_tiles(false);
    }
}

/// XCR0, and the size of an XSAVE area for the enabled features, without tile data.
pub fn layout() -> (u64, u64) {
    let bytes = if has_tiles() { AREA as u64 } else { x86::cpuid::cpuid!(0xd, 0).ebx.into() };
    (FEATURES.load(Ordering::Relaxed), bytes)
}

pub fn has_tiles() -> bool {
    FEATURES.load(Ordering::Relaxed) & TILES != 0
}

/// Allows or forbids tiles to user mode on this core. Their content is lost.
#[cold]
pub fn allow_tiles(allowed: bool) {
    // SAFETY: `init` found tiles and IA32_XFD.
    unsafe {
        asm!("tilerelease", options(nomem, nostack));
        wrmsr(0x1c4, u64::from(!allowed) << 18);
    }
}

/// Saves these components to `area`.
///
/// # Safety
/// The area belongs to the caller, is 64-byte aligned, and has room for the components.
#[inline]
pub unsafe fn save((area, components): (*mut u8, u32)) {
    // SAFETY: by the caller's promise; `init` checked the size.
    unsafe { asm!("xsave64 [{}]", in(reg) area, in("eax") components, in("edx") u32::MAX, options(nostack)) };
}

/// Loads these components from `area`, which user level may have written. False: the CPU refuses
/// the content.
///
/// # Safety
/// The area is mapped, 64-byte aligned, and has room for the components.
#[inline]
pub unsafe fn load((area, components): (*mut u8, u32)) -> bool {
    unsafe extern "C" {
        fn xrstor_checked(area: *const u8, mask: u32) -> u32;
    }
    // SAFETY: `handle_kernel_trap` turns a refusal (#GP) into the result 0.
    unsafe { xrstor_checked(area, components) != 0 }
}

/// Sets PKRU, if the CPU has it, and returns the old value.
pub fn exchange_keys(keys: u32) -> u32 {
    if FEATURES.load(Ordering::Relaxed) & 1 << 9 == 0 {
        return 0;
    }
    let old;
    // SAFETY: protection keys are enabled; they restrict access to user pages only.
    unsafe {
        asm!("rdpkru", "xchg eax, {0:e}", "wrpkru", inout(reg) keys => old, in("ecx") 0, out("eax") _, out("edx") _)
    };
    old
}

/// Allow or forbid extended instructions in user mode (CR0.TS).
#[inline]
pub fn set_enabled(enabled: bool) {
    // SAFETY: TS only makes such instructions trap with #NM.
    unsafe {
        if enabled {
            asm!("clts", options(nomem, nostack));
        } else {
            let cr0: u64;
            asm!("mov {}, cr0", out(reg) cr0, options(nomem, nostack));
            asm!("mov cr0, {}", in(reg) cr0 | 8, options(nomem, nostack));
        }
    }
}
