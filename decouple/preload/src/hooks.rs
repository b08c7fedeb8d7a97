//! MPI_Init and MPI_Finalize in all their spellings: C, the Fortran compilers' names for `mpif.h` and `use mpi`, `use mpi_f08`,
//! and MPI_Session_init. (A program with sessions may go on after the end of one, so it stays decoupled to its own end.)
//!
//! Each calls the next definition of the same name, so that other profiling libraries keep working. After an initialisation the
//! calling thread is decoupled, and before the end the process is brought back. Arguments are passed on untouched: MPI libraries differ in what they point to.

use crate::{finalise, initialise, initialised, real};
use libc::{c_int, c_void};
use std::ffi::CStr;

type Pointer = *mut c_void;

/// MPI_SUCCESS of every MPI library.
const SUCCESS: c_int = 0;

/// The names of all hooks.
pub fn names() -> impl Iterator<Item = &'static CStr> {
    let mpi = [c"MPI_Init", c"MPI_Init_thread", c"MPI_Finalize", c"MPI_Session_init"];
    let shmem = [c"shmem_init", c"shmem_init_thread", c"shmem_finalize"];
    mpi.into_iter()
        .chain(shmem)
        .chain(crate::spawn::NAMES)
        .chain([FORTRAN_INIT, FORTRAN_INIT_THREAD, FORTRAN_FINALIZE].into_iter().flatten())
}

fn after(result: c_int) -> c_int {
    if result == SUCCESS {
        initialised();
    }
    result
}

#[unsafe(no_mangle)]
pub extern "C" fn MPI_Init(argc: Pointer, argv: Pointer) -> c_int {
    // SAFETY: the type of MPI_Init in the MPI standard.
    let next: extern "C" fn(Pointer, Pointer) -> c_int = unsafe { real::next(c"MPI_Init", c"PMPI_Init") };
    after(initialise(|| next(argc, argv)))
}

#[unsafe(no_mangle)]
pub extern "C" fn MPI_Init_thread(argc: Pointer, argv: Pointer, required: c_int, provided: Pointer) -> c_int {
    // SAFETY: the type of MPI_Init_thread in the MPI standard.
    let next: extern "C" fn(Pointer, Pointer, c_int, Pointer) -> c_int =
        unsafe { real::next(c"MPI_Init_thread", c"PMPI_Init_thread") };
    after(initialise(|| next(argc, argv, required, provided)))
}

#[unsafe(no_mangle)]
pub extern "C" fn MPI_Finalize() -> c_int {
    finalise();
    // SAFETY: the type of MPI_Finalize in the MPI standard.
    let next: extern "C" fn() -> c_int = unsafe { real::next(c"MPI_Finalize", c"PMPI_Finalize") };
    next()
}

/// MPI 4's other beginning. Handles are pointers in some libraries and numbers in others; a register holds either.
#[unsafe(no_mangle)]
pub extern "C" fn MPI_Session_init(info: Pointer, handler: Pointer, session: Pointer) -> c_int {
    // SAFETY: the type of MPI_Session_init in the MPI standard.
    let next: extern "C" fn(Pointer, Pointer, Pointer) -> c_int =
        unsafe { real::next(c"MPI_Session_init", c"PMPI_Session_init") };
    after(initialise(|| next(info, handler, session)))
}

/// OpenSHMEM starts its MPI library past the hooks above.
#[unsafe(no_mangle)]
pub extern "C" fn shmem_init() {
    // SAFETY: the type of shmem_init in the OpenSHMEM standard.
    let next: extern "C" fn() = unsafe { real::next(c"shmem_init", c"pshmem_init") };
    initialise(|| next());
    initialised();
}

#[unsafe(no_mangle)]
pub extern "C" fn shmem_init_thread(required: c_int, provided: Pointer) -> c_int {
    // SAFETY: the type of shmem_init_thread in the OpenSHMEM standard.
    let next: extern "C" fn(c_int, Pointer) -> c_int =
        unsafe { real::next(c"shmem_init_thread", c"pshmem_init_thread") };
    after(initialise(|| next(required, provided)))
}

#[unsafe(no_mangle)]
pub extern "C" fn shmem_finalize() {
    finalise();
    // SAFETY: the type of shmem_finalize in the OpenSHMEM standard.
    let next: extern "C" fn() = unsafe { real::next(c"shmem_finalize", c"pshmem_finalize") };
    next();
}

/// A Fortran MPI_INIT(ierror): the error is an optional argument of `use mpi_f08`, where it may be null.
macro_rules! fortran_init {
    ($($name:ident $c_name:literal $profiled:literal),*) => {const FORTRAN_INIT: [&CStr; 5] = [$($c_name),*]; $(
        #[unsafe(no_mangle)]
        pub extern "C" fn $name(error: *mut c_int) {
            // SAFETY: the binding that the MPI libraries give to Fortran's MPI_INIT.
            let next: extern "C" fn(*mut c_int) = unsafe { real::next($c_name, $profiled) };
            initialise(|| next(error));
            after(fortran_result(error));
        }
    )*};
}

/// A Fortran MPI_INIT_THREAD(required, provided, ierror).
macro_rules! fortran_init_thread {
    ($($name:ident $c_name:literal $profiled:literal),*) => {const FORTRAN_INIT_THREAD: [&CStr; 5] = [$($c_name),*]; $(
        #[unsafe(no_mangle)]
        pub extern "C" fn $name(required: Pointer, provided: Pointer, error: *mut c_int) {
            // SAFETY: the binding that the MPI libraries give to Fortran's MPI_INIT_THREAD.
            let next: extern "C" fn(Pointer, Pointer, *mut c_int) = unsafe { real::next($c_name, $profiled) };
            initialise(|| next(required, provided, error));
            after(fortran_result(error));
        }
    )*};
}

/// A Fortran MPI_FINALIZE(ierror).
macro_rules! fortran_finalize {
    ($($name:ident $c_name:literal $profiled:literal),*) => {const FORTRAN_FINALIZE: [&CStr; 5] = [$($c_name),*]; $(
        #[unsafe(no_mangle)]
        pub extern "C" fn $name(error: *mut c_int) {
            finalise();
            // SAFETY: the binding that the MPI libraries give to Fortran's MPI_FINALIZE.
            let next: extern "C" fn(*mut c_int) = unsafe { real::next($c_name, $profiled) };
            next(error);
        }
    )*};
}

fn fortran_result(error: *mut c_int) -> c_int {
    // SAFETY: null, or the caller's INTEGER that the MPI library has just written.
    unsafe { error.as_ref() }.copied().unwrap_or(SUCCESS)
}

fortran_init! {
    mpi_init c"mpi_init" c"pmpi_init",
    mpi_init_ c"mpi_init_" c"pmpi_init_",
    mpi_init__ c"mpi_init__" c"pmpi_init__",
    MPI_INIT c"MPI_INIT" c"PMPI_INIT",
    mpi_init_f08_ c"mpi_init_f08_" c"pmpi_init_f08_"
}

fortran_init_thread! {
    mpi_init_thread c"mpi_init_thread" c"pmpi_init_thread",
    mpi_init_thread_ c"mpi_init_thread_" c"pmpi_init_thread_",
    mpi_init_thread__ c"mpi_init_thread__" c"pmpi_init_thread__",
    MPI_INIT_THREAD c"MPI_INIT_THREAD" c"PMPI_INIT_THREAD",
    mpi_init_thread_f08_ c"mpi_init_thread_f08_" c"pmpi_init_thread_f08_"
}

fortran_finalize! {
    mpi_finalize c"mpi_finalize" c"pmpi_finalize",
    mpi_finalize_ c"mpi_finalize_" c"pmpi_finalize_",
    mpi_finalize__ c"mpi_finalize__" c"pmpi_finalize__",
    MPI_FINALIZE c"MPI_FINALIZE" c"PMPI_FINALIZE",
    mpi_finalize_f08_ c"mpi_finalize_f08_" c"pmpi_finalize_f08_"
}
