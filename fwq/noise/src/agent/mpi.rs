//! The agents of a job, connected by the site's MPI.
//!
//! The library is loaded at run time, so one program serves Open MPI's and MPICH's ABI, and machines without MPI.
//! Handles are pointers in the first ABI and integers in the second. x86-64 passes both in one 8-byte slot.
//! MPI's default error handler ends the job, so the calls' results need no check.

use std::ffi::{c_int, c_void};
use std::path::Path;
use std::ptr::null_mut;
use std::sync::{Mutex, MutexGuard};

use anyhow::{Context, Result, bail, ensure};
use libloading::os::unix::{Library, RTLD_GLOBAL, RTLD_NOW};
use serde::Serialize;
use serde::de::DeserializeOwned;

type Handle = usize;

const OPEN_MPI: &[&str] = &["libmpi.so.40"];
const MPICH: &[&str] = &["libmpi.so.12", "libmpich.so.12", "libmpi_cray.so.12"];
const MPICH_COMM_WORLD: Handle = 0x4400_0000;
const MPICH_BYTE: Handle = 0x4c00_010d;
const THREAD_SERIALIZED: c_int = 2;

type Init = unsafe extern "C" fn(*mut c_void, *mut c_void, c_int, *mut c_int) -> c_int;
type Query = unsafe extern "C" fn(Handle, *mut c_int) -> c_int;
type Gatherv =
    unsafe extern "C" fn(*const u8, c_int, Handle, *mut u8, *const c_int, *const c_int, Handle, c_int, Handle) -> c_int;

struct Mpi {
    world: Handle,
    byte: Handle,
    rank: c_int,
    size: c_int,
    barrier: unsafe extern "C" fn(Handle) -> c_int,
    allgather: unsafe extern "C" fn(*const c_int, c_int, Handle, *mut c_int, c_int, Handle, Handle) -> c_int,
    gatherv: Gatherv,
    bcast: unsafe extern "C" fn(*mut u8, c_int, Handle, c_int, Handle) -> c_int,
    finalize: unsafe extern "C" fn() -> c_int,
}

fn load(given: Option<&Path>) -> Result<Library> {
    let is_set = |name| std::env::var_os(name).is_some();
    let usual = match (is_set("OMPI_COMM_WORLD_SIZE"), is_set("PMIX_RANK")) {
        (true, _) => OPEN_MPI.to_vec(),
        (_, true) => [OPEN_MPI, MPICH].concat(),
        _ => [MPICH, OPEN_MPI].concat(),
    };
    let mut errors = Vec::new();
    for name in given.map_or_else(|| usual.into_iter().map(Path::new).collect(), |path| vec![path]) {
        // SAFETY: an MPI library's initialisers have no precondition. Open MPI's plug-ins need its symbols global.
        match unsafe { Library::open(Some(name), RTLD_NOW | RTLD_GLOBAL) } {
            Ok(library) => return Ok(library),
            Err(error) => errors.push(error.to_string()),
        }
    }
    bail!("no MPI library; set LD_LIBRARY_PATH, or name it with --mpi-library ({})", errors.join("; "))
}

impl Mpi {
    fn init(library: &'static Library) -> Result<Self> {
        // SAFETY: the types are the MPI standard's, with handles as the module's comment explains. The library is never
        // unloaded. MPI_Init_thread accepts null for the arguments, and each call writes one integer.
        unsafe {
            let address = |name: &[u8]| library.get::<*mut c_void>(name).map(|symbol| *symbol as Handle);
            let mut mpi = Mpi {
                world: address(b"ompi_mpi_comm_world").unwrap_or(MPICH_COMM_WORLD),
                byte: address(b"ompi_mpi_byte").unwrap_or(MPICH_BYTE),
                rank: 0,
                size: 0,
                barrier: *library.get(b"MPI_Barrier")?,
                allgather: *library.get(b"MPI_Allgather")?,
                gatherv: *library.get(b"MPI_Gatherv")?,
                bcast: *library.get(b"MPI_Bcast")?,
                finalize: *library.get(b"MPI_Finalize")?,
            };
            let mut provided = 0;
            library.get::<Init>(b"MPI_Init_thread")?(null_mut(), null_mut(), THREAD_SERIALIZED, &raw mut provided);
            ensure!(provided >= THREAD_SERIALIZED, "the library lacks MPI_THREAD_SERIALIZED");
            library.get::<Query>(b"MPI_Comm_rank")?(mpi.world, &raw mut mpi.rank);
            library.get::<Query>(b"MPI_Comm_size")?(mpi.world, &raw mut mpi.size);
            Ok(mpi)
        }
    }

    /// The bytes of all agents in their order, for the first agent or for all. The others get none.
    fn concatenate(&self, bytes: &[u8], for_all: bool) -> Result<Vec<u8>> {
        let Mpi { byte, world, .. } = *self;
        let (length, width) = (c_int::try_from(bytes.len())?, size_of::<c_int>() as c_int);
        let mut lengths = vec![0; self.size as usize];
        // SAFETY: the call reads one integer, and writes one for each agent.
        unsafe { (self.allgather)(&raw const length, width, byte, lengths.as_mut_ptr(), width, byte, world) };
        let (mut offsets, mut total) = (Vec::new(), 0);
        for length in &lengths {
            offsets.push(total);
            total = length.checked_add(total).context("a round's results exceed 2 GiB; measure fewer nodes")?;
        }
        let mut all = vec![0; if for_all || self.rank == 0 { total as usize } else { 0 }];
        // SAFETY: `all` has the sum of all lengths on each agent that receives.
        unsafe {
            let (from, to) = (bytes.as_ptr(), all.as_mut_ptr());
            (self.gatherv)(from, length, byte, to, lengths.as_ptr(), offsets.as_ptr(), byte, 0, world);
            if for_all {
                (self.bcast)(to, total, byte, 0, world);
            }
        }
        Ok(all)
    }
}

/// All agents. Each agent must make the same calls in the same order.
pub struct World(Option<Mutex<Mpi>>);

impl World {
    pub fn alone() -> Self {
        World(None)
    }

    pub fn join(library: Option<&Path>) -> Result<Self> {
        let mpi = Mpi::init(Box::leak(Box::new(load(library)?))).context("cannot use the MPI library")?;
        Ok(World(Some(Mutex::new(mpi))))
    }

    fn mpi(&self) -> Option<MutexGuard<'_, Mpi>> {
        self.0.as_ref().map(|mpi| mpi.lock().expect("no thread panics in a call of MPI"))
    }

    pub fn uses_mpi(&self) -> bool {
        self.0.is_some()
    }

    pub fn rank(&self) -> usize {
        self.mpi().map_or(0, |mpi| mpi.rank as usize)
    }

    pub fn barrier(&self) {
        if let Some(mpi) = self.mpi() {
            // SAFETY: MPI is initialised, and the lock serialises the threads.
            unsafe { (mpi.barrier)(mpi.world) };
        }
    }

    fn collect<T: Serialize + DeserializeOwned>(&self, value: &T, for_all: bool) -> Result<Vec<T>> {
        let mut bytes = serde_json::to_vec(value)?;
        if let Some(mpi) = self.mpi() {
            bytes = mpi.concatenate(&bytes, for_all)?;
        }
        let values = serde_json::Deserializer::from_slice(&bytes).into_iter().collect::<Result<_, _>>();
        values.context("the nodes run different releases of this program")
    }

    /// Gives the values of all agents to each.
    pub fn exchange<T: Serialize + DeserializeOwned>(&self, value: &T) -> Result<Vec<T>> {
        self.collect(value, true)
    }

    /// Gives the values of all agents to the first.
    pub fn gather<T: Serialize + DeserializeOwned>(&self, value: &T) -> Result<Option<Vec<T>>> {
        Ok(Some(self.collect(value, false)?).filter(|values| !values.is_empty()))
    }

    /// An agent that fails does not call this: it would wait for the others, which wait for it.
    pub fn finish(self) {
        if let Some(mpi) = self.mpi() {
            // SAFETY: MPI is initialised, and `self` is consumed, so no call follows.
            unsafe { (mpi.finalize)() };
        }
    }
}
