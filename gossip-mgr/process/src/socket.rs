//! The files of Unix sockets. Only one that nobody uses any more is removed.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

/// Removes a socket's file at the end, if it is still the same.
#[derive(Debug)]
pub struct SocketFile {
    path: PathBuf,
    inode: u64,
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if fs::symlink_metadata(&self.path).is_ok_and(|file| file.file_type().is_socket() && file.ino() == self.inode) {
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Listens at `path`, for those whom `mode` admits. A socket that a killed process left there is replaced, nothing else.
///
/// # Errors
/// If another process listens there, if something else is there, or if the system refuses.
pub fn listen(path: &Path, mode: u32) -> io::Result<(UnixListener, SocketFile)> {
    remove_stale(path)?;
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, Permissions::from_mode(mode))?;
    Ok((listener, SocketFile { path: path.into(), inode: fs::symlink_metadata(path)?.ino() }))
}

fn remove_stale(path: &Path) -> io::Result<()> {
    let taken = |what: &str| Err(io::Error::other(format!("{what}: choose another place, or move it away")));
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
        Ok(file) if !file.file_type().is_socket() => return taken("a file is there that is no socket"),
        Ok(_) => {}
    }
    match UnixStream::connect(path) {
        Ok(_) => Err(io::Error::new(ErrorKind::AddrInUse, "another gossip-mgr answers there")),
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => fs::remove_file(path),
        Err(error) => taken(&format!("a socket of something else is there ({error})")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listened(path: &Path) -> Result<(UnixListener, SocketFile), String> {
        listen(path, 0o600).map_err(|error| error.to_string())
    }

    #[test]
    fn only_a_socket_that_nobody_listens_at_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("s");
        // Dropping the listener leaves the file, as a kill does.
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        let (_listener, guard) = listened(&path).unwrap();
        assert!(listened(&path).unwrap_err().contains("another gossip-mgr answers"));
        drop(guard);
        assert!(!path.exists());

        let datagrams = std::os::unix::net::UnixDatagram::bind(&path).unwrap();
        assert!(listened(&path).unwrap_err().contains("of something else"));
        assert!(path.exists());
        drop(datagrams);
    }

    #[test]
    fn a_file_or_folder_at_its_place_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("precious");
        std::fs::write(&file, "data").unwrap();
        for path in [file.as_path(), dir.path()] {
            assert!(listened(path).unwrap_err().contains("is no socket"), "{}", path.display());
        }
        let link = dir.path().join("link");
        std::os::unix::fs::symlink(&file, &link).unwrap();
        assert!(listened(&link).unwrap_err().contains("is no socket"));
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "data");
    }

    #[test]
    fn at_the_end_another_file_at_its_place_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("s");
        let (_listener, guard) = listened(&path).unwrap();
        std::fs::rename(&path, dir.path().join("moved")).unwrap();
        std::fs::write(&path, "data").unwrap();
        drop(guard);
        assert!(path.exists());
    }
}
