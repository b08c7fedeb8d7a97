//! Reads the files of LLNL's FWQ.
//!
//! The serial program writes a file for each thread, with the ticks of one quantum in each line. The versions for MPI and
//! for threads write all ranks into one file: first the clock's rate as each rank has measured it, and then the ticks of
//! each rank below a heading.
//!
//! ```text
//! Speed: process 0, cycles 5200000, seconds 0.002000, GHz 2.600000
//! Process 0 running on CPUs 1
//! 260000
//! ```

use std::path::Path;

use crate::error::{Error, Result};

/// So many quanta do not rise by chance.
const RISING: usize = 10;

fn foreign(path: &Path, line: usize, what: &str) -> Error {
    Error::format(path, line, format!("{what}; only the files of LLNL's FWQ and JSON recordings are read"))
}

/// What a line without a number of ticks tells about its file.
fn explain(line: &str) -> &'static str {
    let is_pair = line.split_whitespace().map(|word| word.parse::<f64>().is_ok()).eq([true, true]);
    match line.trim_start() {
        comment if comment.starts_with("# Frequency") => "this is the head of a file of FTQ",
        comment if comment.starts_with('#') => "this is a comment, as in the files of netgauge and of FTQ",
        _ if is_pair => "there are two columns, as in the files of netgauge and of FTQ",
        _ => "there is no number of ticks",
    }
}

/// The quanta of one rank.
#[derive(Debug, Default, PartialEq)]
pub struct Series {
    /// The rank's CPU, if it was bound to one.
    pub cpu: Option<usize>,
    pub ticks: Vec<u64>,
}

/// The content of one file.
#[derive(Debug, Default, PartialEq)]
pub struct File {
    /// The clock's rate for each rank, if the file tells it.
    pub rates_hz: Vec<f64>,
    /// At least one rank, and all with the same number of quanta.
    pub ranks: Vec<Series>,
}

impl File {
    /// # Errors
    /// [`Error::Format`] with the line of `path` that cannot be read.
    pub fn parse(path: &Path, text: &str) -> Result<Self> {
        let mut file = Self::default();
        // The line at which each rank begins.
        let mut begins = Vec::new();
        let lines = || text.trim_start_matches('\u{feff}').trim_end().split('\n');
        // On its standard output the program first tells its settings, and where each thread runs.
        let is_talk = |line: &&str| !line.starts_with("Speed:") && line.trim().parse::<u64>().is_err();
        let talk = lines().take_while(is_talk).count();
        let has_talk = lines().nth(talk).is_some_and(|line| line.starts_with("Speed:"));
        for (number, line) in (1..).zip(lines()).skip(if has_talk { talk } else { 0 }) {
            // Nearly all lines are a number alone, and are not worth splitting.
            if let (Ok(ticks @ 1..), Some(series)) = (line.parse(), file.ranks.last_mut()) {
                series.ticks.push(ticks);
                continue;
            }
            let wrong = |rule: &str| Error::format(path, number, rule);
            match Vec::from_iter(line.split_whitespace())[..] {
                ["Speed:", .., "GHz", rate] => {
                    let ghz = rate.parse().ok().filter(|ghz: &f64| ghz.is_finite() && *ghz > 0.0);
                    file.rates_hz.push(1e9 * ghz.ok_or_else(|| wrong("there is no rate of the clock behind `GHz`"))?);
                }
                ["Process" | "Thread", rank, "running", "on", "CPUs", ref cpus @ ..] => {
                    if rank.parse() != Ok(file.ranks.len()) {
                        return Err(wrong(&format!("rank {} must come next, not {rank}", file.ranks.len())));
                    }
                    begins.push(number);
                    file.ranks.push(Series { cpu: cpus.join(" ").parse().ok(), ticks: Vec::new() });
                }
                _ => {
                    let ticks = line.trim().parse().ok().filter(|ticks| *ticks > 0);
                    if file.ranks.is_empty() {
                        begins.push(number);
                        file.ranks.push(Series::default());
                    }
                    let last = file.ranks.len() - 1;
                    file.ranks[last].ticks.push(ticks.ok_or_else(|| foreign(path, number, explain(line)))?);
                }
            }
        }
        file.check_whole(path, &begins)?;
        if text.ends_with(|last: char| last.is_ascii_digit()) && file.ends_with_its_fastest() {
            let what = "the last number has no line end, and is the smallest of its rank: is the file cut off? \
                        Remove that line, or end it";
            return Err(Error::format(path, lines().count(), what));
        }
        file.check_durations(path, &begins).map(|()| file)
    }

    /// A part of a number would pass for the fastest quantum, against which all noise is measured. An editor may also
    /// drop the last line end of a whole file, so that alone is no reason to refuse.
    fn ends_with_its_fastest(&self) -> bool {
        let last = self.ranks.last().and_then(|rank| rank.ticks.split_last());
        last.is_some_and(|(last, others)| others.iter().all(|other| other > last))
    }

    /// FTQ's files have the same form, and nearly the same names.
    fn check_durations(&self, path: &Path, begins: &[usize]) -> Result<()> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name.ends_with("_counts.dat") {
            return Err(foreign(path, 1, "by its name the file has FTQ's counts of work, not durations"));
        }
        let least = if name.contains("ftq") { 2 } else { RISING };
        for (Series { ticks, .. }, line) in self.ranks.iter().zip(begins) {
            if ticks.len() >= least && ticks.is_sorted_by(|a, b| a < b) {
                return Err(foreign(
                    path,
                    *line,
                    "the numbers only rise, like the times at which FTQ's intervals begin",
                ));
            }
            if ticks.iter().map(|ticks| u128::from(*ticks)).sum::<u128>() > 1 << 62 {
                return Err(foreign(path, *line, "the numbers are too large for durations"));
            }
        }
        Ok(())
    }

    /// A job that has met its time limit leaves a part of the file.
    fn check_whole(&self, path: &Path, begins: &[usize]) -> Result<()> {
        let cut = |line, lack: String| Err(Error::format(path, line, format!("{lack}; is the file cut off?")));
        if self.ranks.len() < self.rates_hz.len() {
            let (rates, ranks) = (self.rates_hz.len(), self.ranks.len());
            return cut(1, format!("{rates} ranks have a rate of the clock, but {ranks} have quanta"));
        }
        let most = self.ranks.iter().map(|rank| rank.ticks.len()).max().unwrap_or(0).max(1);
        match self.ranks.iter().position(|rank| rank.ticks.len() < most) {
            Some(rank) => {
                cut(begins[rank], format!("rank {rank} has {} of {most} quanta", self.ranks[rank].ticks.len()))
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOTH: &str = "Speed: process 0, cycles 9, seconds 0.1, GHz 2.500000\n\
                        Speed: process 1, cycles 9, seconds 0.1, GHz 3.500000\n\
                        Process 0 running on CPUs 4\n10\n11\nProcess 1 running on CPUs 5-7\n20\n21\n";

    fn parse(text: &str) -> std::result::Result<File, String> {
        File::parse(Path::new("all.dat"), text).map_err(|error| error.to_string())
    }

    #[test]
    fn one_file_has_all_processes_or_threads() {
        let ranks = vec![Series { cpu: Some(4), ticks: vec![10, 11] }, Series { cpu: None, ticks: vec![20, 21] }];
        let expected = Ok(File { rates_hz: vec![2.5e9, 3.5e9], ranks });
        for text in [
            BOTH.to_owned(),
            BOTH.trim_end().to_owned(),
            BOTH.replace("Process", "Thread"),
            format!("\u{feff}{}", BOTH.replace('\n', "\r\n")),
        ] {
            assert_eq!(parse(&text), expected, "{text}");
        }
    }

    #[test]
    fn the_standard_output_begins_with_settings() {
        let talk = "Number of threads: 2\nThread 1 running on CPUs 5-7\nThread 0 running on CPUs 4\n";
        assert_eq!(parse(&format!("{talk}{BOTH}")), parse(BOTH));
    }

    #[test]
    fn the_files_of_ftq_and_netgauge_are_refused_by_name() {
        let rising = String::from_iter((1..20).map(|number| format!("{number}000\n")));
        for (name, text, cause) in [
            ("a_0_times.dat", rising.as_str(), "FTQ's intervals"),
            ("ftq_0_times.dat", "1000\n2000\n", "FTQ's intervals"),
            ("a_0_counts.dat", "17\n16\n17\n", "FTQ's counts"),
            ("a.dat", "# Frequency 10000.0\n0 17\n", "a file of FTQ"),
            ("a.dat", "# ./netgauge -x noise\n10.5\t3.0\n", "netgauge"),
            ("a.dat", "10.5\t3.0\n", "netgauge"),
            ("a.dat", "18446744073709551615\n3\n", "too large"),
        ] {
            let error = File::parse(Path::new(name), text).unwrap_err().to_string();
            assert!(error.contains(cause) && error.contains("only the files of LLNL's FWQ"), "{error}");
        }
    }

    #[test]
    fn a_damaged_file_is_refused_with_the_line() {
        for (text, cause) in [
            (BOTH.replace("21\n", ""), "line 6: rank 1 has 1 of 2 quanta"),
            (BOTH[..BOTH.find("Process 1").unwrap()].to_owned(), "2 ranks have a rate of the clock, but 1 have quanta"),
            (BOTH[..BOTH.find("Process 0").unwrap()].to_owned(), "but 0 have quanta"),
            (BOTH.replace("21\n", "2"), "line 8: the last number has no line end"),
            ("2600\n2600\n26".into(), "line 3: the last number has no line end"),
            (BOTH.replace("Process 1", "Process 2"), "line 6: rank 1 must come next, not 2"),
            (BOTH.replace("3.500000", "inf"), "line 2: there is no rate"),
            (BOTH.replace("\n20", "\nlost"), "line 7: there is no number of ticks"),
            (BOTH.replace("\n20", "\n0"), "line 7: there is no number of ticks"),
        ] {
            let error = parse(&text).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
