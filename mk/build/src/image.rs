//! The image: Debian's base with the project's programs, scripts and settings put in by debugfs, which needs no privilege.

use crate::support::cache::{Cache, Key, sorted_names};
use crate::support::disk;
use crate::support::progress::Step;
use crate::support::tree::Tree;
use crate::tools::Tools;
use anyhow::{Context, Result, bail};
use fs_err as fs;
use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Makes the image, or finds it made. `modules` are those of Linux for Tacet.
pub fn build(tree: &Tree, cache: &Cache, base: &Path, tools: &Tools, modules: Option<&Path>) -> Result<PathBuf> {
    let files = own_files(tree, tools, modules)?;
    let mut key = Key::new("image 3").text(&base.to_string_lossy());
    for (source, place) in &files {
        key = key.text(place).path(source)?;
    }
    let folder = cache.stage("image", &key.finish(), |out| {
        let mut step = Step::begin(cache, "image", 10)?;
        let image = out.join("image.ext4");
        disk::copy(base, &image)?;
        put(&mut step, &files, &image)?;
        step.done();
        Ok(())
    })?;
    Ok(folder.join("image.ext4"))
}

/// Gives a disk that was made of an older image the programs of this one. Other files stay, settings too: all
/// happens in a copy, which then takes the disk's place.
pub fn renew(tree: &Tree, cache: &Cache, tools: &Tools, modules: Option<&Path>, disk: &Path) -> Result<()> {
    let mut files = programs(tree, tools)?;
    if let Some(modules) = modules {
        below(modules, "/usr/lib/modules", &mut files)?;
    }
    let mut step = Step::begin(cache, "this release's programs for the disk", 10)?;
    let new = disk.with_extension("renewed");
    disk::copy(disk, &new)?;
    // A machine that was switched off leaves a journal, which debugfs does not read. Status 1: that was done.
    let mut command = Command::new("sh");
    command.args(["-c", "/sbin/e2fsck -p \"$0\" || [ $? = 1 ]"]).arg(&new);
    step.run(&mut command, "the check of the disk's file system")?;
    put(&mut step, &files, &new)?;
    fs::rename(new, disk)?;
    step.done();
    Ok(())
}

/// Our programs with their places, and what they need: all of our files but settings, which the user may have changed.
pub fn programs(tree: &Tree, tools: &Tools) -> Result<Vec<(PathBuf, String)>> {
    let mut files = own_files(tree, tools, None)?;
    files.retain(|(_, place)| !place.starts_with("/etc/"));
    Ok(files)
}

/// Puts files into a file system, in place of those that are there.
fn put(step: &mut Step, files: &[(PathBuf, String)], image: &Path) -> Result<()> {
    let commands = image.with_extension("debugfs");
    fs::write(&commands, script(files)?)?;
    let mut command = Command::new("/sbin/debugfs");
    command.args(["-w", "-f"]).arg(&commands).arg(image);
    step.run(&mut command, "the installation of the programs into the image")?;
    fs::remove_file(commands)?;
    check(image, files)
}

/// Every file of this project with its place in the image.
fn own_files(tree: &Tree, tools: &Tools, modules: Option<&Path>) -> Result<Vec<(PathBuf, String)>> {
    let mut files: Vec<(PathBuf, String)> = tools.files().map(|(path, place)| (path, place.to_owned())).collect();
    for header in [
        "decouple/include/decouple.h",
        "fwq/mpi/fwq.h",
        "gossip-mgr/app/include/gossip.h",
        "gossip-mgr/app/include/gossip_omp.h",
    ] {
        let path = tree.root().join(header);
        let name = path.file_name().context("a header has a name")?.to_string_lossy().into_owned();
        files.push((path, format!("/usr/local/include/{name}")));
    }
    for (name, folder) in [("gossip-mgr.service", "/usr/lib/systemd/system"), ("gossip-slurm-hook", "/usr/local/sbin")]
    {
        files.push((tree.root().join("gossip-mgr/dist").join(name), format!("{folder}/{name}")));
    }
    for folder in ["decouple/node", "mk/image/files"] {
        below(&tree.root().join(folder), "", &mut files)?;
    }
    if let Some(modules) = modules {
        below(modules, "/usr/lib/modules", &mut files)?;
    }
    Ok(files)
}

fn below(folder: &Path, place: &str, files: &mut Vec<(PathBuf, String)>) -> Result<()> {
    for name in sorted_names(folder)? {
        let path = folder.join(&name);
        let place = format!("{place}/{name}");
        // The links `build` and `source` lead into the kernel tree, which is not in the image.
        if path.is_symlink() {
            continue;
        }
        if path.is_dir() {
            below(&path, &place, files)?;
        } else {
            files.push((path, place));
        }
    }
    Ok(())
}

/// The commands for debugfs. It continues after an error, for example when a folder exists already
/// or when a file to be replaced does not, so the result is checked afterwards.
fn script(files: &[(PathBuf, String)]) -> Result<String> {
    let mut folders = BTreeSet::new();
    for (_, place) in files {
        let mut parent = Path::new(place).parent();
        while let Some(folder) = parent.filter(|folder| *folder != Path::new("/")) {
            folders.insert(folder.to_owned());
            parent = folder.parent();
        }
    }
    let mut script = String::new();
    for folder in folders {
        script.push_str(&format!("mkdir {}\n", folder.display()));
    }
    for (source, place) in files {
        let mode =
            fs::metadata(source).with_context(|| format!("cannot read {}", source.display()))?.permissions().mode();
        // The user's umask must not reach the image. debugfs reads octal numbers as C does.
        let mode = if mode & 0o100 == 0 { "0100644" } else { "0100755" };
        script.push_str(&format!("rm {place}\nwrite \"{}\" {place}\n", source.display()));
        script.push_str(&format!("sif {place} mode {mode}\nsif {place} uid 0\nsif {place} gid 0\n"));
    }
    Ok(script)
}

fn check(image: &Path, files: &[(PathBuf, String)]) -> Result<()> {
    for (source, place) in files {
        let output = Command::new("/sbin/debugfs").args(["-R", &format!("cat {place}")]).arg(image).output()?;
        if output.stdout != fs::read(source)? {
            bail!("debugfs did not put {place} into {}: is the image full?", image.display());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn content(image: &Path, place: &str) -> String {
        let output = Command::new("/sbin/debugfs").args(["-R", &format!("cat {place}")]).arg(image).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    }

    #[test]
    fn the_files_of_a_private_checkout_are_for_all_users() {
        let folder = tempfile::tempdir().unwrap();
        let [image, source, commands] = ["disk", "program", "commands"].map(|name| folder.path().join(name));
        fs::write(&source, "").unwrap();
        fs::set_permissions(&source, std::fs::Permissions::from_mode(0o700)).unwrap();
        fs::write(&commands, script(&[(source, "/program".into())]).unwrap() + "stat /program\n").unwrap();
        assert!(Command::new("/sbin/mke2fs").arg("-q").arg(&image).arg("1M").output().unwrap().status.success());
        let output = Command::new("/sbin/debugfs").arg("-wf").args([&commands, &image]).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        assert!(text.contains("Mode:  0755"), "{text}");
    }

    #[test]
    fn a_kept_disk_gets_new_programs_and_keeps_its_data() {
        let folder = tempfile::tempdir().unwrap();
        let cache = Cache::new(&folder.path().join("cache"));
        let (root, image) = (folder.path().join("root"), folder.path().join("disk.ext4"));
        for (place, text) in [
            ("usr/local/bin/decouple", "an older release's"),
            ("usr/local/sbin/tacet", "an older release's"),
            ("etc/hostname", "the user's"),
            ("root/data", "the user's"),
        ] {
            fs::create_dir_all(root.join(place).parent().unwrap()).unwrap();
            fs::write(root.join(place), text).unwrap();
        }
        let mut command = Command::new("/sbin/mke2fs");
        command.args(["-q", "-t", "ext4", "-d"]).arg(&root).arg(&image).arg("64M");
        assert!(command.status().unwrap().success());
        let tools = Tools { folder: folder.path().join("tools"), has_manager: true, left_out: &[] };
        fs::create_dir(&tools.folder).unwrap();
        for (path, _) in tools.files() {
            fs::write(path, "this release's").unwrap();
        }

        let tree = Tree::find(&[]).unwrap();
        renew(&tree, &cache, &tools, None, &image).unwrap();

        assert_eq!(content(&image, "/usr/local/bin/decouple"), "this release's");
        assert_eq!(content(&image, "/usr/local/sbin/tacet"), "this release's");
        assert_eq!(content(&image, "/etc/hostname"), "the user's");
        assert_eq!(content(&image, "/root/data"), "the user's");
        let checked = Command::new("/sbin/e2fsck").args(["-fn"]).arg(&image).output().unwrap();
        assert!(checked.status.success(), "{}", String::from_utf8_lossy(&checked.stdout));
    }
}
