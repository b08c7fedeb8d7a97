//! The functions behind the hooks.

use crate::{give_up, say};
use libc::{c_char, c_int, c_void};
use std::ffi::{CStr, CString};

type Dlsym = unsafe extern "C" fn(*mut c_void, *const c_char) -> *mut c_void;

/// glibc's own `dlsym`. Checkpointers wrap that function, and RTLD_NEXT would then mean "behind the wrapper", which can
/// be this library again.
pub fn own_dlsym() -> Dlsym {
    // SAFETY: valid strings, and the type of that function. A wrapper has no such version.
    unsafe {
        let address = libc::dlvsym(libc::RTLD_DEFAULT, c"dlsym".as_ptr(), c"GLIBC_2.2.5".as_ptr());
        if address.is_null() { libc::dlsym } else { std::mem::transmute::<*mut c_void, Dlsym>(address) }
    }
}

/// Whether another loaded library defines `name`.
pub fn is_defined(name: &CStr) -> bool {
    // SAFETY: dlsym with a valid string, and a call that only forgets the message of a failed search.
    unsafe {
        let is_found = !own_dlsym()(libc::RTLD_NEXT, name.as_ptr()).is_null() || !in_loaded_objects(name).is_null();
        libc::dlerror();
        is_found
    }
}

/// Whether an address lies in this library.
pub fn is_own(address: *const c_void) -> bool {
    // SAFETY: all-zero is a valid record, which dladdr fills if it knows the address.
    let base = |address| unsafe {
        let mut info: libc::Dl_info = std::mem::zeroed();
        libc::dladdr(address, &raw mut info);
        info.dli_fbase
    };
    base(address) == base(is_own as *const c_void)
}

/// The next definition of `name` behind this library, as a function pointer of type `F`. Ends the program if there is
/// none: the caller could not go on.
///
/// # Safety
/// `F` is the type of the function pointer that `name` and `profiled` have in every MPI library.
pub unsafe fn next<F: Copy>(name: &CStr, profiled: &CStr) -> F {
    const { assert!(size_of::<F>() == size_of::<*mut c_void>()) };
    // SAFETY: dlsym with valid strings.
    let mut address = unsafe { own_dlsym()(libc::RTLD_NEXT, name.as_ptr()) };
    if address.is_null() {
        // Programs that load their MPI library late, as Python does, keep it out of the global scope.
        address = in_loaded_objects(profiled);
    }
    // MPICH's family has another prefix for the functions of `use mpi_f08`.
    if address.is_null()
        && let Some(rest) = profiled.to_bytes().strip_prefix(b"pmpi_")
        && let Ok(other) = CString::new([b"pmpir_", rest].concat())
    {
        address = in_loaded_objects(&other);
    }
    if address.is_null() {
        let (name, profiled) = (name.to_string_lossy(), profiled.to_string_lossy());
        say(&format!("no library defines {name} or {profiled}: link one, or start the program and use `decouple -p`"));
        give_up();
    }
    // SAFETY: the sizes agree (above), and the caller vouches for the type.
    unsafe { std::mem::transmute_copy(&address) }
}

/// Looks a symbol up in every other object that is loaded.
fn in_loaded_objects(name: &CStr) -> *mut c_void {
    unsafe extern "C" fn collect(info: *mut libc::dl_phdr_info, _: usize, names: *mut c_void) -> c_int {
        // SAFETY: dl_iterate_phdr gives a valid record, whose name is a string, and passes our vector through.
        unsafe {
            let object = CStr::from_ptr((*info).dlpi_name);
            if !object.is_empty() {
                (*names.cast::<Vec<CString>>()).push(object.to_owned());
            }
        }
        0
    }
    let mut objects: Vec<CString> = Vec::new();
    // The names are collected first: dlopen inside the iteration would wait for the iteration's own lock.
    // SAFETY: the callback has the wanted type, and the vector outlives the call.
    unsafe { libc::dl_iterate_phdr(Some(collect), (&raw mut objects).cast()) };
    for object in objects {
        // SAFETY: valid strings; RTLD_NOLOAD only takes a reference to what is loaded, and dlclose gives it back. The
        // symbol stays: the object is still held by whoever loaded it.
        let address = unsafe {
            let handle = libc::dlopen(object.as_ptr(), libc::RTLD_LAZY | libc::RTLD_NOLOAD);
            if handle.is_null() {
                continue;
            }
            let address = own_dlsym()(handle, name.as_ptr());
            libc::dlclose(handle);
            address
        };
        if !address.is_null() && !is_own(address) {
            return address;
        }
    }
    std::ptr::null_mut()
}

/// Ends the process at once, all threads.
pub fn exit_now(status: c_int) -> ! {
    loop {
        // SAFETY: exit_group does not return.
        unsafe { libc::syscall(libc::SYS_exit_group, status) };
    }
}
