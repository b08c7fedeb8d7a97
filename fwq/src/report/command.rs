//! The command line of `fwq report` and `mk report`. It finds the source of each path.

use super::folder::output_folder;
use super::page::{self, PAGE};
use super::slowdown::{self, Extent};
use super::{account, benches, machines, meter, recordings, rows};
use anyhow::{Result, bail, ensure};
use std::io::Read;
use std::path::{Path, PathBuf};

#[derive(clap::Args)]
#[command(after_help = "\
Recordings make one curve for each folder and system, and one more for the decoupled runs. All must have the same --work and \
--samples. `fwq report` and `mk report` are the same command.

Examples:
  fwq report stock/*.json tuned/*.json --out figures     recordings of mpi-fwq --json
  fwq report account/job-4711                            the account of a job
  fwq report before after                                two reports of tacet noise
  fwq report out/fwq-20261121-060000                     a folder of mk fwq or mk bench")]
pub struct Arguments {
    /// Recordings of `mpi-fwq --json`; files of `decouple --account`; reports of `tacet noise`; or the results of `mk fwq` or `mk bench`, of any release
    #[arg(required = true, value_name = "FOLDER|FILE")]
    paths: Vec<PathBuf>,
    /// A new or empty folder for the report [default: out/report-DATE]. A folder of mk gets its own page anew
    #[arg(long)]
    out: Option<PathBuf>,
    #[command(flatten)]
    extent: Extent,
}

const DATA: &str = "report.json";

/// Whether a file has this text near its begin, where each format has its name.
fn begins_with(path: &Path, text: &str) -> bool {
    let mut start = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(256).read_to_end(&mut start));
    read.is_ok() && String::from_utf8_lossy(&start).contains(&format!("\"{text}\""))
}

impl Arguments {
    /// Writes the report, and returns the text for the terminal. `reports` gives the parent of the default folder.
    pub fn run(&self, reports: impl FnOnce() -> Result<PathBuf>) -> Result<String> {
        let out = || output_folder(reports, self.out.as_deref(), "report");
        let data =
            Vec::from_iter(self.paths.iter().map(|path| if path.is_dir() { path.join(DATA) } else { path.clone() }));
        let (text, folder) = match &self.paths[..] {
            paths if let Some(files) = account::files(paths) => {
                let (job, folder) = (decouple_account::job::Job::read(&files)?, out()?);
                (account::write(&job, &folder)?, folder)
            }
            _ if data.iter().all(|file| begins_with(file, "tacet-noise")) => {
                let (rows, folder) = (machines::read(&data)?, out()?);
                (machines::write(&rows, &folder)?, folder)
            }
            [folder] if !folder.is_file() => {
                ensure!(self.out.is_none(), "--out is for files; the page of a folder is written into that folder");
                (show(folder, self.extent)?, folder.clone())
            }
            // A file of `mk bench --json` has any name. The oldest ones name no format, but all begin with an operation.
            [file] if begins_with(file, "tacet-bench") || begins_with(file, "operation") => {
                let (rows, folder) = (benches::of_file(file)?, out()?);
                page::write(&rows, &folder)?;
                (page::text(&rows), folder)
            }
            files => {
                let (comparison, folder) = (recordings::Comparison::read(files)?, out()?);
                comparison.write(&folder)?;
                (comparison.text(), folder)
            }
        };
        Ok(format!("{text}{}\n", folder.join(PAGE).display()))
    }
}

/// Writes the page of a folder of mk anew. Its figures stay as they are.
fn show(folder: &Path, extent: Extent) -> Result<String> {
    if folder.join(slowdown::ROWS).exists() {
        let report = crate::stored::SLOWDOWN.read(&folder.join(slowdown::ROWS))?;
        slowdown::page::write(&report, folder)?;
        return Ok(extent.text(&report) + "\n");
    }
    if folder.join(DATA).exists() {
        let report = meter::Report::read(folder)?;
        report.write_page(folder)?;
        rows::write_csv(&report.rows(), folder)?;
        return Ok(report.table() + "\n");
    }
    let Some(rows) = benches::of_folder(folder)? else {
        bail!("{} has no slowdown.json, {DATA} or {}: name the folder of a measurement", folder.display(), rows::JSON);
    };
    page::write(&rows, folder)?;
    Ok(page::text(&rows))
}

#[cfg(test)]
mod tests {
    use super::*;
    use fs_err as fs;

    #[test]
    fn a_file_of_mk_bench_json_opens_in_each_of_its_forms() {
        let cost =
            |insns| format!(r#"{{"name": "getppid", "core": 0, "median_ns": 7.5, "insns": {insns}, "cores": []}}"#);
        let [vendor, undecoupled, decoupled] = [100, 200, 300].map(cost);
        let linux = format!(
            r#""operation": "getppid", "vendor": {vendor}, "undecoupled": {undecoupled}, "decoupled": {decoupled}"#
        );
        let kernel =
            r#""operation": "call", "median_ns": null, "user": 9, "kernel": 380, "sel4": null, "at_most": 398"#;
        let first = r#"{"system": "Tacet, decoupled", "operation": "old", "median_ns": 5, "instructions": [1.0, 2.5]}"#;
        let (head, boots) = (r#""format": "tacet-bench", "version": 1"#, r#"[{"system": "Tacet", "seconds": [2.5]}]"#);
        let (of_linux, of_kernel) =
            ("boot-mode,,quiet,1,1,getppid,instructions,instructions,300", ",call,instructions,instructions,389");
        for (text, expected) in [
            (
                format!(
                    r#"{{{head}, "operations": [{first}], "linux": [{{{linux}}}], "kernel": [{{{kernel}}}], "boots": {boots}}}"#
                ),
                &[of_linux, of_kernel, "boot,to the first command,s,2.5"][..],
            ),
            (format!("[{{{head}, {linux}}}]"), &[of_linux, "stock,,quiet,1,1,getppid,median time,ns,7.5"]),
            (format!("[{{{kernel}}}]"), &[of_kernel]),
            (
                format!(r#"{{"operations": [{first}], "kernel": [], "boots": []}}"#),
                &[",old,instructions,instructions,3.5"],
            ),
        ] {
            let folder = tempfile::tempdir().unwrap();
            let (file, out) = (folder.path().join("any.json"), folder.path().join("out"));
            fs::write(&file, &text).unwrap();
            let options = Arguments { paths: vec![file.clone()], out: Some(out.clone()), extent: Extent::default() };
            options.run(|| unreachable!()).unwrap();
            let csv = fs::read_to_string(out.join(rows::CSV)).unwrap();
            assert!(expected.iter().all(|row| csv.contains(row)), "{csv}");
            assert_eq!(fs::read_to_string(file).unwrap(), text);
        }
    }

    #[test]
    fn a_page_that_is_written_anew_keeps_the_files_that_a_user_has_edited() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("scale.json"), include_str!("../../tests/released/3cd0ecef.scale.json")).unwrap();
        show(folder.path(), Extent::default()).unwrap();
        let edited = [rows::CSV, page::PAGE, "rows.svg"].map(|name| folder.path().join(name));
        edited.iter().for_each(|file| fs::write(file, "edited").unwrap());
        show(folder.path(), Extent::default()).unwrap();
        for file in edited {
            assert_eq!(fs::read_to_string(file.with_added_extension("~1~")).unwrap(), "edited");
        }
    }

    #[test]
    fn the_files_of_earlier_benches_open_and_stay_as_they_are() {
        let run = r#"{"command": "a", "ranks": 2, "runs": [{"system": "vendor-decoupled", "activity": "storm", "seconds": 1.5}]}"#;
        for (name, text, row) in [
            (
                "scale.json",
                include_str!("../../tests/released/3cd0ecef.scale.json"),
                "whole-cores,,quiet,2,1,./cg,time,ms,597.002998",
            ),
            ("scale.json", include_str!("../../tests/released/f1f471f9.scale.json"), "stock,,quiet,"),
            ("comparison.json", run, "whole-cores,,storm,2,1,a,seconds,s,1.5"),
            (
                "programs.json",
                &format!(r#"{{"programs": [{{"name": "b", "comparison": {run}}}]}}"#),
                ",b,seconds,s,1.5",
            ),
            (
                "imbalance.json",
                r#"[{"system": "vendor", "sharing": [{"ranks_a_core": 4, "seconds": [2.5]}]}]"#,
                "4 on a core,time,s,2.5",
            ),
        ] {
            let folder = tempfile::tempdir().unwrap();
            fs::write(folder.path().join(name), text).unwrap();
            show(folder.path(), Extent::default()).unwrap();
            let csv = fs::read_to_string(folder.path().join(rows::CSV)).unwrap();
            assert!(csv.contains(row), "{csv}");
            assert_eq!(fs::read_to_string(folder.path().join(name)).unwrap(), text);
        }
    }

    #[test]
    fn an_account_gets_a_page_and_a_trace_and_its_programs_name_stays_text() {
        use decouple_account::rank::{Identity, Rank};
        let (folder, out) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let identity =
            |rank| Identity { rank, ranks: Some(3), program: "<b>".into(), host: "<b>".into(), ..Identity::default() };
        (0..2).for_each(|rank| Rank { identity: identity(rank), ..Rank::default() }.write(folder.path()).unwrap());
        let arguments =
            Arguments { paths: vec![folder.path().into()], out: Some(out.path().into()), extent: Extent::default() };
        assert!(arguments.run(|| unreachable!()).unwrap().contains("warning: 1 of 3 ranks are missing"));
        let read = |name| fs::read_to_string(out.path().join(name)).unwrap();
        assert!(
            read(PAGE).contains("&lt;b&gt;")
                && !read(PAGE).contains("<b>")
                && read("trace.json").contains("rank 1: <b> on")
        );
    }

    /// The folder with the report of a released slowdown.json, its page, and the terminal's text.
    fn reopened(released: &str) -> (tempfile::TempDir, String, String) {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join(slowdown::ROWS), released).unwrap();
        let text = show(folder.path(), Extent::default()).unwrap();
        assert_eq!(fs::read_to_string(folder.path().join(slowdown::ROWS)).unwrap(), released);
        let page = fs::read_to_string(folder.path().join(PAGE)).unwrap();
        (folder, page, text)
    }

    #[test]
    fn a_released_report_opens_with_the_figures_of_its_quanta() {
        let (_, page, _) = reopened(include_str!("../../tests/released/ecfa5d44.slowdown.json"));
        assert!(page.contains("1.7 % on the stock kernel") && page.contains("0 to 0.0014 % with Tacet on siblings"));
        assert!(!page.contains("own clock"), "the report has no such figure");
        assert!(page.contains("wakes at once"));
    }

    #[test]
    fn a_report_of_release_5dc8a383_opens_with_the_figures_of_its_own_clock() {
        let (_, page, _) = reopened(include_str!("../../tests/released/5dc8a383.slowdown.json"));
        let words = Vec::from_iter(page.split(['<', '>', ' ']));
        for figure in ["3.4", "0.21", "0.11", "0.011", "0.0041", "4.6", "4.4", "2.2", "0.25", "0.033"] {
            assert!(words.contains(&figure), "{figure}");
        }
        assert!(page.contains("leave out the system calls") && !page.contains("is predicted to lose"));
    }

    #[test]
    fn a_curve_has_one_quantity_and_no_figure_that_means_nothing() {
        let (folder, page, text) = reopened(include_str!("../../tests/released/d9971b8f.slowdown.json"));
        assert!(page.contains("takes 1000 ns to wake") && text.contains(" 8.8? (6.2 to 17)"), "{text}");
        assert!(text.contains("too few events") && !page.contains("9925"), "{text}");
        let read = |name| fs::read_to_string(folder.path().join(name)).unwrap();
        let mut reader = csv::Reader::from_path(folder.path().join("pictures/slowdown.csv")).unwrap();
        let points: Vec<(String, String, u64, f64, f64, f64, String)> =
            reader.deserialize().map(Result::unwrap).collect();
        assert!(
            points.len() > 50
                && points.iter().all(|it| it.4 <= it.3 && it.3 <= it.5 && it.3 < 100.0 && it.6 != "measured")
        );
        assert!(points.array_windows().all(|[one, next]| one.2 > next.2 || one.3 <= next.3), "{points:?}");
        assert!(read("pictures/slowdown-stepsync.csv").contains(",stock kernel,stock kernel,1.49"));
        assert!(read("rows.csv").contains("\ntuned,,daemons,8,1,StepSync,predicted slowdown on 100 ranks,%,"));
    }

    #[test]
    fn reports_of_tacet_noise_yield_their_predictions_and_stay_as_they_are() {
        let (out, released) =
            (tempfile::tempdir().unwrap(), Path::new(env!("CARGO_MANIFEST_DIR")).join("noise/tests/released"));
        let paths = Vec::from(["f1f471f9", "5dc8a383"].map(|name| released.join(name)));
        Arguments { paths, out: Some(out.path().into()), extent: Extent::default() }.run(|| unreachable!()).unwrap();
        let csv = fs::read_to_string(out.path().join("pictures/slowdown.csv")).unwrap();
        assert!(csv.contains("f1f471f9, Linux\",1,") && csv.contains("5dc8a383, decoupled\","), "{csv}");
        assert!(!released.join("5dc8a383").join(PAGE).exists());
    }
}
