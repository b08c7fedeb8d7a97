//! A container's run-time, such as Charliecloud's, changes its root and then calls `execvp` with the environment that it
//! has. If the new root lacks Tacet's libraries, the dynamic linker would print an error for each program there. The
//! job's watcher needs no library to move such a program.

use crate::real;
use libc::{c_char, c_int, c_void};
use std::ffi::{CStr, CString, OsStr};
use std::os::unix::ffi::OsStrExt;
use std::sync::OnceLock;

const PRELOAD: &[u8] = b"LD_PRELOAD=";

type Execvp = unsafe extern "C" fn(*const c_char, *const *const c_char) -> c_int;

/// The `execvp` behind this library. The constructor asks first, because the child of a `vfork` must not search.
pub fn next_execvp() -> Execvp {
    static NEXT: OnceLock<Execvp> = OnceLock::new();
    // SAFETY: a valid string, and the type of that function. The C library has one.
    *NEXT.get_or_init(|| unsafe {
        std::mem::transmute::<*mut c_void, Execvp>(real::own_dlsym()(libc::RTLD_NEXT, c"execvp".as_ptr()))
    })
}

fn is_lost(path: &[u8]) -> bool {
    let path = std::path::Path::new(OsStr::from_bytes(path));
    path.is_absolute()
        && path.file_name().is_some_and(|name| name.as_bytes().starts_with(b"libdecouple"))
        && !path.exists()
}

/// The variable without the lost libraries; `None` if it stays as it is.
fn mended(variable: &CStr) -> Option<CString> {
    let paths = variable.to_bytes().strip_prefix(PRELOAD)?.split(|byte| b": ".contains(byte));
    paths.clone().any(is_lost).then_some(())?;
    CString::new([PRELOAD, &Vec::from_iter(paths.filter(|path| !is_lost(path))).join(&b':')].concat()).ok()
}

/// The caller may be the child of a `vfork`. So its environment stays, and memory is allocated only if a library is lost.
///
/// # Safety
/// As for the C library's function.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn execvp(file: *const c_char, arguments: *const *const c_char) -> c_int {
    // SAFETY: the environment is null, or a list of strings that ends with null. The caller vouches for the rest.
    unsafe {
        let own = libc::environ.cast::<*const c_char>().cast_const();
        let variables =
            (0..).map_while(|index| (!own.is_null()).then(|| *own.add(index)).filter(|word| !word.is_null()));
        let Some((old, new)) = variables.clone().find_map(|word| Some((word, mended(CStr::from_ptr(word))?))) else {
            return next_execvp()(file, arguments);
        };
        let variables = variables.map(|word| if word == old { new.as_ptr() } else { word });
        libc::execvpe(file, arguments, Vec::from_iter(variables.chain([std::ptr::null()])).as_ptr())
    }
}
