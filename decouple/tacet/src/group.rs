//! The group of `tacet on --group`.

use anyhow::{Context, Result};
use nix::unistd::Group;

/// The module's parameter has this value if all users may open the device.
pub const NONE: u32 = u32::MAX;

/// The number of a group that is given by its name or by its number. A number needs no directory service.
pub fn number(group: &str) -> Result<u32> {
    if let Some(number) = group.parse().ok().filter(|number| *number != NONE) {
        return Ok(number);
    }
    let found = Group::from_name(group).with_context(|| format!("--group: cannot look up {group:?}"))?;
    let unknown = || format!("--group: this machine knows no group {group:?}: create it, or give its number");
    Ok(found.with_context(unknown)?.gid.as_raw())
}

#[cfg(test)]
mod tests {
    use super::number;

    #[test]
    fn a_group_is_a_name_or_a_number_and_never_everybody() {
        assert_eq!([number("root").unwrap(), number("4711").unwrap()], [0, 4711]);
        for unknown in ["", "-1", "4294967295", "no such\ngroup"] {
            let said = number(unknown).unwrap_err().to_string();
            assert!(said.contains("knows no group") && !said.contains('\n'), "{said}");
        }
    }
}
