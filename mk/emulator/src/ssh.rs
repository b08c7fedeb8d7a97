//! The way into an emulated machine by ssh. Every user of the host reaches the machine's port, so sshd takes only a key
//! that lies in the owner's cache.

use crate::job::quoted;
use anyhow::{Context, Result, ensure};
use fs_err as fs;
use mk_build::support::cache::Cache;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::process::Command;

#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub struct Key {
    file: PathBuf,
    /// In Base64.
    public: String,
}

impl Key {
    /// Makes the key of this cache's machines, or finds it made.
    pub fn of(cache: &Cache) -> Result<Self> {
        let _lock = cache.lock("ssh")?;
        let file = cache.private_work("ssh")?.join("key");
        let mut command = Command::new("ssh-keygen");
        if !file.exists() {
            let status = command.args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(&file).status();
            ensure!(status.context("cannot run ssh-keygen (openssh-client)")?.success(), "ssh-keygen made no key");
        }
        let line = fs::read_to_string(file.with_extension("pub"))?;
        Ok(Self { file, public: line.split(' ').nth(1).context("ssh-keygen wrote no public key")?.to_owned() })
    }

    /// The word of the kernel's command line with which tacet-init starts sshd for this key.
    pub fn word(&self) -> String {
        format!("tacet_key={}", self.public)
    }

    /// The options of ssh that offer this key alone.
    pub fn options(&self) -> [String; 4] {
        ["-o".into(), "IdentitiesOnly=yes".into(), "-i".into(), self.file.display().to_string()]
    }

    /// The command for a user.
    pub fn login(&self, port: u16) -> String {
        format!("ssh -i {} -p {port} root@127.0.0.1", quoted(&self.file.to_string_lossy()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    #[cfg_attr(not(feature = "tool-tests"), ignore = "needs OpenSSH")]
    fn each_cache_keeps_a_key_that_only_its_owner_can_read() {
        let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let [one, again, other] = [0, 0, 1].map(|at| Key::of(&Cache::new(folders[at].path())).unwrap());
        assert!(one == again && one.word() != other.word());
        assert_eq!(fs::metadata(one.file.parent().unwrap()).unwrap().permissions().mode() & 0o777, 0o700);
    }
}
