//! What the programs do when memory is short: they say so, and end with the status 2.
//!
//! Memory can fail in two ways. Under a limit such as `ulimit -v` Linux refuses a request, and Rust would abort. So the
//! allocator of every program that links this crate ends the process itself. Otherwise Linux grants every request, and
//! kills the process when it uses the memory. Only [`require`] prevents that, before the work begins.

use std::alloc::{GlobalAlloc, Layout, System};
use std::ffi::{CStr, c_char};
use std::fs;
use std::path::Path;

use nix::sys::resource::{Resource, getrlimit};
use procfs::Current;

use crate::error::{Error, Result};

/// A sample has two numbers, and is copied once after the measurement.
const SAMPLE_BYTES: u64 = 32;

/// Smaller needs are left to the allocator, so that a usual measurement begins without reading files.
const SMALL_BYTES: u64 = 16 << 20;

/// The beginnings of the standard library's panics for a thread that has got no stack.
const NO_STACK: [&str; 3] =
    ["failed to spawn thread", "failed to allocate an alternative stack", "failed to set up alternative stack"];

unsafe extern "C" {
    static program_invocation_short_name: *const c_char;
}

/// Allocates nothing, and takes no lock.
fn give_up(cause: &str) -> ! {
    // SAFETY: the C library has set this name before `main`. The parts are only read. No exit handler runs, because it
    // might allocate.
    unsafe {
        let program = CStr::from_ptr(program_invocation_short_name).to_bytes();
        let parts = [program, b": ", cause.as_bytes(), b"\n"].map(std::io::IoSlice::new);
        libc::writev(libc::STDERR_FILENO, parts.as_ptr().cast(), parts.len() as i32);
        libc::_exit(2)
    }
}

fn granted(block: *mut u8) -> *mut u8 {
    if block.is_null() {
        give_up("out of memory: ask for less work, raise ulimit -v and ulimit -d, or use a larger node");
    }
    block
}

struct Allocator;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

// SAFETY: each method hands its caller's promises on to the system's allocator, and none unwinds.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as for the trait.
        granted(unsafe { System.alloc(layout) })
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as for the trait.
        granted(unsafe { System.alloc_zeroed(layout) })
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: as for the trait.
        granted(unsafe { System.realloc(block, layout, size) })
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: as for the trait.
        unsafe { System.dealloc(block, layout) }
    }
}

/// Ends the process likewise if a thread cannot start. Threads that wait for it at a barrier would otherwise spin for ever.
pub fn end_without_stack() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if panic.payload_as_str().is_some_and(|text| NO_STACK.iter().any(|start| text.starts_with(start))) {
            give_up("out of memory or of threads: ask for fewer threads, or raise ulimit -v and ulimit -u");
        }
        report(panic);
    }));
}

/// The lowest limit of the cgroups in a process's file `cgroup`, and of their ancestors. Batch systems set these.
fn limit_of_cgroups(memberships: &str, root: &Path) -> Option<u64> {
    let of_line = |line: &str| {
        let (folder, file) = match Vec::from_iter(line.splitn(3, ':'))[..] {
            [_, "", path] => (root.join(path.trim_start_matches('/')), "memory.max"),
            [_, "memory", path] => (root.join("memory").join(path.trim_start_matches('/')), "memory.limit_in_bytes"),
            _ => return None,
        };
        let limit = |folder: &Path| fs::read_to_string(folder.join(file)).ok()?.trim().parse().ok();
        folder.ancestors().take_while(|folder| folder.starts_with(root)).filter_map(limit).min()
    };
    memberships.lines().filter_map(of_line).min()
}

/// Refuses work that needs `bytes` in each of so many processes of this node, if they would not fit.
///
/// # Errors
/// [`Error::Usage`], which ends with the remedy.
pub fn require(bytes: u64, processes: impl FnOnce() -> Result<u64>, remedy: &str) -> Result<()> {
    if bytes < SMALL_BYTES {
        return Ok(());
    }
    let (processes, memberships) = (processes()?, fs::read_to_string("/proc/self/cgroup").unwrap_or_default());
    let free = procfs::Meminfo::current().ok().and_then(|memory| memory.mem_available);
    let shared =
        [free, limit_of_cgroups(&memberships, Path::new("/sys/fs/cgroup"))].map(|room| Some(room? / processes));
    let own = [Resource::RLIMIT_AS, Resource::RLIMIT_DATA].map(|limit| Some(getrlimit(limit).ok()?.0));
    match shared.into_iter().chain(own).flatten().min() {
        Some(room) if room < bytes => Err(Error::Usage(format!(
            "this process needs up to {} MiB of memory, and can have {}: {remedy}",
            bytes >> 20,
            room >> 20
        ))),
        _ => Ok(()),
    }
}

/// The same for a measurement with so many samples in each process.
///
/// # Errors
/// As [`require`].
pub fn require_samples(samples: u64, processes: impl FnOnce() -> Result<u64>) -> Result<()> {
    require(samples * SAMPLE_BYTES, processes, "measure fewer --samples")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_a_cgroup_and_its_ancestors_counts() {
        let root = tempfile::tempdir().unwrap();
        for (file, limit) in [
            ("job/step/memory.max", "max\n"),
            ("job/memory.max", "700\n"),
            ("memory/old/memory.limit_in_bytes", "300\n"),
        ] {
            fs::create_dir_all(root.path().join(file).parent().unwrap()).unwrap();
            fs::write(root.path().join(file), limit).unwrap();
        }
        let limits = ["0::/job/step\n", "3:cpu:/job\n4:memory:/old\n", "0::/\n"];
        assert_eq!(limits.map(|lines| limit_of_cgroups(lines, root.path())), [Some(700), Some(300), None]);
    }

    #[test]
    fn the_processes_of_a_node_share_its_memory() {
        assert!(require(SMALL_BYTES, || Ok(1), "").is_ok());
        assert!(require(SMALL_BYTES, || Ok(1 << 30), "less").unwrap_err().to_string().ends_with("can have 0: less"));
    }
}
