//! Hides the hooks of [`crate::hooks`] from a program that probes for MPI.
//!
//! A program with optional MPI tests a weak reference (`if (MPI_Init)`), or asks `dlsym`. Without an MPI library it gets
//! null on Linux, and it must get null under `decouple`, too. The hooks have to stay exported all the same: Python loads
//! its MPI library late, and that library's callers must then find them.
//!
//! So each hook that has no function behind it at the program's start is withdrawn from these two probes only:
//!
//! - The dynamic linker has bound the weak references already. Their slots get null again.
//! - The hook's symbol gets a hidden version with the index 2. `dlsym` skips each hidden version, whereas an ordinary
//!   reference without a version binds to a library's oldest version, which has that index.

use crate::real;
use libc::{Elf64_Phdr, Elf64_Rela, Elf64_Sym, c_int, c_void, dl_phdr_info};
use std::ffi::CStr;
use std::slice;

const PAGE: u64 = 4096;
const DT_RELA: u64 = 7;
const DT_RELASZ: u64 = 8;
const DT_SYMTAB: u64 = 6;
const DT_VERSYM: u64 = 0x6fff_fff0;
const DT_RELACOUNT: u64 = 0x6fff_fff9;
const R_X86_64_64: u32 = 1;
const R_X86_64_GLOB_DAT: u32 = 6;
const STB_WEAK: u8 = 2;
const RTLD_DL_SYMENT: c_int = 1;
const HIDDEN_OLDEST_VERSION: u16 = 0x8002;

/// A hook without a function behind it.
struct Hook {
    address: u64,
    /// Its entry in this library's table of dynamic symbols.
    symbol: u64,
}

/// A program or library that the dynamic linker has loaded and relocated.
struct Object<'a> {
    base: u64,
    headers: &'a [Elf64_Phdr],
}

impl Object<'_> {
    fn segment(&self, kind: u32, address: u64) -> Option<&Elf64_Phdr> {
        let offset = address.wrapping_sub(self.base);
        self.headers.iter().find(|part| part.p_type == kind && offset.wrapping_sub(part.p_vaddr) < part.p_memsz)
    }

    /// The value of an entry of the dynamic section.
    fn number(&self, tag: u64) -> Option<u64> {
        let section = self.headers.iter().find(|part| part.p_type == libc::PT_DYNAMIC)?;
        let first = self.base.wrapping_add(section.p_vaddr) as *const [u64; 2];
        // SAFETY: the section is mapped, and consists of pairs of a tag and a value.
        let entries = unsafe { slice::from_raw_parts(first, section.p_memsz as usize / size_of::<[u64; 2]>()) };
        entries.iter().take_while(|entry| entry[0] != 0).find(|entry| entry[0] == tag).map(|entry| entry[1])
    }

    /// The address of a table. glibc has added the base to the entry, unless the dynamic section is read-only.
    fn table(&self, tag: u64) -> Option<u64> {
        self.number(tag).map(|address| if address < self.base { address + self.base } else { address })
    }

    /// The relocations of data that name a symbol. Linkers put the far more numerous relative ones first.
    fn relocations(&self) -> &[Elf64_Rela] {
        let Some((first, bytes)) = self.table(DT_RELA).zip(self.number(DT_RELASZ).filter(|&bytes| bytes > 0)) else {
            return &[];
        };
        // SAFETY: the dynamic linker has just read this table.
        let all = unsafe { slice::from_raw_parts(first as *const _, bytes as usize / size_of::<Elf64_Rela>()) };
        all.get(self.number(DT_RELACOUNT).unwrap_or(0) as usize..).unwrap_or_default()
    }

    /// The protection that the dynamic linker has given to the page of `address`.
    fn protection(&self, address: u64) -> Option<c_int> {
        // The last, partial page of the RELRO segment stays writable.
        if self.segment(libc::PT_GNU_RELRO, address | (PAGE - 1)).is_some() {
            return Some(libc::PROT_READ);
        }
        let flags = self.segment(libc::PT_LOAD, address)?.p_flags;
        let right = |flag, right| if flags & flag == 0 { 0 } else { right };
        Some(libc::PROT_READ | right(libc::PF_W, libc::PROT_WRITE) | right(libc::PF_X, libc::PROT_EXEC))
    }

    /// Writes `value` to each of `places`. A policy that forbids the change of the protection leaves the hooks visible.
    ///
    /// # Safety
    /// Each place is an aligned `T` of this object.
    unsafe fn overwrite<T: Copy>(&self, mut places: Vec<u64>, value: T) {
        places.sort_unstable();
        for places in places.chunk_by(|one, other| one / PAGE == other / PAGE) {
            let Some(protection) = self.protection(places[0]) else { continue };
            let page = (places[0] & !(PAGE - 1)) as *mut c_void;
            // SAFETY: the page only gains a right, and gets its protection back. The caller vouches for the places.
            unsafe {
                if libc::mprotect(page, PAGE as usize, protection | libc::PROT_WRITE) == 0 {
                    places.iter().for_each(|&place| (place as *mut T).write_volatile(value));
                    libc::mprotect(page, PAGE as usize, protection);
                }
            }
        }
    }

    fn withdraw(&self, hooks: &[Hook]) {
        let Some(symbols) = self.table(DT_SYMTAB) else { return };
        let weak_slot = |relocation: &Elf64_Rela| {
            let slot = self.base.wrapping_add(relocation.r_offset);
            // SAFETY: a relocation names a symbol of the table, and one of these two kinds has filled eight bytes.
            let is_probe = unsafe {
                [R_X86_64_64, R_X86_64_GLOB_DAT].contains(&(relocation.r_info as u32))
                    && (*(symbols as *const Elf64_Sym).add((relocation.r_info >> 32) as usize)).st_info >> 4 == STB_WEAK
                    && slot.is_multiple_of(8)
                    && hooks.iter().any(|hook| hook.address == *(slot as *const u64))
            };
            is_probe.then_some(slot)
        };
        // SAFETY: each slot is an aligned address in this object.
        unsafe { self.overwrite(self.relocations().iter().filter_map(weak_slot).collect(), 0u64) };
        if let (Some(versions), Some(_)) = (self.table(DT_VERSYM), self.segment(libc::PT_LOAD, hooks[0].symbol)) {
            let version = |hook: &Hook| versions + (hook.symbol - symbols) / size_of::<Elf64_Sym>() as u64 * 2;
            // SAFETY: this object is the library itself, and its table of versions has 16 bits for each symbol.
            unsafe { self.overwrite(hooks.iter().map(version).collect(), HIDDEN_OLDEST_VERSION) };
        }
    }
}

/// The hook of this name, if it is the only definition in the process.
fn lone_hook(name: &CStr) -> Option<Hook> {
    if real::is_defined(name) {
        return None;
    }
    // SAFETY: a valid string. All-zero is a valid record, and dladdr1 fills it and the pointer if it knows the address.
    unsafe {
        let address = real::own_dlsym()(libc::RTLD_DEFAULT, name.as_ptr());
        let (mut info, mut symbol) = (std::mem::zeroed(), std::ptr::null_mut());
        let is_known = libc::dladdr1(address, &raw mut info, &raw mut symbol, RTLD_DL_SYMENT) != 0 && !symbol.is_null();
        (is_known && real::is_own(address)).then_some(Hook { address: address as u64, symbol: symbol as u64 })
    }
}

/// Call this once, before `main`.
pub fn hide_lone_hooks() {
    unsafe extern "C" fn visit(info: *mut dl_phdr_info, _: usize, hooks: *mut c_void) -> c_int {
        // SAFETY: dl_iterate_phdr gives a valid record with so many headers, and passes our vector through.
        unsafe {
            let headers = slice::from_raw_parts((*info).dlpi_phdr, (*info).dlpi_phnum.into());
            Object { base: (*info).dlpi_addr, headers }.withdraw(&*hooks.cast::<Vec<Hook>>());
        }
        0
    }
    let mut hooks = Vec::from_iter(crate::hooks::names().filter_map(lone_hook));
    if !hooks.is_empty() {
        // SAFETY: the callback has the wanted type, and the vector outlives the call.
        unsafe { libc::dl_iterate_phdr(Some(visit), (&raw mut hooks).cast()) };
    }
}
