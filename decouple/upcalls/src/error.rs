//! Errors. None allocates memory, because handlers get them, too.

use nix::errno::Errno;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} ({errno})", text.to_string_lossy())]
pub struct Error {
    pub errno: Errno,
    pub text: &'static std::ffi::CStr,
}

pub fn ensure(holds: bool, errno: Errno, text: &'static std::ffi::CStr) -> Result<()> {
    if holds { Ok(()) } else { Err(Error { errno, text }) }
}

pub fn because(text: &'static std::ffi::CStr) -> impl Fn(Errno) -> Error {
    move |errno| Error { errno, text }
}
