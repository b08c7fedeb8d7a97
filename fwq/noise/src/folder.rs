//! The directory of a report.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result, bail};

use crate::report::{DATA, Report};

const PAGE: &str = "report.html";

/// A directory in which this process has created the report's files. Files that stay empty are removed.
pub struct Folder {
    path: PathBuf,
    is_new: bool,
    claimed: Vec<PathBuf>,
}

impl Folder {
    /// Creates the files before the measurement, so that two commands cannot write the same report.
    pub fn claim(given: Option<&Path>) -> Result<Self> {
        let path = given.map_or_else(unused_name, Path::to_owned);
        let problem = format!("cannot write into {}; choose another directory with --out", path.display());
        let mut folder = Folder { is_new: !path.exists(), path, claimed: Vec::new() };
        fs::create_dir_all(&folder.path).context(problem.clone())?;
        for file in [DATA, PAGE].map(|name| folder.path.join(name)) {
            match File::create_new(&file) {
                Ok(_) => folder.claimed.push(file),
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                    bail!("{} exists, and is not overwritten; choose another directory with --out", file.display())
                }
                Err(error) => return Err(error).context(problem),
            }
        }
        Ok(folder)
    }

    pub fn write_data(&self, report: &Report) -> Result<()> {
        Ok(fwq::stored::NOISE.write_compact(&self.path.join(DATA), report)?)
    }

    pub fn write_page(&self, page: &str) -> Result<PathBuf> {
        let path = self.path.join(PAGE);
        fs::write(&path, page).with_context(|| format!("cannot write {}", path.display()))?;
        Ok(path)
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        for file in self.claimed.iter().filter(|file| file.metadata().is_ok_and(|data| data.len() == 0)) {
            let _ = fs::remove_file(file);
        }
        if self.is_new {
            // This fails, as it should, if the directory holds a report.
            let _ = fs::remove_dir(&self.path);
        }
    }
}

fn unused_name() -> PathBuf {
    let date = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
    let name = format!("out/noise-{}", date.replace(['-', ':', 'Z'], "").replace('T', "-"));
    let mut names = std::iter::once(name.clone()).chain((2..).map(|number| format!("{name}-{number}")));
    names.find(|name| !Path::new(name).exists()).expect("the names do not end").into()
}
