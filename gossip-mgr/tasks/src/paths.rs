//! One spelling for each path of a graph. `canonicalize` cannot do this, because most outputs do not exist yet.

use std::path::{Component, Path, PathBuf};

/// Linux follows as many symbolic links in one path.
const MAX_LINKS: u32 = 40;

/// The absolute path without `.`, `..` and symbolic links. A link stays if `is_output` says that a task makes it.
pub fn resolve(base: &Path, path: &Path, is_output: &impl Fn(&Path) -> bool) -> PathBuf {
    let mut resolved = base.to_owned();
    walk(&mut resolved, path, is_output, &mut 0);
    resolved
}

fn walk(at: &mut PathBuf, path: &Path, is_output: &impl Fn(&Path) -> bool, links: &mut u32) {
    for part in path.components() {
        match part {
            Component::CurDir => {}
            Component::ParentDir => drop(at.pop()),
            _ => {
                at.push(part);
                if *links < MAX_LINKS
                    && !is_output(at)
                    && let Ok(target) = at.read_link()
                {
                    *links += 1;
                    at.pop();
                    walk(at, &target, is_output, links);
                }
            }
        }
    }
}

/// A resolved path as it is stored. Paths below `base` are relative, so that a study can be moved.
pub fn stored(base: &Path, path: &Path) -> String {
    if path == base { ".".into() } else { path.strip_prefix(base).unwrap_or(path).to_string_lossy().into_owned() }
}
