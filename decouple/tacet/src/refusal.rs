//! The reason for which the last `tacet on` of this boot has failed. `tacet health` repeats it, and so Slurm shows it.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use crate::driver;
use crate::lock::Lock;

const FILE: &str = "/run/tacet-refusal";

/// Without this file `tacet health` still says that the module is off, so a failed write needs no message.
pub fn keep(error: &anyhow::Error, _: &Lock) {
    let _ =
        fs::write(FILE, format!("{error:#}\n")).and_then(|()| fs::set_permissions(FILE, Permissions::from_mode(0o644)));
}

pub fn forget(_: &Lock) {
    let _ = fs::remove_file(FILE);
}

pub fn last() -> Option<String> {
    driver::read(FILE).filter(|text| !text.is_empty())
}
