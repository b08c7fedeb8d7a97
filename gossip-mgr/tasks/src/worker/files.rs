//! The files of a graph's task, before and after an attempt.

use std::collections::HashMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};

use super::wire::Job;
use crate::digest::Digest;
use crate::results::line::Files;
use crate::stamps::{Stamper, revision};

/// The revisions of the files that are at or below a job's outputs.
pub type Revisions = HashMap<PathBuf, Digest>;

fn revisions(job: &Job, stamper: &Stamper) -> Revisions {
    let files = job.outputs.iter().flat_map(|output| stamper.files(output));
    // A task may renew a symbolic link, or write through it.
    let of =
        |file: &Path| Some(Digest::of([revision(&file.metadata().ok()?), revision(&file.symlink_metadata().ok()?)]));
    files.filter_map(|file| of(&file).map(|revision| (file, revision))).collect()
}

/// Removes the outputs of earlier attempts, makes the directories of the outputs, and stamps the inputs.
///
/// # Errors
/// If a file cannot be removed or read, or a directory cannot be made.
pub fn prepare(job: &Job, stamper: &Stamper, files: &mut Files) -> anyhow::Result<Revisions> {
    for output in &job.remove {
        match fs::remove_file(output) {
            // A directory stays: it may have more in it than this task's files.
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::IsADirectory) => {}
            removed => removed.with_context(|| format!("cannot remove {output} of an earlier attempt"))?,
        }
    }
    for directory in job.outputs.iter().filter_map(|output| Path::new(output).parent()) {
        fs::create_dir_all(directory).with_context(|| format!("cannot make {}", directory.display()))?;
    }
    for input in &job.inputs {
        files.read.insert(input.clone(), stamper.stamp(input).with_context(|| format!("cannot read {input}"))?);
    }
    Ok(revisions(job, stamper))
}

/// Whether a file is in an output directory. The files behind a link to a directory are somebody else's.
fn is_in_output(job: &Job, file: &Path) -> bool {
    let mut above = file.ancestors().skip(1).take_while(|directory| !directory.is_symlink());
    above.any(|directory| job.outputs.iter().any(|output| Path::new(output) == directory))
}

/// Stamps the files that the attempt has written.
///
/// # Errors
/// If the attempt has not made one of its outputs.
pub fn collect(job: &Job, stamper: &Stamper, before: &Revisions, files: &mut Files) -> anyhow::Result<()> {
    files.consumed = job.inputs.iter().filter(|input| !Path::new(input).exists()).cloned().collect();
    for (file, revision) in revisions(job, stamper) {
        if let Some(path) = file.to_str().filter(|_| before.get(&file) != Some(&revision)) {
            files.made.insert(path.into(), stamper.stamp(path).with_context(|| format!("cannot read {path}"))?);
            // A consumed input may have been moved here, and then has no other copy.
            if !before.contains_key(&file) && files.consumed.is_empty() && is_in_output(job, &file) {
                files.created.push(path.into());
            }
        }
    }
    for output in &job.outputs {
        let file = stamper.metadata(output).with_context(|| format!("it has not made {output}"))?;
        ensure!(
            !file.is_file() || files.made.contains_key(output),
            "it has not made {output}: that file was there before. Remove the file, or take it out of `outputs`"
        );
    }
    Ok(())
}
