//! Hides the hooks of [`crate::hooks`] from a program that probes for MPI.
//!
//! A program with optional MPI tests a weak reference (`if (MPI_Init)`), or asks `dlsym`. Without an MPI library it gets
//! null on Linux, and it must get null under `decouple`, too. The hooks have to stay exported all the same: Python loads
//! its MPI library late, and that library's callers must then find them.
//!
//! So a hook is withdrawn from these two probes only, and only while no library has the function behind it:
//!
//! - The dynamic linker has bound the weak references before `main`. Their slots get null again.
//! - `dlsym` has a hook itself, which decides at each call. mpi-fwq loads its MPI library by `dlopen`, and must then get
//!   the hook of MPI_Init from `dlsym`.

use crate::{hooks, keeping_errno, real};
use libc::{Elf64_Phdr, Elf64_Rela, Elf64_Sym, c_char, c_int, c_void, dl_phdr_info};
use std::ffi::CStr;
use std::slice;
use std::sync::atomic::{AtomicPtr, Ordering};

const PAGE: u64 = 4096;
const DT_STRTAB: u64 = 5;
const DT_SYMTAB: u64 = 6;
const DT_RELA: u64 = 7;
const DT_RELASZ: u64 = 8;
const DT_RELACOUNT: u64 = 0x6fff_fff9;
const R_X86_64_64: u32 = 1;
const R_X86_64_GLOB_DAT: u32 = 6;
const STB_WEAK: u8 = 2;

/// A weak reference to the name of a hook.
struct Reference {
    name: &'static CStr,
    slot: *mut *const c_void,
    /// Of the slot's page.
    protection: c_int,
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

    fn weak_references(&self) -> impl Iterator<Item = Reference> {
        let tables = self.table(DT_SYMTAB).zip(self.table(DT_STRTAB));
        let fills_slot =
            |relocation: &&Elf64_Rela| [R_X86_64_64, R_X86_64_GLOB_DAT].contains(&(relocation.r_info as u32));
        self.relocations().iter().filter(fills_slot).filter_map(move |relocation| {
            let ((symbols, names), slot) = (tables?, self.base.wrapping_add(relocation.r_offset));
            // SAFETY: a relocation names a symbol of the table, and a symbol names a string of the other table.
            let name = unsafe {
                let symbol = &*(symbols as *const Elf64_Sym).add((relocation.r_info >> 32) as usize);
                let is_probe = symbol.st_info >> 4 == STB_WEAK && symbol.st_shndx == 0 && slot.is_multiple_of(8);
                is_probe.then(|| CStr::from_ptr((names + u64::from(symbol.st_name)) as *const c_char))?
            };
            let name = hooks::names().find(|&hook| hook == name)?;
            Some(Reference { name, slot: slot as *mut _, protection: self.protection(slot)? })
        })
    }
}

/// Call this once, before `main`. A policy that forbids the change of a page's protection leaves its references bound.
pub fn unbind_weak_references() {
    unsafe extern "C" fn collect(info: *mut dl_phdr_info, _: usize, found: *mut c_void) -> c_int {
        // SAFETY: dl_iterate_phdr gives a valid record with so many headers, and passes our vector through.
        unsafe {
            let headers = slice::from_raw_parts((*info).dlpi_phdr, (*info).dlpi_phnum.into());
            (*found.cast::<Vec<Reference>>()).extend(Object { base: (*info).dlpi_addr, headers }.weak_references());
        }
        0
    }
    let mut found = Vec::<Reference>::new();
    // SAFETY: the callback has the wanted type, and the vector outlives the call.
    unsafe { libc::dl_iterate_phdr(Some(collect), (&raw mut found).cast()) };
    for Reference { name, slot, protection } in found {
        let page = slot.map_addr(|address| address & !(PAGE as usize - 1)).cast();
        // SAFETY: the dynamic linker has filled the slot. Its page only gains a right, and gets its protection back.
        unsafe {
            if is_lone_hook(*slot, name) && libc::mprotect(page, PAGE as usize, protection | libc::PROT_WRITE) == 0 {
                slot.write_volatile(std::ptr::null());
                libc::mprotect(page, PAGE as usize, protection);
            }
        }
    }
}

fn is_lone_hook(address: *const c_void, name: &CStr) -> bool {
    real::is_own(address) && !real::is_defined(name)
}

/// Fails as the caller's search would have failed on Linux, with a message for `dlerror`.
unsafe extern "C" fn fail(_: *mut c_void, name: *const c_char) -> *mut c_void {
    // SAFETY: the caller's string. RTLD_NEXT counts from the return address, so this must not become a tail call.
    std::hint::black_box(unsafe { real::own_dlsym()(libc::RTLD_NEXT, name) })
}

/// The function that answers a call of `dlsym`.
unsafe extern "C" fn choose(handle: *mut c_void, name: *const c_char) -> *mut c_void {
    static NEXT: AtomicPtr<c_void> = AtomicPtr::new(std::ptr::null_mut());
    // Sanitizers ask for RTLD_NEXT before they are ready for any other function of the C library.
    // SAFETY: the caller's handle and string.
    let is_probe = handle != libc::RTLD_NEXT
        && unsafe {
            let name = CStr::from_ptr(name);
            hooks::names().any(|hook| hook == name)
                && keeping_errno(|| is_lone_hook(real::own_dlsym()(handle, name.as_ptr()), name))
        };
    if is_probe {
        return fail as *mut c_void;
    }
    if NEXT.load(Ordering::Relaxed).is_null() {
        // SAFETY: a valid string. A checkpointer behind this library may have a `dlsym`, too.
        NEXT.store(unsafe { real::own_dlsym()(libc::RTLD_NEXT, c"dlsym".as_ptr()) }, Ordering::Relaxed);
    }
    NEXT.load(Ordering::Relaxed)
}

/// Leaves no frame on the stack, because glibc takes the scope of the search from the return address.
///
/// # Safety
/// As of glibc's function of this name.
#[unsafe(no_mangle)]
#[unsafe(naked)]
pub unsafe extern "C" fn dlsym(handle: *mut c_void, name: *const c_char) -> *mut c_void {
    core::arch::naked_asm!(
        "push rdi",
        "push rsi",
        "sub rsp, 8",
        "call {choose}",
        "add rsp, 8",
        "pop rsi",
        "pop rdi",
        "jmp rax",
        choose = sym choose,
    )
}
