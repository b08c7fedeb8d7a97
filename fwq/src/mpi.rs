//! The site's MPI library, loaded at run time. So one program serves the ABIs of Open MPI and of MPICH, and builds on a
//! machine without MPI.
//!
//! Handles are pointers in the first ABI and integers in the second. x86-64 passes both in one 8-byte slot.
//! MPI's default error handler ends the job, so the calls' results need no check.

use std::env;
use std::ffi::{CStr, c_int, c_void};
use std::path::{Path, PathBuf};
use std::ptr::null_mut;

use libloading::os::unix::{Library, RTLD_GLOBAL, RTLD_NOW};
use procfs::process::Process;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::{Error, Result};

type Handle = usize;

const OPEN_MPI: &[&str] = &["libmpi.so.40"];
const MPICH: &[&str] = &["libmpi.so.12", "libmpich.so.12", "libmpi_cray.so.12"];
const MPICH_COMM_WORLD: Handle = 0x4400_0000;
const MPICH_BYTE: Handle = 0x4c00_010d;
/// MPICH's MPI_MAX_LIBRARY_VERSION_STRING, which is larger than Open MPI's.
const MAX_VERSION_BYTES: usize = 8192;

type Init = unsafe extern "C" fn(*mut c_void, *mut c_void, c_int, *mut c_int) -> c_int;
type Query = unsafe extern "C" fn(Handle, *mut c_int) -> c_int;
type Gatherv =
    unsafe extern "C" fn(*const u8, c_int, Handle, *mut u8, *const c_int, *const c_int, Handle, c_int, Handle) -> c_int;

/// MPI's levels of thread support. A higher level makes each call slower.
#[derive(Clone, Copy, Debug)]
pub enum Threading {
    Single = 0,
    Serialized = 2,
}

/// An initialised MPI library. All ranks must make the same collective calls in the same order.
pub struct Mpi {
    world: Handle,
    byte: Handle,
    rank: c_int,
    size: c_int,
    barrier: unsafe extern "C" fn(Handle) -> c_int,
    allgather: unsafe extern "C" fn(*const c_int, c_int, Handle, *mut c_int, c_int, Handle, Handle) -> c_int,
    gatherv: Gatherv,
    bcast: unsafe extern "C" fn(*mut u8, c_int, Handle, c_int, Handle) -> c_int,
    version: unsafe extern "C" fn(*mut u8, *mut c_int) -> c_int,
    finalize: unsafe extern "C" fn() -> c_int,
    /// Two threads must not call the library at the same time, so the type is not `Sync`.
    _unshared: std::marker::PhantomData<std::cell::Cell<()>>,
}

/// The names of the libraries that fit the launcher.
fn names() -> Vec<&'static str> {
    let is_set = |name| env::var_os(name).is_some();
    match (is_set("OMPI_COMM_WORLD_SIZE"), is_set("PMIX_RANK")) {
        (true, _) => OPEN_MPI.to_vec(),
        (_, true) => [OPEN_MPI, MPICH].concat(),
        _ => [MPICH, OPEN_MPI].concat(),
    }
}

/// The library directories beside the programs of this process's ancestors, among which is the launcher.
fn launcher_directories() -> impl Iterator<Item = PathBuf> {
    let parent = |process: &Process| Process::new(process.stat().ok()?.ppid).ok();
    let ancestors = std::iter::successors(Process::myself().ok(), parent).skip(1);
    let prefixes = ancestors.filter_map(|process| Some(process.exe().ok()?.parent()?.parent()?.to_owned()));
    prefixes.flat_map(|prefix| [prefix.join("lib"), prefix.join("lib64")])
}

/// The user's choice comes first, then the launcher's own library, then the system's.
fn candidates() -> Vec<PathBuf> {
    let (names, chosen) = (names(), env::var_os("LD_LIBRARY_PATH").unwrap_or_default());
    let directories = env::split_paths(&chosen).filter(|path| path.is_absolute()).chain(launcher_directories());
    let files = directories.flat_map(|directory| names.iter().map(move |name| directory.join(name)));
    files.filter(|file| file.exists()).chain(names.iter().map(PathBuf::from)).collect()
}

/// Makes MPI's symbols global, unless a preloaded library has brought them already.
fn load(given: Option<&Path>) -> Result<()> {
    if given.is_none() && symbol::<*mut c_void>("PMPI_Comm_rank").is_ok() {
        return Ok(());
    }
    let mut errors = Vec::new();
    for file in given.map_or_else(candidates, |path| vec![path.to_owned()]) {
        // SAFETY: an MPI library's initialisers have no precondition.
        match unsafe { Library::open(Some(file), RTLD_NOW | RTLD_GLOBAL) } {
            Ok(library) => {
                // The library is never unloaded.
                library.into_raw();
                return Ok(());
            }
            Err(error) => errors.push(error.to_string()),
        }
    }
    Err(Error::Mpi(format!("no MPI library; add its directory to LD_LIBRARY_PATH ({})", errors.join("; "))))
}

/// A symbol as the dynamic linker would bind it, so that `decouple` and profilers see the calls. `T` is a pointer.
fn symbol<T: Copy>(name: &str) -> Result<T> {
    // SAFETY: reading an address has no precondition; each use of the pointer has its own comment.
    let found = unsafe { Library::this().get::<T>(name.as_bytes()) };
    found.map(|symbol| *symbol).map_err(|error| Error::Mpi(format!("the MPI library lacks {name}: {error}")))
}

fn count(bytes: usize) -> Result<c_int> {
    c_int::try_from(bytes).map_err(|_| Error::Mpi("the ranks' results exceed 2 GiB; measure less at a time".into()))
}

impl Mpi {
    /// Loads and initialises the given library, or the launcher's. A process may call this once.
    pub fn init(library: Option<&Path>, threading: Threading) -> Result<Self> {
        load(library)?;
        let address = |name| symbol::<*mut c_void>(name).map(|address| address as Handle);
        let mut mpi = Mpi {
            world: address("ompi_mpi_comm_world").unwrap_or(MPICH_COMM_WORLD),
            byte: address("ompi_mpi_byte").unwrap_or(MPICH_BYTE),
            rank: 0,
            size: 0,
            barrier: symbol("MPI_Barrier")?,
            allgather: symbol("MPI_Allgather")?,
            gatherv: symbol("MPI_Gatherv")?,
            bcast: symbol("MPI_Bcast")?,
            version: symbol("MPI_Get_library_version")?,
            finalize: symbol("MPI_Finalize")?,
            _unshared: std::marker::PhantomData,
        };
        let mut provided = 0;
        // SAFETY: the types are the MPI standard's, with handles as the module's comment explains. MPI_Init_thread
        // accepts null for the arguments, and each call writes one integer.
        unsafe {
            symbol::<Init>("MPI_Init_thread")?(null_mut(), null_mut(), threading as c_int, &raw mut provided);
            symbol::<Query>("MPI_Comm_rank")?(mpi.world, &raw mut mpi.rank);
            symbol::<Query>("MPI_Comm_size")?(mpi.world, &raw mut mpi.size);
        }
        if provided < threading as c_int {
            return Err(Error::Mpi(format!("the MPI library lacks the thread level {threading:?}")));
        }
        mpi.check_launcher()?;
        Ok(mpi)
    }

    /// Under a foreign launcher a library makes each process a job of its own, and the barriers would measure nothing.
    fn check_launcher(&self) -> Result<()> {
        let started = ["OMPI_COMM_WORLD_SIZE", "PMI_SIZE"].iter().find_map(|name| env::var(name).ok()?.parse().ok());
        match started {
            Some(ranks @ 2..=c_int::MAX) if self.size == 1 => Err(Error::Mpi(format!(
                "the launcher has started {ranks} ranks, but the library ({}) sees one; put the directory of the \
                 launcher's own library first in LD_LIBRARY_PATH",
                self.library_version().lines().next().unwrap_or_default()
            ))),
            _ => Ok(()),
        }
    }

    pub fn rank(&self) -> usize {
        self.rank as usize
    }

    pub fn size(&self) -> usize {
        self.size as usize
    }

    pub fn library_version(&self) -> String {
        let (mut text, mut length) = (vec![0; MAX_VERSION_BYTES + 1], 0);
        // SAFETY: the buffer is as long as either ABI demands.
        unsafe { (self.version)(text.as_mut_ptr(), &raw mut length) };
        CStr::from_bytes_until_nul(&text).unwrap_or_default().to_string_lossy().into_owned()
    }

    pub fn barrier(&self) {
        // SAFETY: MPI is initialised.
        unsafe { (self.barrier)(self.world) };
    }

    /// The bytes of all ranks in their order, for rank 0 or for all. The others get none.
    fn concatenate(&self, bytes: &[u8], for_all: bool) -> Result<Vec<u8>> {
        let Mpi { byte, world, .. } = *self;
        let (length, width) = (count(bytes.len())?, size_of::<c_int>() as c_int);
        let mut lengths = vec![0; self.size()];
        // SAFETY: the call reads one integer, and writes one for each rank.
        unsafe { (self.allgather)(&raw const length, width, byte, lengths.as_mut_ptr(), width, byte, world) };
        let (mut offsets, mut total) = (Vec::new(), 0);
        for length in &lengths {
            offsets.push(total);
            total = count(total as usize + *length as usize)?;
        }
        let mut all = vec![0; if for_all || self.rank == 0 { total as usize } else { 0 }];
        // SAFETY: `all` has the sum of all lengths on each rank that receives.
        unsafe {
            let (from, to) = (bytes.as_ptr(), all.as_mut_ptr());
            (self.gatherv)(from, length, byte, to, lengths.as_ptr(), offsets.as_ptr(), byte, 0, world);
            if for_all {
                (self.bcast)(to, total, byte, 0, world);
            }
        }
        Ok(all)
    }

    fn collect<T: Serialize + DeserializeOwned>(&self, value: &T, for_all: bool) -> Result<Vec<T>> {
        // The line end separates bare numbers.
        let bytes = self.concatenate(&[encode(value)?, vec![b'\n']].concat(), for_all)?;
        serde_json::Deserializer::from_slice(&bytes).into_iter().map(|value| value.map_err(unreadable)).collect()
    }

    /// Gives the values of all ranks to each.
    pub fn exchange<T: Serialize + DeserializeOwned>(&self, value: &T) -> Result<Vec<T>> {
        self.collect(value, true)
    }

    /// Gives the values of all ranks to rank 0.
    pub fn gather<T: Serialize + DeserializeOwned>(&self, value: &T) -> Result<Option<Vec<T>>> {
        Ok(Some(self.collect(value, false)?).filter(|values| !values.is_empty()))
    }

    /// Gives the bytes of all ranks to rank 0, in the order of the ranks.
    pub fn gather_bytes(&self, bytes: &[u8]) -> Result<Vec<u8>> {
        self.concatenate(bytes, false)
    }

    /// A rank that fails alone must not call this: the call would wait for the other ranks, which wait for this one.
    pub fn finalize(self) {
        // SAFETY: MPI is initialised, and `self` is consumed, so no call follows.
        unsafe { (self.finalize)() };
    }
}

/// A value as the bytes that ranks send.
pub fn encode(value: &impl Serialize) -> Result<Vec<u8>> {
    serde_json::to_vec(value).map_err(|error| Error::Mpi(format!("a value cannot be sent: {error}")))
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    serde_json::from_slice(bytes).map_err(unreadable)
}

fn unreadable(error: serde_json::Error) -> Error {
    Error::Mpi(format!("the nodes run different releases of this program: {error}"))
}
