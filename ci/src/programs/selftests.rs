//! Linux's own self-tests must give the same results decoupled as without the module.

use crate::harness::script::Script;
use crate::harness::suite::Run;
use crate::harness::tally::Tally;
use anyhow::Result;
use fs_err as fs;
use mk_build::selftests;
use mk_build::support::cache::sorted_names;
use mk_emulator::job::{self, Job, JobFile};
use mk_emulator::kvm;
use mk_emulator::qemu::{CPU, Machine, Payload};
use std::time::Duration;

const FOLDER: &str = "linux-guest-patches/tests/selftests";

fn rows(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.starts_with('#'))
}

/// The job's files; `None` if the filter leaves no test.
fn files(run: &Run) -> Result<Option<Vec<JobFile>>> {
    let (builder, folder) = (&run.builder, run.builder.tree().root().join(FOLDER));
    let list = fs::read_to_string(folder.join("list"))?;
    let tests = rows(&list).filter_map(|row| row.split_once(' ')).filter(|(tier, _)| run.is_whole || *tier == "quick");
    let tests: Vec<_> = tests.collect();
    let chosen = tests.iter().filter(|(tier, test)| run.wants(test) || run.filter == Some(tier));
    let chosen: String = chosen.map(|(_, test)| format!("{test}\n")).collect();
    if chosen.is_empty() {
        return Ok(None);
    }
    let mut programs: Vec<&str> = tests.iter().filter_map(|(_, test)| test.split(' ').nth(1)).collect();
    programs.sort_unstable();
    programs.dedup();
    let built = selftests::build(builder.cache(), &folder.join("build.sh"), &programs)?;
    let mut files = vec![
        ("chosen".to_owned(), chosen.into_bytes()),
        builder.compile_c("children.so", FOLDER, ["-shared", "-fPIC", "children.c"])?,
        ("decouple.ko".to_owned(), fs::read(builder.module()?)?),
    ];
    for name in ["compare.sh", "differences"] {
        files.push((name.to_owned(), fs::read(folder.join(name))?));
    }
    for name in sorted_names(&built)? {
        files.push((name.clone(), fs::read(built.join(name))?));
    }
    Ok(Some(files))
}

pub fn run(run: &Run, tally: &mut Tally) -> Result<()> {
    let Some(files) = files(run)? else { return Ok(()) };
    let script = Script::default().step("compare", "sh compare.sh");
    // Switch SMAP off. With it a far return of sysret_ss_attrs ends in an oops in QEMU, also without the module.
    let emulated = format!("{CPU},-smap,{}", crate::boot_mode::health::INTEL);
    let extra = ["-smp", "cores=3,threads=2", "-cpu", if kvm::is_chosen() { kvm::cpu() } else { &emulated }];
    let machine = Machine { extra: extra.map(Into::into).into(), ..Machine::new(6, "1G") };
    let kernel = &run.builder.vendor_with_workaround()?;
    let machine = run.shortcuts().machine(&machine);
    let system = Payload::Vendor { kernel, arguments: "tsc=reliable mitigations=off oops=panic" };
    let image = run.builder.vendor_image_with(&[])?;
    let files = script.with_files(&files);
    let job = Job {
        words: &run.shortcuts().words(""),
        ..Job::new(&machine, system, &image, &files, Duration::from_secs(3600))
    };
    script.read(&job::succeed(&job, "selftests")?, "selftests", &|_| true, tally);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use mk_build::support::tree::Tree;

    #[test]
    fn the_manual_names_each_allowed_difference() {
        let root = Tree::find(&[]).unwrap().root().to_owned();
        for row in rows(&fs::read_to_string(root.join(FOLDER).join("differences")).unwrap()) {
            let [_, _, page, words] = row.split('\t').collect::<Vec<_>>()[..] else {
                panic!("not four columns: {row}")
            };
            assert!(fs::read_to_string(root.join("docs").join(page)).unwrap().contains(words), "{page} lacks: {words}");
        }
    }
}
