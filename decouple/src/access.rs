//! Who may use compute cores, and the command that admits a user whom the driver refuses.

use std::ffi::CStr;
use std::mem::MaybeUninit;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The group that the packages create.
pub const GROUP: &str = "tacet";
/// The driver's parameter `group` has this value if no group is admitted.
pub const NO_GROUP: u32 = u32::MAX;
/// The folder with the driver's parameters, in both modes.
pub const PARAMETERS: &str = "/sys/module/decouple/parameters";

type LookUp<T> = unsafe extern "C" fn(u32, *mut T, *mut libc::c_char, usize, *mut *mut T) -> libc::c_int;

/// The name of a user or a group, or else its number. `look_up` is `getpwuid_r` or `getgrgid_r`.
fn name_of<T>(number: u32, look_up: LookUp<T>, name: fn(&T) -> *mut libc::c_char) -> String {
    let (mut entry, mut room, mut found) = (MaybeUninit::uninit(), vec![0; 1 << 20], std::ptr::null_mut());
    // SAFETY: the call writes only to these three. It sets `found` to the filled entry, whose strings lie in `room`.
    let name = unsafe {
        look_up(number, entry.as_mut_ptr(), room.as_mut_ptr(), room.len(), &raw mut found);
        found.as_ref().map(|entry| crate::name::escape(CStr::from_ptr(name(entry)).to_bytes()))
    };
    name.unwrap_or_else(|| number.to_string())
}

fn words(user: &str, group: Option<&str>) -> String {
    match group {
        Some(group) => format!(
            "only root and the group {group} may use compute cores: root admits you by `usermod -aG {group} {user}`; \
             then log in again"
        ),
        None => format!(
            "only root may use compute cores: root admits you by `groupadd -f {GROUP} && usermod -aG {GROUP} {user} && \
             tacet on --if-needed`; then log in again"
        ),
    }
}

/// The message for the calling user, whom the driver has refused.
pub(crate) fn refusal() -> String {
    let group = std::fs::read_to_string(format!("{PARAMETERS}/group")).ok().and_then(|text| text.trim().parse().ok());
    let group = group.filter(|group| *group != NO_GROUP);
    let group = group.map(|group| name_of(group, libc::getgrgid_r, |group| group.gr_name));
    // SAFETY: only returns a number.
    words(&name_of(unsafe { libc::getuid() }, libc::getpwuid_r, |user| user.pw_name), group.as_deref())
}

/// True if the driver has let this process open its device. Only root can tell that of other users.
pub fn is_admitted(process: libc::pid_t) -> bool {
    let device = Path::new(crate::abi::DEVICE);
    let number = |file: &Path| file.metadata().ok().map(|data| data.rdev());
    let is_device = |link: &Path| {
        // The link of a descriptor of O_PATH has no rights, and the driver has not seen its opening.
        link.symlink_metadata().is_ok_and(|data| data.mode() & 0o600 != 0)
            && link.read_link().is_ok_and(|file| file == device)
            && number(link) == number(device)
    };
    std::fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten().any(|link| is_device(&link.path()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_refusal_has_the_command_that_admits_the_user() {
        assert_eq!(name_of(0, libc::getpwuid_r, |user| user.pw_name), "root");
        assert_eq!(name_of(61_001, libc::getgrgid_r, |group| group.gr_name), "61001");
        assert!(words("anna", Some("hpc")).contains("`usermod -aG hpc anna`"));
        assert!(words("anna", None).contains("`groupadd -f tacet && usermod -aG tacet anna && tacet on --if-needed`"));
    }
}
