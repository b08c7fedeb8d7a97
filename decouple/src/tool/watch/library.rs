//! Tells whether a process has the preload library, and so will decouple itself.

use crate::tool::program::{self, Kind};
use std::fs::{self, File};
use std::path::Path;

const NAME: &str = "/libdecouple";

/// `process` is a folder of /proc. A process whose mappings cannot be read is left alone, as if it had the library.
pub fn is_in(process: &Path) -> bool {
    fs::read(process.join("maps")).map_or(true, |maps| String::from_utf8_lossy(&maps).contains(NAME))
        || will_be_mapped(process)
}

/// The dynamic linker may take long before it maps the library: with LD_AUDIT, or in a virtual machine on a busy host.
fn will_be_mapped(process: &Path) -> bool {
    let environment = fs::read(process.join("environ")).unwrap_or_default();
    let environment = String::from_utf8_lossy(&environment);
    let preloads = environment.split('\0').find_map(|entry| entry.strip_prefix("LD_PRELOAD=")).unwrap_or_default();
    // A container may have the variable without the file.
    let is_readable = |path: &str| File::open(process.join("root").join(path.trim_start_matches('/'))).is_ok();
    preloads.split([':', ' ']).any(|path| path.contains(NAME) && is_readable(path))
        && matches!(program::inspect(&process.join("exe"), None), Ok(Kind::Preload))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A process right after its exec.
    fn starting() -> tempfile::TempDir {
        let process = tempfile::tempdir().unwrap();
        let path = |name| process.path().join(name);
        fs::create_dir(path("root")).unwrap();
        fs::write(path("root/libdecouple-preload.so"), "").unwrap();
        fs::write(path("maps"), "/lib64/ld-linux-x86-64.so.2\n").unwrap();
        fs::write(path("environ"), "A=b\0LD_PRELOAD=libomp.so /libdecouple-preload.so:libm.so\0").unwrap();
        std::os::unix::fs::symlink(std::env::current_exe().unwrap(), path("exe")).unwrap();
        process
    }

    #[test]
    fn a_library_that_the_linker_has_yet_to_map_counts() {
        assert!(is_in(starting().path()));
    }

    #[test]
    fn the_linker_needs_the_variable_the_file_and_a_program_of_glibc() {
        for missing in ["environ", "root/libdecouple-preload.so", "exe"] {
            let process = starting();
            fs::remove_file(process.path().join(missing)).unwrap();
            assert!(!is_in(process.path()), "without {missing}");
            fs::write(process.path().join("maps"), "/lib/libdecouple-preload.so\n").unwrap();
            assert!(is_in(process.path()), "mapped, without {missing}");
        }
    }
}
