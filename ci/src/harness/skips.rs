//! The tests that CI may skip. Any other skip could hide a suite that no longer tests anything.

use super::exceptions;

pub const FILE: &str = "ci/tests/allowed-skips";
const LIST: &str = include_str!("../../tests/allowed-skips");

/// Each row's pattern of names, and its reason.
fn rows() -> impl Iterator<Item = (glob::Pattern, &'static str)> {
    LIST.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(|line| {
        let row = line.split_once(" | ").and_then(|(names, reason)| Some((glob::Pattern::new(names).ok()?, reason)));
        row.unwrap_or_else(|| panic!("{FILE}: a row is `PATTERN | REASON`, but not this one: {line}"))
    })
}

pub fn is_allowed(name: &str, reason: &str) -> bool {
    exceptions::is_exception(name, reason) || rows().any(|(names, allowed)| allowed == reason && names.matches(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skip_needs_both_its_name_and_its_reason_on_the_list() {
        for (name, reason) in [
            ("module, Linux 6.12, programs: xpmem", "only the guest Linux has XPMEM"),
            ("kernel: icebp_is_a_debug_exception_of_the_program", "QEMU before 10 has no INT1"),
        ] {
            assert!(is_allowed(name, reason));
            assert!(!is_allowed(name, "gcc is missing") && !is_allowed("module, Linux 6.12, programs: fork", reason));
        }
    }
}
