//! Access to a machine that starts from a disk or folder made by mk. Other people may start such a
//! machine too, so it has no default password.

use crate::debugfs;
use anyhow::{Context, Result, bail};
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

/// The number of Debian's group `shadow`.
pub const GROUP: u32 = 42;

/// Letters and digits that are not mistaken for one another and have the same keys on common
/// keyboard layouts. There are 28, so a password of 14 has more than 67 bits.
const LETTERS: &[u8; 28] = b"bcdefghijkmnoprstuvx23456789";
const LENGTH: usize = 14;

/// Root's ways in.
pub struct Access<'a> {
    /// Public key for ssh.
    pub key: Option<&'a Path>,
    /// Password for the machine's own screen.
    pub password: &'a str,
}

impl Access<'_> {
    /// The new /etc/shadow for a file system. `file_system` has the form that debugfs takes.
    pub fn shadow(&self, file_system: &str) -> Result<String> {
        set(&String::from_utf8(debugfs::read(file_system, "/etc/shadow")?)?, self.password)
    }
}

/// Chooses a random password.
pub fn choose_password() -> Result<String> {
    // The remainder of a number of 64 bits has no bias that could be measured.
    let letter = |_| getrandom::u64().map(|number| char::from(LETTERS[number as usize % LETTERS.len()]));
    (0..LENGTH).map(letter).collect::<Result<_, _>>().context("the system has no random numbers")
}

/// The content of /etc/shadow with this password for root.
fn set(shadow: &str, password: &str) -> Result<String> {
    let mut command = Command::new("openssl");
    command.args(["passwd", "-6", "-stdin"]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut running = command.spawn().context("cannot run openssl")?;
    running.stdin.take().context("openssl reads nothing")?.write_all(password.as_bytes())?;
    let output = running.wait_with_output()?;
    let hash = String::from_utf8(output.stdout)?;
    let Some(others) = shadow.strip_prefix("root:").and_then(|rest| rest.split_once(':')) else {
        bail!("/etc/shadow does not begin with root");
    };
    if !output.status.success() || !hash.starts_with("$6$") {
        bail!("openssl made no hash of the password");
    }
    Ok(format!("root:{}:{}", hash.trim_end(), others.1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_differ_and_can_be_typed() {
        let [one, other] = [choose_password().unwrap(), choose_password().unwrap()];
        assert!(one != other && one.len() == LENGTH && one.bytes().all(|byte| LETTERS.contains(&byte)));
    }

    #[test]
    #[cfg_attr(not(feature = "tool-tests"), ignore = "needs OpenSSL")]
    fn root_alone_gets_the_password() {
        let shadow = set("root::19000:0:99999:7:::\ndaemon:*:19000::::::\n", "secret").unwrap();
        let (hash, rest) = shadow.strip_prefix("root:").unwrap().split_once(':').unwrap();
        assert_eq!(rest, "19000:0:99999:7:::\ndaemon:*:19000::::::\n");
        let salt = hash.split('$').nth(2).unwrap();
        let again = Command::new("openssl").args(["passwd", "-6", "-salt", salt, "secret"]).output().unwrap();
        assert_eq!(String::from_utf8(again.stdout).unwrap().trim_end(), hash);
    }
}
