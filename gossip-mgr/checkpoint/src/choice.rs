//! Which run a start belongs to, decided from what the nodes that answer know, and from the start's directory.
//!
//! A start is recorded on all nodes that answer, and needs more than half of them; a run is continued if more than half
//! know of it, or all answer. So the next start meets a node that knows of the last one. An end is recorded on all nodes
//! on which the run's ranks are: so it is known if one of these answers.
//!
//! A start continues the newest run with its own [`Identity`], if that was interrupted. If it has ended in order, or if
//! only a run that differs has checkpoints, only the user knows whether this is the same work. A run without checkpoints
//! is never in the way.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use crate::id::{Name, RunId};
use crate::identity::Identity;
use crate::run::{Command, End, Record, Sighting, merged};

/// What the user has said about earlier runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Wish {
    /// Nothing: only an interrupted run with the same identity is continued.
    #[default]
    Same,
    /// A run that has ended is continued, too, and so is one that differs if it is the only one.
    Continue,
    /// This run is continued.
    Run(RunId),
    /// A new run begins, and all others stay.
    Anew,
}

impl Wish {
    const CONTINUE: &str = "GOSSIP_CONTINUE";
    const RUN: &str = "GOSSIP_JOB_RUN";
    const ANEW: &str = "GOSSIP_FROM_THE_BEGINNING";

    /// The wish in the user's variables, whose values `get` gives.
    ///
    /// # Errors
    /// If a value makes no sense, or two contradict each other.
    pub fn of_variables(get: impl Fn(&str) -> Option<String>) -> Result<Self, String> {
        let is_on = |name| is_on(name, get(name), false);
        let run =
            get(Self::RUN).map(|run| run.parse()).transpose().map_err(|error| format!("{}: {error}", Self::RUN))?;
        match (run, is_on(Self::CONTINUE)?, is_on(Self::ANEW)?) {
            (Some(_), _, true) | (_, true, true) => {
                Err(format!("{} contradicts {} and {}: set only one", Self::ANEW, Self::CONTINUE, Self::RUN))
            }
            (Some(run), ..) => Ok(Self::Run(run)),
            (None, true, _) => Ok(Self::Continue),
            (None, _, true) => Ok(Self::Anew),
            (None, false, false) => Ok(Self::Same),
        }
    }

    /// The variable that says it, and its value.
    pub fn variable(self) -> Option<(&'static str, String)> {
        match self {
            Self::Same => None,
            Self::Continue => Some((Self::CONTINUE, "1".into())),
            Self::Run(run) => Some((Self::RUN, run.to_string())),
            Self::Anew => Some((Self::ANEW, "1".into())),
        }
    }

    /// The command `job run` that says it. `rest` has that command's other words, quoted for a shell.
    pub fn job_command(self, rest: &str) -> String {
        let option = match self {
            Self::Same => String::new(),
            Self::Continue => "--continue ".into(),
            Self::Run(run) => format!("--run {run} "),
            Self::Anew => "--from-the-beginning ".into(),
        };
        format!("gossip-mgr job run {option}{rest}")
    }
}

/// The meaning of a variable that is 1 or 0, and `usual` without a value.
///
/// # Errors
/// For any other value: `no` must not mean yes.
pub fn is_on(name: &str, value: Option<String>, usual: bool) -> Result<bool, String> {
    match value.as_deref() {
        None => Ok(usual),
        Some("1") => Ok(true),
        Some("0") => Ok(false),
        Some(other) => Err(format!("{name} is `{other}`: 1 and 0 are allowed")),
    }
}

/// A start of a job that looks for its run.
#[derive(Clone, Copy)]
pub struct Start<'a> {
    /// What is started.
    pub identity: &'a Identity,
    /// What the user has said.
    pub wish: Wish,
    /// The records in the start's directory.
    pub here: &'a [Record],
    /// Whether the nodes have checkpoints of a run, or silent ones may have some.
    pub is_stored: &'a dyn Fn(&Record) -> bool,
    /// All nodes.
    pub nodes: &'a BTreeSet<Name>,
    /// Nodes that do not answer.
    pub silent: &'a BTreeSet<Name>,
    /// Nodes of which the user says that they do not come back.
    pub lost: &'a BTreeSet<Name>,
}

/// Which run a start belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Choice {
    /// To a new one, which begins at the beginning.
    New,
    /// To a new one, which begins with the checkpoint that this run has saved in the directory.
    Follow(Box<Record>),
    /// To this one.
    Continue(Box<Record>),
    /// That is not known before one of these nodes answers.
    Wait(BTreeSet<Name>),
    /// To one whose processes are alive on this node.
    Alive(Box<Record>, Name),
    /// The user must say it. These runs have checkpoints, and are not continued for these reasons.
    Doubt(Vec<(RunId, Vec<String>)>),
    /// The run that the user has named has no checkpoints.
    Unknown(RunId),
}

/// The runs of a job as one start sees them.
struct Known<'a> {
    start: &'a Start<'a>,
    sightings: &'a [Sighting],
    /// The nodes' records, joined with those of the directory.
    runs: BTreeMap<RunId, Record>,
    on_nodes: BTreeSet<RunId>,
    here: BTreeMap<RunId, &'a Record>,
}

impl Start<'_> {
    /// Finds the run.
    pub fn choose(&self, sightings: &[Sighting]) -> Choice {
        let mut runs = merged(sightings);
        let on_nodes = runs.keys().copied().collect();
        for record in self.here {
            runs.entry(record.run).or_insert_with(|| record.clone()).join(record);
        }
        let here = self.here.iter().map(|record| (record.run, record)).collect();
        Known { start: self, sightings, runs, on_nodes, here }.choose()
    }
}

impl Known<'_> {
    fn is_here(&self, run: &Record) -> bool {
        self.here.contains_key(&run.run)
    }

    fn differences(&self, run: &Record) -> Vec<String> {
        self.start.identity.differences(run, self.is_here(run))
    }

    /// Why a run is not continued without the user's word.
    fn doubt(&self, run: &Record) -> (RunId, Vec<String>) {
        let ended = run.has_ended().then(|| "it has ended in order".into());
        (run.run, ended.into_iter().chain(self.differences(run)).collect())
    }

    /// The run that this very start has begun before Slurm requeued its job. A script that has begun the same command
    /// twice may have meant two cases, so then there is none.
    fn requeued<'r>(&self, concerned: &[&'r Record]) -> Option<&'r Record> {
        let identity = self.start.identity;
        let is_followed = |run: &Record| concerned.iter().any(|next| next.follows == Some(run.run));
        let is_same = |run: &&Record| identity.has_slurm_job_of(run) && self.differences(run).is_empty();
        let same: Vec<&Record> = concerned.iter().copied().filter(is_same).filter(|run| !is_followed(run)).collect();
        let [run] = same[..] else { return None };
        (run.origin.requeues < identity.origin.requeues).then_some(run)
    }

    fn alive(&self, run: &Record) -> Option<Choice> {
        let seen = self.sightings.iter().find(|seen| seen.record.run == run.run && seen.is_alive)?;
        run.end.is_none().then(|| Choice::Alive(Box::new(run.clone()), seen.node.clone()))
    }

    /// The runs that the start may be meant to continue, from the newest.
    fn concerned(&self) -> Vec<&Record> {
        let concerns = |run: &&Record| self.start.identity.concerns(run, self.is_here(run));
        let mut runs: Vec<&Record> = self.runs.values().filter(concerns).collect();
        runs.sort_by_key(|run| std::cmp::Reverse(run.order()));
        runs
    }

    /// Those of `runs` that no newer one has replaced, by following them or by beginning the same work anew.
    fn current<'r>(&self, runs: &[&'r Record]) -> Vec<&'r Record> {
        let followed: BTreeSet<RunId> =
            runs.iter().filter(|run| self.is_here(run)).filter_map(|run| run.follows).collect();
        let mut seen = HashSet::new();
        let is_current = |run: &&Record| {
            seen.insert((&self.runs[&run.run].origin.folder, &self.runs[&run.run].command, self.is_here(run)))
                && !followed.contains(&run.run)
        };
        runs.iter().copied().filter(is_current).collect()
    }

    /// How the work of a run goes on, if it has a checkpoint.
    fn resumed(&self, run: &Record) -> Option<Choice> {
        let saved = |run: RunId| self.here.get(&run).filter(|record| record.saved.is_some());
        let saved = saved(run.run).or_else(|| saved(run.follows.filter(|_| self.is_here(run))?));
        let is_stored = || self.on_nodes.contains(&run.run) && (self.start.is_stored)(run);
        let again = Choice::Continue(Box::new(run.clone()));
        match (run.end, saved) {
            (None, Some(_)) if self.on_nodes.contains(&run.run) => Some(again),
            (_, Some(&saved)) => Some(Choice::Follow(Box::new(saved.clone()))),
            (None, None) => (self.alive(run).is_some() || is_stored()).then_some(again),
            // The work of a finished run has gone with its directory, unless an earlier release has ended it.
            (Some(End::Finished), None) => {
                ((run.command.is_none() || self.start.wish == Wish::Run(run.run)) && is_stored()).then_some(again)
            }
            (Some(End::Forgotten), None) => None,
        }
    }

    fn choose(&self) -> Choice {
        let Start { identity, wish, .. } = *self.start;
        let concerned = self.concerned();
        let is_twin = |run: &&&Record| identity.is_named && run.is_named || self.differences(run).is_empty();
        if let Some(alive) = concerned.iter().filter(is_twin).find_map(|run| self.alive(run)) {
            return alive;
        }
        let requeued = self.requeued(&concerned).and_then(|run| Some((Some(run), self.resumed(run)?)));
        let (run, choice) = match (requeued, wish) {
            (Some(again), _) => again,
            (None, Wish::Anew) => return Choice::New,
            (None, Wish::Run(id)) => {
                let run = self.runs.get(&id);
                (run, run.and_then(|run| self.resumed(run)).unwrap_or(Choice::Unknown(id)))
            }
            (None, Wish::Same | Wish::Continue) => self.among(&self.current(&concerned)),
        };
        run.and_then(|run| self.alive(run)).or_else(|| self.awaited(run).map(Choice::Wait)).unwrap_or(choice)
    }

    /// The choice among the current runs, and the run on which it rests.
    fn among<'r>(&self, current: &[&'r Record]) -> (Option<&'r Record>, Choice) {
        let at = current.iter().position(|run| self.differences(run).is_empty());
        let same = at.map(|at| current[at]);
        if let Some((run, choice)) = same.and_then(|run| Some((run, self.resumed(run)?))) {
            let is_in_doubt = run.has_ended() && self.start.wish != Wish::Continue;
            return (same, if is_in_doubt { Choice::Doubt(vec![self.doubt(run)]) } else { choice });
        }
        // The user has already passed over the runs that are older than the same one.
        let newer = &current[..at.unwrap_or(current.len())];
        let mut others: Vec<(&Record, Choice)> =
            newer.iter().filter_map(|&run| Some((run, self.resumed(run)?))).collect();
        if others.iter().any(|(run, _)| self.is_here(run)) {
            others.retain(|(run, _)| self.is_here(run));
        }
        // Users edit inputs between segments, and mean the last run of their command.
        let mut seen = HashSet::new();
        others.retain(|(run, _)| seen.insert((&run.origin.folder, run.command.as_ref().map(Command::line))));
        match (&others[..], same) {
            ([], Some(run)) if run.end.is_none() && self.on_nodes.contains(&run.run) => {
                (same, Choice::Continue(Box::new(run.clone())))
            }
            ([], _) => (same, Choice::New),
            ([(run, choice)], _) if self.start.wish == Wish::Continue => (Some(run), choice.clone()),
            _ => (None, Choice::Doubt(others.iter().map(|(run, _)| self.doubt(run)).collect())),
        }
    }

    /// The silent nodes that may know more than the others: of the end of `run`, or of a run that nobody else knows.
    fn awaited(&self, run: Option<&Record>) -> Option<BTreeSet<Name>> {
        let counted = self.start.nodes - self.start.lost;
        let silent = &counted & self.start.silent;
        let Some(run) = run.filter(|run| run.end.is_none()) else {
            // Of two nodes one would always wait for the other; a new run removes nothing.
            return (counted.len() > 2 && 2 * silent.len() >= counted.len()).then_some(silent);
        };
        let ran = &run.nodes - self.start.lost;
        // A node that has never heard of the run, or has lost what it knew, cannot say that the run did not end.
        let heard = self.sightings.iter().filter(|seen| seen.record.run == run.run && counted.contains(&seen.node));
        let heard: BTreeSet<&Name> = heard.map(|seen| &seen.node).collect();
        if !silent.is_empty() && 2 * heard.len() <= counted.len() {
            Some(silent)
        } else {
            (!ran.is_empty() && ran.is_subset(&silent)).then_some(ran)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::CheckpointId;
    use crate::manifest::Hash;
    use crate::run::{Ended, Origin};

    fn names(of: &[usize]) -> BTreeSet<Name> {
        of.iter().map(|at| format!("n{at}").parse().unwrap()).collect()
    }

    fn identity(folder: &str, arguments: &str, is_named: bool) -> Identity {
        let command =
            Command { arguments: vec![arguments.into()], inputs: Some(BTreeMap::new()), ..Command::default() };
        Identity {
            program: "heat".into(),
            origin: Origin { folder: folder.into(), ..Origin::default() },
            command,
            is_named,
        }
    }

    fn case1() -> Identity {
        identity("/case1", "a", true)
    }

    fn seen(node: usize, run: u64, change: impl Fn(&mut Sighting)) -> Sighting {
        let record = case1().adopt(Record::bare(RunId::new(run), 1));
        let mut sighting =
            Sighting { node: format!("n{node}").parse().unwrap(), record, is_alive: false, has_starter: false };
        change(&mut sighting);
        sighting
    }

    fn choose_in(here: &[Record], sightings: &[Sighting], silent: &[usize], identity: &Identity, wish: Wish) -> Choice {
        let (nodes, silent, lost) = (&names(&[0, 1, 2]), &names(silent), &names(&[]));
        // In these tests a run has checkpoints once it has been started.
        let is_stored = &|run: &Record| run.attempt > 0;
        Start { identity, wish, here, is_stored, nodes, silent, lost }.choose(sightings)
    }

    fn choose(sightings: &[Sighting], silent: &[usize], identity: &Identity) -> Choice {
        choose_in(&[], sightings, silent, identity, Wish::Same)
    }

    fn continued(choice: Choice) -> Option<RunId> {
        if let Choice::Continue(record) = choice { Some(record.run) } else { None }
    }

    fn doubt(choice: Choice) -> String {
        let Choice::Doubt(runs) = choice else { panic!("{choice:?}") };
        runs.into_iter().flat_map(|(_, differences)| differences).collect()
    }

    const FIVE: Option<RunId> = Some(RunId::new(5));

    #[test]
    fn an_end_that_one_node_knows_of_counts_for_all() {
        let old = seen(1, 5, |_| {});
        assert_eq!(continued(choose(std::slice::from_ref(&old), &[], &case1())), FIVE);
        let ended = seen(0, 5, |s| s.record.end = Some(End::Finished));
        assert_eq!(choose(&[old, ended], &[2], &case1()), Choice::New);
    }

    #[test]
    fn nodes_that_may_know_of_an_end_are_waited_for() {
        let choose = |sightings: &[Sighting], silent: &[usize]| choose(sightings, silent, &case1());
        let old = [seen(1, 5, |_| {})];
        assert_eq!(choose(&old, &[0, 2]), Choice::Wait(names(&[0, 2])), "n1 may have missed the end");
        assert_eq!(choose(&[], &[0, 2]), Choice::Wait(names(&[0, 2])), "n1 may have missed the start");
        let ran_on_n0 = [0, 1].map(|node| seen(node, 5, |s| s.record.nodes = names(&[0])));
        assert_eq!(choose(&ran_on_n0[1..], &[0]), Choice::Wait(names(&[0])));
        assert_eq!(continued(choose(&ran_on_n0, &[2])), FIVE);
        assert_eq!(choose(&ran_on_n0[..1], &[2]), Choice::Wait(names(&[2])), "n1 has lost what it knew");
        assert_eq!(continued(choose(&ran_on_n0[..1], &[])), FIVE, "nobody else can know");
    }

    #[test]
    fn without_a_name_the_directory_and_the_task_of_an_array_tell_cases_apart() {
        let task = |number: &str| {
            let mut identity = identity("/case1", "a", false);
            (identity.command.array_task, identity.origin.slurm_job) =
                (Some(number.into()), Some(format!("10{number}")));
            identity
        };
        let first = [seen(0, 5, |s| s.record = task("1").adopt(s.record.clone()))];
        let mut submitted_again = task("1");
        submitted_again.origin.slurm_job = Some("200".into());
        assert_eq!(continued(choose(&first, &[], &submitted_again)), FIVE);
        assert_eq!(choose(&first, &[], &task("2")), Choice::New);
        assert_eq!(choose(&first, &[], &identity("/case2", "a", false)), Choice::New);
        assert_eq!(choose(&first, &[], &identity("/case2", "a", true)), Choice::New, "named after its program");
    }

    #[test]
    fn a_run_that_differs_needs_the_users_word_if_it_has_checkpoints() {
        let (first, other) = ([seen(0, 5, |_| {})], identity("/case1", "b c", true));
        assert_eq!(doubt(choose(&first, &[], &other)), "its arguments were `a`, and these are `'b c'`");
        assert_eq!(doubt(choose(&first, &[], &identity("/case2", "a", true))), "it ran in /case1, and this is /case2");
        assert_eq!(continued(choose_in(&[], &first, &[], &other, Wish::Continue)), FIVE);
        assert_eq!(choose_in(&[], &first, &[], &other, Wish::Anew), Choice::New);
        assert_eq!(choose(&[seen(0, 5, |s| s.record.attempt = 0)], &[], &other), Choice::New);
        let replaced = [seen(0, 5, |s| s.record.is_marked = true)];
        assert_eq!(doubt(choose(&replaced, &[], &case1())), "/case1 has been emptied or replaced since");
    }

    #[test]
    fn one_of_two_runs_that_differ_is_continued_only_by_its_number() {
        let two = [seen(0, 5, |_| {}), seen(0, 6, |s| s.record.origin.folder = "/case2".into())];
        let choose = |wish| choose_in(&[], &two, &[], &identity("/case3", "a", true), wish);
        assert!(matches!(choose(Wish::Continue), Choice::Doubt(runs) if runs.len() == 2));
        assert_eq!(continued(choose(Wish::Run(RunId::new(5)))), FIVE);
        assert_eq!(choose(Wish::Run(RunId::new(7))), Choice::Unknown(RunId::new(7)));
    }

    #[test]
    fn a_run_of_an_earlier_release_is_continued_where_that_release_would() {
        let earlier = |change: fn(&mut Record)| {
            [seen(0, 5, |s| {
                s.record.command = None;
                change(&mut s.record);
            })]
        };
        assert_eq!(continued(choose(&earlier(|_| {}), &[], &identity("/case1", "any", true))), FIVE);
        assert_eq!(continued(choose(&earlier(|run| run.origin.folder.clear()), &[], &case1())), FIVE);
        assert!(doubt(choose(&earlier(|_| {}), &[], &identity("/case2", "a", true))).contains("it ran in /case1"));
        let finished = earlier(|run| run.end = Some(End::Finished));
        assert!(doubt(choose(&finished, &[], &case1())).contains("it has ended in order"));
        assert_eq!(continued(choose_in(&[], &finished, &[], &case1(), Wish::Continue)), FIVE);
    }

    #[test]
    fn a_saved_checkpoint_is_followed_on_the_users_word_whatever_the_nodes_know() {
        let mut saved = seen(0, 5, |s| s.record.end = Some(End::Finished)).record;
        saved.saved = Some(CheckpointId { attempt: 1, number: 3, nonce: 0 });
        for sightings in [vec![], vec![seen(0, 5, |s| s.record.end = Some(End::Forgotten))]] {
            let choose = |wish| choose_in(std::slice::from_ref(&saved), &sightings, &[], &case1(), wish);
            assert_eq!(doubt(choose(Wish::Same)), "it has ended in order");
            assert_eq!(choose(Wish::Continue), Choice::Follow(Box::new(saved.clone())));
        }
    }

    #[test]
    fn a_run_that_was_sent_away_goes_on_by_itself_and_one_that_was_kept_does_not() {
        let after = |exit| choose(&[seen(0, 5, |_| {}), seen(1, 5, |s| s.record.exit = exit)], &[], &case1());
        assert_eq!(continued(after(Ended::MakesWay)), FIVE);
        assert_eq!(doubt(after(Ended::Finished)), "it has ended in order");
    }

    fn with_input(text: &str) -> Identity {
        let mut identity = case1();
        identity.command.inputs = Some([("a".into(), Hash(blake3::hash(text.as_bytes())))].into());
        identity
    }

    #[test]
    fn the_users_word_means_the_run_with_the_same_input_or_else_the_last_one() {
        let runs = [(5, "old"), (6, "new")]
            .map(|(run, text)| seen(0, run, |s| s.record.command = Some(with_input(text).command)));
        let choose = |text, wish| choose_in(&[], &runs, &[], &with_input(text), wish);
        assert_eq!(continued(choose("old", Wish::Continue)), FIVE);
        assert_eq!(doubt(choose("third", Wish::Same)), "the file a has other contents now");
        assert_eq!(continued(choose("third", Wish::Continue)), Some(RunId::new(6)));
    }

    #[test]
    fn a_requeued_job_is_the_same_start() {
        let start = |job: &str, requeues, text| {
            let mut identity = with_input(text);
            (identity.origin.slurm_job, identity.origin.requeues) = (Some(job.into()), requeues);
            identity
        };
        let ended = |run| {
            seen(0, run, |s| s.record = Record { exit: Ended::Finished, ..start("7", 1, "x").adopt(s.record.clone()) })
        };
        for wish in [Wish::Same, Wish::Anew] {
            let choose = |runs: &[Sighting], identity| continued(choose_in(&[], runs, &[], &identity, wish));
            assert_eq!(choose(&[ended(5)], start("7", 2, "x")), FIVE);
            assert_eq!(choose(&[ended(5)], start("7", 1, "x")), None, "the script's next line");
            assert_eq!(choose(&[ended(5)], start("8", 2, "x")), None, "another job");
            assert_eq!(choose(&[ended(5)], start("7", 2, "y")), None, "another case of the script's loop");
            assert_eq!(choose(&[ended(5), ended(6)], start("7", 2, "x")), None, "cases that differ unseen");
        }
    }

    #[test]
    fn variables_that_make_no_sense_are_no_wish() {
        let wish = |all: &[(&str, &str)]| {
            Wish::of_variables(|name| all.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).into()))
        };
        for said in [Wish::Continue, Wish::Anew, Wish::Run(RunId::new(5))] {
            let (name, value) = said.variable().unwrap();
            assert_eq!(wish(&[(name, &value)]), Ok(said));
        }
        assert_eq!(wish(&[("GOSSIP_CONTINUE", "0")]), Ok(Wish::Same));
        assert_eq!(wish(&[("GOSSIP_CONTINUE", "no")]), Err("GOSSIP_CONTINUE is `no`: 1 and 0 are allowed".into()));
        assert!(wish(&[("GOSSIP_CONTINUE", "1"), ("GOSSIP_FROM_THE_BEGINNING", "1")]).is_err());
    }

    #[test]
    fn a_run_that_was_given_up_for_another_does_not_come_back() {
        let run = |node, run, generation, end| {
            seen(node, run, |s| (s.record.generation, s.record.began, s.record.end) = (generation, 9 - run, end))
        };
        let ended = [run(0, 5, 1, None), run(1, 6, 2, Some(End::Finished))];
        assert_eq!(choose(&ended, &[], &case1()), Choice::New, "whatever the clocks say");
        let open = [run(0, 5, 1, Some(End::Finished)), run(1, 6, 2, None)];
        assert_eq!(continued(choose(&open, &[], &case1())), Some(RunId::new(6)));
    }

    #[test]
    fn a_run_that_is_alive_is_not_started_again() {
        let alive = [seen(0, 5, |s| s.record.began = 9), seen(2, 4, |s| s.is_alive = true)];
        let Choice::Alive(record, node) = choose(&alive, &[], &case1()) else { panic!("it runs") };
        assert_eq!((record.run, node.as_str()), (RunId::new(4), "n2"));
    }
}
