//! Joins the accounts of a job's ranks, and tells the result in words.

use crate::cause::Cause;
use crate::median;
use crate::rank::{self, Part, Rank, SlowStep};
use crate::waits::name_of;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Error, Result};
use std::path::{Path, PathBuf};

/// A step's line names the causes that have at least this part of its largest one.
const MINOR: u64 = 10;
/// A remedy that gains less than this share of a rank's time is not worth a line.
const WORTHWHILE: f64 = 0.001;
/// The clocks of a job's nodes may differ by so much, and a killed rank may have lived for so long after its last file.
const SLACK_NS: u64 = 120_000_000_000;

/// Three digits of a time.
pub fn time(ns: u64) -> String {
    let (value, unit) = match ns {
        ..999_500 => (ns as f64 / 1e3, "µs"),
        999_500..999_500_000 => (ns as f64 / 1e6, "ms"),
        _ => (ns as f64 / 1e9, "s"),
    };
    format!("{value:.*} {unit}", (2.0 - value.log10().floor()).clamp(0.0, 2.0) as usize)
}

/// Two digits of a share, in %.
pub fn percent(share: f64) -> String {
    format!("{:.*}", (-1.0 - share.abs().log10().floor()).clamp(0.0, 3.0) as usize, 100.0 * share)
}

/// The files of ranks in a folder, and in the folders of jobs below it.
pub fn files_in(folder: &Path) -> Vec<PathBuf> {
    let entries = |folder: &Path| std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let is_job = |path: &Path| path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"job-"));
    let all = entries(folder).flat_map(|path| if is_job(&path) { entries(&path).collect() } else { vec![path] });
    all.filter(|path| rank::is_file(path)).collect()
}

impl SlowStep {
    pub fn title(&self) -> String {
        let nth = self.nth.map_or(String::new(), |nth| format!(" no. {nth}"));
        format!("step {}, before {}{nth}", self.number, name_of(self.call))
    }

    /// The things that have delayed the rank, the longest first.
    pub fn causes(&self) -> String {
        let counted = |part: &Part| {
            if part.count > 1 { format!("{} ({})", part.cause.name(), part.count) } else { part.cause.name() }
        };
        let mut all = Vec::from_iter(self.delays.iter().map(|part| (part.ns, counted(part))));
        all.push((self.work_ns, "the program's own work was uneven, by".into()));
        all.sort_by_key(|(ns, _)| Reverse(*ns));
        let named = all.iter().filter(|(ns, _)| *ns >= all[0].0 / MINOR);
        Vec::from_iter(named.map(|(ns, name)| format!("{name} {}", time(*ns)))).join(", ")
    }
}

pub struct Job {
    /// Ascending, and at least one.
    pub ranks: Vec<Rank>,
}

impl Job {
    /// Refuses files of different jobs, and a rank that comes twice.
    pub fn read(files: &[PathBuf]) -> Result<Self> {
        let mut ranks = files.iter().map(|file| Ok((Rank::read(file)?, file))).collect::<Result<Vec<_>>>()?;
        ranks.sort_by(|(a, _), (b, _)| (&a.identity.job, a.identity.rank).cmp(&(&b.identity.job, b.identity.rank)));
        for [(one, first), (next, second)] in ranks.array_windows() {
            let fault = match (&one.identity, &next.identity) {
                (one, next) if (&one.job, one.ranks) != (&next.job, next.ranks) => {
                    "are of different jobs: name the folder of one job"
                }
                (one, next) if one.rank == next.rank => "are of the same rank: name it once",
                _ => continue,
            };
            return Err(Error::other(format!("{} and {} {fault}", first.display(), second.display())));
        }
        // A launcher may use a name again, as Slurm does for a requeued job.
        let end = |rank: &Rank| rank.identity.began_ns.saturating_add(rank.age_ns);
        let first = ranks.iter().min_by_key(|(rank, _)| end(rank));
        let Some(((ended, one), (later, other))) =
            first.zip(ranks.iter().max_by_key(|(rank, _)| rank.identity.began_ns))
        else {
            return Err(Error::other("there is no file of a rank"));
        };
        if later.identity.began_ns.saturating_sub(end(ended)) > SLACK_NS {
            let (one, other) = (one.display(), other.display());
            return Err(Error::other(format!(
                "{one} had ended when {other} began: they are of different runs of a job"
            )));
        }
        Ok(Self { ranks: ranks.into_iter().map(|(rank, _)| rank).collect() })
    }

    /// The sums of all ranks, the longest first. Each comes with the rank that has its longest event.
    pub fn parts(&self) -> Vec<(Part, u32)> {
        let (mut sums, mut longest) = (Vec::new(), BTreeMap::new());
        for rank in &self.ranks {
            for part in &rank.parts {
                part.add_to(&mut sums);
                let own = (part.longest_ns, Reverse(rank.identity.rank));
                longest.entry(part.cause).and_modify(|known| *known = own.max(*known)).or_insert(own);
            }
        }
        sums.sort_by_key(|part| Reverse(part.ns));
        sums.into_iter().map(|part| (part, longest[&part.cause].1.0)).collect()
    }

    /// The latest first, each with the rank that came last.
    pub fn slowest(&self) -> Vec<(&SlowStep, u32)> {
        let mut steps = Vec::from_iter(
            self.ranks.iter().flat_map(|rank| rank.slowest.iter().map(|step| (step, rank.identity.rank))),
        );
        // All ranks end a step at about the same time, so the one that has lost most has come last.
        let lost = |step: &SlowStep| step.delays.iter().fold(step.work_ns, |sum, part| sum.saturating_add(part.ns));
        let mut seen = BTreeSet::new();
        steps.sort_by_key(|(step, _)| Reverse(lost(step)));
        steps.retain(|(step, _)| seen.insert((step.number, step.call)));
        steps.sort_by_key(|(step, _)| Reverse(step.late_ns));
        steps
    }

    /// The remedy that takes most time from the rank to which it applies most. All other ranks wait for that rank.
    pub fn remedy(&self) -> Option<String> {
        let stepping = || self.ranks.iter().filter(|rank| rank.steps > 0);
        let usual_work = median(stepping().map(|rank| rank.work_ns).collect());
        let mut gains = Vec::from_iter(
            stepping().map(|rank| (rank.work_ns.saturating_sub(usual_work), "divide the work more evenly", rank)),
        );
        for rank in &self.ranks {
            let (mut sums, setting) = (BTreeMap::<_, u64>::new(), rank.identity.setting);
            let traps = rank.parts.iter().filter(|part| matches!(part.cause, Cause::Call(_) | Cause::PageFault));
            let traps = traps.fold(0, |sum, part| part.count.saturating_add(sum));
            for part in &rank.parts {
                // Beside a busy sibling a thread runs at half speed or faster.
                let ns = if part.cause == Cause::Sibling { part.ns / 2 } else { part.ns };
                if let Some(sum) = part.cause.remedy(setting, traps).map(|remedy| sums.entry(remedy).or_default()) {
                    *sum = ns.saturating_add(*sum);
                }
            }
            gains.extend(sums.into_iter().map(|(remedy, ns)| (ns, remedy, rank)));
        }
        let (ns, remedy, rank) = gains.into_iter().max_by_key(|gain| gain.0)?;
        let is_worthwhile = ns as f64 > WORTHWHILE * rank.decoupled_ns as f64;
        is_worthwhile.then(|| format!("remedy: {remedy}; rank {} would gain up to {}", rank.identity.rank, time(ns)))
    }

    /// The reasons for which the account is not that of the whole job.
    pub fn gaps(&self) -> Vec<String> {
        let (size, found) = (self.ranks[0].identity.ranks.unwrap_or(0) as usize, self.ranks.len());
        let count = |is: fn(&Rank) -> bool| self.ranks.iter().filter(|rank| is(rank)).count();
        let has_missed = |rank: &Rank| rank.parts.iter().any(|part| part.cause == Cause::Unrecorded);
        let all = [
            (size.saturating_sub(found), "are missing"),
            (count(|rank| !rank.has_ended), "had not ended, so their last seconds are missing"),
            (count(has_missed), "had too many events, so their steps may have wrong causes"),
            (count(|rank| rank.decoupled_ns == 0), "had no compute core, or may not be traced"),
            (count(|rank| rank.has_missed_waits), "had too many waits, so a slow step may be missing"),
            (count(|rank| rank.steps == 0 && rank.identity.ranks > Some(1)), "had no step in a shared MPI library"),
        ];
        let line =
            |(count, gap): (usize, &str)| (count > 0).then(|| format!("{count} of {} ranks {gap}", size.max(found)));
        all.into_iter().filter_map(line).collect()
    }

    pub fn headline(&self) -> String {
        let sum = |ns: fn(&Rank) -> u64| self.ranks.iter().fold(0u64, |sum, rank| sum.saturating_add(ns(rank)));
        let (outside, all, ranks) = (sum(Rank::outside_ns), sum(|rank| rank.decoupled_ns), self.ranks.len());
        let (share, subject) = (percent(outside as f64 / all.max(1) as f64), if ranks == 1 { "rank" } else { "ranks" });
        format!(
            "{ranks} {subject} spent {} on compute cores, and {} ({share} %) of that outside the program's code",
            time(all),
            time(outside)
        )
    }

    /// The account in a few lines, with at most `most` causes and steps.
    pub fn lines(&self, most: usize) -> Vec<String> {
        let part = |(part, rank): (Part, u32)| {
            let (name, count, bound) =
                (part.cause.name(), part.count, if part.cause.is_bound() { "at most " } else { "" });
            format!(
                "  {name} ({count}): {bound}{}; the longest {}, in rank {rank}",
                time(part.ns),
                time(part.longest_ns)
            )
        };
        let step = |(step, rank): (&SlowStep, u32)| {
            format!("  {}: {} late by rank {rank}: {}", step.title(), time(step.late_ns), step.causes())
        };
        let mut lines = vec![self.headline()];
        lines.extend(self.parts().into_iter().take(most).map(part));
        let steps = Vec::from_iter(self.slowest().into_iter().take(most).map(step));
        lines.extend((!steps.is_empty()).then(|| "the slowest steps:".into()).into_iter().chain(steps));
        lines.extend(self.gaps().into_iter().map(|gap| format!("warning: {gap}")).chain(self.remedy()));
        lines
    }
}
