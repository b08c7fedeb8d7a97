//! Puts the processors' microcode into the boot archive, from the folders of Debian's intel-microcode and amd64-microcode.

use crate::archive::{self, Entry};
use crate::support::cache::{Cache, Key, sorted_names};
use anyhow::{Result, ensure};
use fs_err as fs;
use std::path::{Path, PathBuf};

/// The makers' folders, with the names that the microkernel looks for.
const MAKERS: [(&str, &str); 2] = [("intel-ucode", "GenuineIntel.bin"), ("amd-ucode", "AuthenticAMD.bin")];

/// For each maker one file, in which all of its files follow each other.
pub fn read(folder: &Path) -> Result<Vec<Entry>> {
    let mut entries = Vec::new();
    for (maker, name) in MAKERS.map(|(maker, name)| (folder.join(maker), name)) {
        let names = if maker.is_dir() { sorted_names(&maker)? } else { Vec::new() };
        // Beside AMD's files lie their signatures and a README.
        let files = names.iter().filter(|name| !name.ends_with(".asc") && !name.starts_with("README"));
        let content = files.map(|name| fs::read(maker.join(name))).collect::<Result<Vec<_>, _>>()?.concat();
        entries.extend((!content.is_empty()).then(|| Entry::file(name, 0o644, content)));
    }
    ensure!(
        !entries.is_empty(),
        "{} has no files in intel-ucode or amd-ucode: install intel-microcode or amd64-microcode, and name /lib/firmware",
        folder.display()
    );
    Ok(entries)
}

/// A copy of the archive with the microcode.
pub fn add(cache: &Cache, archive: &Path, folder: &Path) -> Result<PathBuf> {
    let mut key = Key::new("microcode 1").path(archive)?;
    for maker in MAKERS.map(|(maker, _)| folder.join(maker)).iter().filter(|maker| maker.is_dir()) {
        key = key.path(maker)?;
    }
    let stage = cache.stage("microcode", &key.finish(), |out| {
        let mut bytes = fs::read(archive)?;
        archive::add(&mut bytes, &read(folder)?);
        Ok(fs::write(out.join("tacet.cpio"), bytes)?)
    })?;
    Ok(stage.join("tacet.cpio"))
}

#[test]
fn a_makers_files_follow_each_other_without_their_signatures() {
    let folder = tempfile::tempdir().unwrap();
    assert!(read(folder.path()).is_err_and(|error| error.to_string().contains("install intel-microcode")));
    fs::create_dir(folder.path().join("amd-ucode")).unwrap();
    for name in ["b.bin", "a.bin", "a.bin.asc", "README"] {
        fs::write(folder.path().join("amd-ucode").join(name), name).unwrap();
    }
    let [entry] = &read(folder.path()).unwrap()[..] else { panic!("one maker has files") };
    assert_eq!((entry.name.as_str(), entry.content.as_slice()), ("AuthenticAMD.bin", &b"a.binb.bin"[..]));
}
