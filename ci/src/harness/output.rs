//! The output of test programs: a line `ok …` or `not ok …` for each test.

use super::tally::Tally;
use anyhow::{Context, Result, bail, ensure};
use fs_err as fs;
use mk_build::support::tail;
use std::path::Path;

/// From this exit status on it was not the program that ended: `timeout` and the shell use them (a signal is 128 and more).
const CUT_OFF: u32 = 124;

/// Reads the output of one suite: its results, and whether it ended properly.
pub fn read_suite(path: &Path, title: &str, wanted: &dyn Fn(&str) -> bool, tally: &mut Tally) {
    let text = fs::read_to_string(path).unwrap_or_default();
    let lines = read_lines(&text, title, wanted, tally);
    if let Err(error) = ends_in_order(&text, lines) {
        let suite = path.file_name().unwrap_or_default().to_string_lossy();
        tally.fail(
            &format!("{title}: {suite} ends in order"),
            &format!("{error:#}; its last lines:\n{}", tail::lines(&text, 12)),
        );
    }
}

/// Reads the lines `ok …` and `not ok …` of a test program, with or without a number, and returns
/// how many there are. As in TAP, `ok … # SKIP REASON` is a test that was omitted.
pub fn read_lines(text: &str, title: &str, wanted: &dyn Fn(&str) -> bool, tally: &mut Tally) -> usize {
    let mut lines = 0;
    let clean = |rest: &str| match rest.split_once(" - ") {
        Some((number, name)) if number.parse::<u32>().is_ok() => name.to_owned(),
        _ => rest.to_owned(),
    };
    let is_result = |line: &str| line.starts_with("ok ") || line.starts_with("not ok ");
    let all: Vec<&str> = text.lines().collect();
    for (at, line) in all.iter().enumerate() {
        if let Some(rest) = line.strip_prefix("not ok ") {
            lines += 1;
            let name = format!("{title}: {}", clean(rest));
            if wanted(&name) {
                // The messages of a failed test lie between the results of the tests around it,
                // before or after its own result.
                let from = all[..at].iter().rposition(|line| is_result(line)).map_or(0, |before| before + 1);
                let to =
                    all[at + 1..].iter().position(|line| is_result(line)).map_or(all.len(), |after| at + 1 + after);
                // Each side has a limit of its own, so that the next test's messages displace none of this one's.
                let sides = [&all[from..=at], &all[at + 1..to]].into_iter().filter(|side| !side.is_empty());
                let sides: Vec<String> = sides.map(|side| tail::lines(&side.join("\n"), 12)).collect();
                tally.fail(&name, &sides.join("\n"));
            }
        } else if let Some(rest) = line.strip_prefix("ok ") {
            lines += 1;
            let name = format!("{title}: {}", clean(rest));
            if wanted(&name) {
                match name.split_once(" # SKIP ") {
                    Some((name, reason)) => tally.leave_out(name, reason),
                    None => tally.pass(&name),
                }
            }
        }
    }
    lines
}

/// An error unless a script has kept its plan, and all its tests have passed.
pub fn all_pass(text: &str) -> Result<()> {
    ensure!(!text.lines().any(|line| line.starts_with("not ok ")), "{}", tail::lines(text, 60));
    keeps_plan(text, text.lines().filter(|line| line.starts_with("ok ")).count()).with_context(|| tail::lines(text, 60))
}

/// An error if a program broke off: the last line is not the shell's `status N`, N does not come
/// from the program itself, N tells of a failure that no test has reported, or the number
/// of results differs from the one in its line `1..N`.
fn ends_in_order(text: &str, lines: usize) -> Result<()> {
    let status = text.lines().last().and_then(|line| line.strip_prefix("status ")?.parse::<u32>().ok());
    match status {
        None => bail!("it did not end"),
        Some(status) if status >= CUT_OFF => bail!("it was cut off: status {status}"),
        Some(status @ 1..) if !text.lines().any(|line| line.starts_with("not ok ")) => {
            bail!("it ended with status {status}, but reported no failed test")
        }
        Some(_) => {}
    }
    keeps_plan(text, lines)
}

/// An error unless the lines `1..N` add up to the number of results. A job of several scripts or boots has several.
pub fn keeps_plan(text: &str, lines: usize) -> Result<()> {
    let plan = text.lines().filter_map(|line| line.strip_prefix("1..")?.parse::<usize>().ok()).reduce(|a, b| a + b);
    if plan != Some(lines) {
        bail!("it told of {lines} tests and planned {plan:?}; a script ends with `plan`");
    }
    if lines == 0 {
        bail!("it told of no test");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_of_lines_are_read() {
        let mut tally = Tally::default();
        let text = "ok 3 - first\n# note\nok second thing\nnot ok third: why\n";
        assert_eq!(read_lines(text, "x", &|_| true, &mut tally), 3);
        assert_eq!(tally.passed(), 2);
        assert_eq!(tally.failed(), ["x: third: why"]);
    }

    #[test]
    fn a_script_that_counts_as_one_test_needs_all_its_checks() {
        assert!(all_pass("ok a\nok b\n1..2\n").is_ok());
        for text in ["ok a\nnot ok b\n1..2\n", "ok a\n", "1..0\n", ""] {
            assert!(all_pass(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_skipped_test_has_not_passed() {
        let mut tally = Tally::default();
        assert_eq!(read_lines("ok first # SKIP no such device\n", "x", &|_| true, &mut tally), 1);
        assert_eq!((tally.passed(), tally.left_out()), (0, 1));
    }

    #[test]
    fn a_program_that_broke_off_has_not_passed() {
        let ends = |text: &str| ends_in_order(text, text.matches("ok ").count()).is_ok();
        assert!(ends("ok 1 - a\nok 2 - b\n1..2\nstatus 0\n"));
        assert!(ends("ok 1 - a\nnot ok 2 - b\n1..2\nstatus 1\n"));
        assert!(!ends("ok a\nstatus 0\n"), "the script ended before its plan");
        assert!(ends("ok a\n1..1\nok b\n1..1\nstatus 0\n"));
        assert!(!ends("ok a\n1..1\nok b\nstatus 0\n"), "the second script ended early");
        assert!(!ends("ok 1 - a\n1..2\nstatus 0\n"), "a test is missing");
        assert!(!ends("ok 1 - a\nBail out!\nstatus 1\n"), "no plan");
        assert!(!ends("ok 1 - a\n1..1\nSegmentation fault\nstatus 139\n"), "a signal");
        assert!(!ends("ok a\n1..1\nstatus 124\n"), "too late");
        assert!(!ends("ok a\n1..1\nsh: 9: Syntax error\nstatus 2\n"), "the script died");
        assert!(!ends("1..2\nok a\nstatus 0\n"), "a plan counts wherever there is one");
        assert!(!ends("1..0\nstatus 0\n"), "nothing was planned");
        assert!(!ends("ok a\n1..1\n"), "the machine ended first");
        assert!(!ends("status 0\n"), "nothing was tested");
    }
}
