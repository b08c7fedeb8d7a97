//! mk's own Debian 12, in the cache. A verb that builds or boots starts mk again inside it, by the scripts of mk/root.
//! The checkout, the cache and the user's folders have the same paths there.

use crate::support::cache::{Cache, FOR_HOST, Key};
use crate::support::progress::Step;
use crate::support::tree::Tree;
use crate::support::{clean, setup};
use anyhow::{Context, Result, ensure};
use fs_err as fs;
use std::collections::BTreeSet;
use std::env;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Only mk's Debian has this file, which names its folder.
const MARK: &str = "/etc/tacet-root";
/// The file of the root that lists the packages of all complete installations.
const INSTALLED: &str = "installed";

pub fn is_inside() -> bool {
    Path::new(MARK).exists()
}

/// The same checkout for builds by the host's compilers, whose results must not meet those of mk's Debian.
pub fn for_host(tree: &Tree) -> Tree {
    Tree::at(tree.root(), &if is_inside() { tree.cache().into() } else { tree.cache().join(FOR_HOST) })
}

fn script(tree: &Tree, name: &str) -> Command {
    let mut command = Command::new("sh");
    command.arg(tree.root().join("mk/root").join(name));
    command.env("TACET_TREE", tree.root()).env("TACET_CACHE", tree.cache());
    command.envs(tree.built("").map(|built| ("TACET_BUILT", built)));
    command
}

/// Refuses a host on which mk's Debian cannot work, with the remedies. Returns whether the mirror is new to the cache.
pub fn check_host(tree: &Tree) -> Result<bool> {
    let mut command = script(tree, "check");
    let output = command.arg("debian").args((!tree.is_packaged()).then_some("compiler")).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim().trim_start_matches("mk: "));
    Ok(!output.stdout.is_empty())
}

/// The folder of the Debian that this mk runs in, or else of the cache's.
fn find(tree: &Tree, cache: &Cache) -> Result<PathBuf> {
    if is_inside() {
        return Ok(fs::read_to_string(MARK)?.trim_end().into());
    }
    let has_new_mirror = check_host(tree)?;
    let root = cache.stage("root", &Key::new("root 1").finish(), |out| {
        // A cache without a Debian may have these work folders from the host's compilers. cargo and ninja would not notice.
        clean::empty(tree.cache(), "trees").and(clean::empty(tree.cache(), "qemu-tree"))?;
        let mut step = Step::begin(cache, "the core of mk's Debian", 15)?;
        step.run(script(tree, "fetch").arg(out), "the download of Debian")?;
        step.done();
        Ok(())
    })?;
    if has_new_mirror {
        // All packages then count as missing, until an installation has fetched that mirror's lists.
        fs::write(root.join(INSTALLED), "")?;
    }
    Ok(root)
}

/// Renews apt's lists, and installs or upgrades these packages.
pub fn install(tree: &Tree, packages: &[&str]) -> Result<()> {
    let cache = Cache::new(tree.cache());
    let root = find(tree, &cache)?;
    let _lock = cache.lock("root")?;
    let mut step = Step::begin(&cache, &format!("{} packages for mk's Debian", packages.len()), 180)?;
    step.run(script(tree, "install").arg(&root).args(packages), "apt")?;
    step.done();
    let before = fs::read_to_string(root.join(INSTALLED)).unwrap_or_default();
    let all = BTreeSet::from_iter(before.lines().chain(packages.iter().copied()));
    fs::write(root.join("installed.new"), Vec::from_iter(all).join("\n"))?;
    Ok(fs::rename(root.join("installed.new"), root.join(INSTALLED))?)
}

/// Reads the path of a file to copy. Inside mk's Debian a path of the host's /usr, /etc or /var would name another file.
pub fn visible_path(text: &str) -> Result<PathBuf> {
    // The verb tells of a file that does not exist.
    let Ok(path) = fs::canonicalize(text) else { return Ok(text.into()) };
    let is_replaced = |folder: &Path| ["/usr", "/etc", "/var"].iter().any(|own| folder.starts_with(own));
    let kept = [env::current_dir().ok(), env::home_dir(), Some("/var/tmp".into())];
    let is_kept = kept.iter().flatten().any(|folder| is_replaced(folder) && path.starts_with(folder));
    ensure!(
        is_inside() || !is_replaced(&path) || is_kept,
        "mk's Debian has its own /usr, /etc and /var: copy it to your home"
    );
    Ok(text.into())
}

/// Returns only inside mk's Debian, which then has these packages. With `no_install` a missing one is an error.
pub fn enter(tree: &Tree, packages: &[&str], no_install: bool) -> Result<()> {
    let cache = Cache::new(tree.cache());
    let root = find(tree, &if no_install { cache.without_builds() } else { cache.clone() })?;
    let installed = fs::read_to_string(root.join(INSTALLED)).unwrap_or_default();
    let mut missing = BTreeSet::from_iter(packages.iter().copied().chain(setup::list("always")));
    missing.retain(|name| !installed.lines().any(|other| other == *name));
    if let missing @ [_, ..] = &Vec::from_iter(missing)[..] {
        ensure!(!no_install, "--no-install was given, and mk's Debian lacks {}", missing.join(" "));
        install(tree, missing)?;
    }
    if is_inside() {
        // The lock keeps this program's copy from being removed while it runs.
        let own = env::current_exe()?.with_file_name("");
        std::mem::forget((own.file_name().and_then(|key| cache.find("program", key.to_str()?)), cache));
        return Ok(());
    }
    let program = copy_program(tree, &cache, &root)?;
    Err(script(tree, "enter").arg(root).arg(program).args(env::args_os().skip(1)).exec()).context("cannot run sh")
}

/// This program was linked with the host's C library, which may be newer than Debian's. So its copy brings that library along.
fn copy_program(tree: &Tree, cache: &Cache, root: &Path) -> Result<PathBuf> {
    let (own, all) = (env::current_exe()?, cache.work("program")?);
    let name = own.file_name().context("a program has a name")?;
    let key = Key::new("program 1").text(&format!("{own:?} {:?} {all:?}", fs::metadata(&own)?.modified()?)).finish();
    let copied = cache.stage("program", &key, |out| {
        let libraries = String::from_utf8(Command::new("ldd").arg(&own).output().context("cannot run ldd")?.stdout)?;
        for file in libraries.split_whitespace().filter(|word| word.starts_with('/')).map(Path::new).chain([&*own]) {
            fs::copy(file, out.join(file.file_name().context("a library has a name")?))?;
        }
        tree.built("").map(|built| fs::os::unix::fs::symlink(built, out.join("built"))).transpose()?;
        let mut command = script(tree, "enter");
        command.arg(root).args(["patchelf", "--force-rpath", "--set-rpath", "$ORIGIN", "--set-interpreter"]);
        let output = command.arg(all.join(&key).join("ld-linux-x86-64.so.2")).arg(out.join(name)).output()?;
        ensure!(output.status.success(), "cannot enter its Debian: {}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(())
    })?;
    Ok(copied.join(name))
}
