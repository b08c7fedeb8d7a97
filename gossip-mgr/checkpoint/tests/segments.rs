//! Jobs in segments, and the identity of a run: no checkpoint is lost, and no start gets another start's state.

use crate::agents;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use agents::{Cluster, nix_uid};
use gossip_checkpoint::choice::Wish;
use gossip_checkpoint::comm::threads::Thread;
use gossip_checkpoint::dense::Dense;
use gossip_checkpoint::identity::Identity;
use gossip_checkpoint::session::{Belongs, Kind, Options, Session, Trouble};

const NODES: [usize; 2] = [0, 1];

/// A user's start of the job.
#[derive(Clone, Debug)]
struct Start {
    directory: PathBuf,
    argument: &'static str,
    is_named: bool,
    wish: Wish,
}

impl Start {
    fn new(cluster: &Cluster, directory: &str) -> Self {
        let directory = cluster.dir.path().join(directory);
        fs::create_dir_all(&directory).unwrap();
        Self { directory, argument: "a", is_named: true, wish: Wish::Same }
    }

    fn options(&self) -> impl Fn(&mut Options) + Sync {
        |options| {
            let identity =
                Identity::new(Path::new("heat"), &[OsStr::new(self.argument)], 2, &self.directory, self.is_named);
            options.belongs = Belongs::Sought(Box::new(identity), self.wish);
            (options.prefix, options.directory) = (self.directory.clone(), Some(self.directory.clone()));
            options.ends_run = true;
        }
    }

    /// Restarts, adds each of `marks` to the state with a checkpoint, and ends in order or dies. Returns the state that
    /// the ranks have found.
    fn run(&self, cluster: &Cluster, marks: &str, ends: bool) -> Result<String, Trouble> {
        let rank = |session: Result<Session<Thread>, Trouble>| {
            let mut session = session?;
            let own = format!("{}/{}/state", self.directory.display(), session.rank());
            let mut found = String::new();
            if session.have_restart().is_some() {
                session.start_restart()?;
                found = fs::read_to_string(session.route(&own).unwrap()).unwrap();
                session.complete_restart(true)?;
            }
            for (at, _) in marks.char_indices() {
                session.start_output(None, Kind::Checkpoint)?;
                fs::write(session.route(&own).unwrap(), format!("{found}{}", &marks[..=at])).unwrap();
                session.complete_output(true)?;
            }
            if ends { session.finish().1.map(|()| found) } else { Ok(found) }
        };
        let found = cluster.try_run(&NODES, self.options(), rank);
        assert_eq!(found[0], found[1]);
        found[0].clone()
    }
}

/// The files of all jobs' directories, with their contents.
fn snapshot(cluster: &Cluster) -> BTreeMap<PathBuf, Vec<u8>> {
    let files = cluster.files("studies").into_iter().map(|path| (path.clone(), fs::read(path).unwrap()));
    files.collect()
}

#[test]
fn the_next_segment_goes_on_from_the_programs_own_paths_on_empty_nodes() {
    let cluster = Cluster::small(2);
    let start = Start::new(&cluster, "studies/one");
    assert_eq!(start.run(&cluster, "ab", true), Ok(String::new()));
    assert_eq!(fs::read_to_string(start.directory.join("1/state")).unwrap(), "ab");
    NODES.iter().for_each(|&node| cluster.lose(node));
    assert_eq!(start.run(&cluster, "c", false), Ok("ab".into()));
    assert_eq!(start.run(&cluster, "", true), Ok("abc".into()));
    assert_eq!(fs::read_to_string(start.directory.join("0/state")).unwrap(), "abc", "also if it was only read");
    assert_eq!(start.run(&cluster, "d", true), Ok("abc".into()));
    let files = cluster.files("studies");
    assert_eq!(files.len(), 2 * 3 + 1, "a file, its second name and a label for each rank, and a record: {files:?}");
    let hidden = start.directory.join(format!(".gossip-mgr.{}", nix_uid()));
    assert_eq!(fs::metadata(hidden).unwrap().permissions().mode() & 0o777, 0o700);
}

#[test]
fn a_damaged_saved_checkpoint_is_refused_and_stays() {
    let cluster = Cluster::small(2);
    let start = Start::new(&cluster, "studies/one");
    start.run(&cluster, "ab", true).unwrap();
    fs::write(start.directory.join("1/state"), "xy").unwrap();
    let before = snapshot(&cluster);
    let refused = start.run(&cluster, "c", true).unwrap_err().to_string();
    assert!(refused.contains("rank 1") && refused.contains("its hash is wrong"), "{refused}");
    assert_eq!(snapshot(&cluster), before);
    assert_eq!(Start { wish: Wish::Anew, ..start }.run(&cluster, "c", true), Ok(String::new()));
}

#[test]
fn an_end_that_cannot_save_its_checkpoint_fails_and_leaves_it_on_the_nodes() {
    let cluster = Cluster::small(2);
    let start = Start::new(&cluster, "studies/one");
    // A file in the place of the second rank's folder.
    fs::write(start.directory.join("1"), "").unwrap();
    assert!(matches!(start.run(&cluster, "ab", true), Err(Trouble::Unsaved { .. })));
    fs::remove_file(start.directory.join("1")).unwrap();
    assert_eq!(start.run(&cluster, "", true), Ok("ab".into()));
}

#[test]
fn memory_is_saved_with_the_blocks_that_it_refers_to() {
    let cluster = Cluster::small(2);
    let start = Start::new(&cluster, "studies/one");
    let memory = |last: u8| [vec![7; 200_000], vec![last]].concat();
    cluster.try_run(&NODES, start.options(), |session| {
        let (mut session, mut dense) = (session.unwrap(), Dense::default());
        (1..4).for_each(|last| dense.checkpoint(&mut session, &[(1, &memory(last))]).unwrap());
        session.finish().1.unwrap();
    });
    assert_eq!(fs::read_dir(&start.directory).unwrap().count(), 1, "the library's files stay in the hidden folder");
    NODES.iter().for_each(|&node| cluster.lose(node));
    cluster.try_run(&NODES, start.options(), |session| {
        let mut found = memory(0);
        assert_eq!(Dense::default().restart(&mut session.unwrap(), &mut [(1, &mut found)]), Ok(true));
        assert!(found == memory(3));
    });
}

#[test]
fn a_copy_of_a_directory_goes_on_by_the_users_word_and_leaves_the_original_alone() {
    let cluster = Cluster::small(2);
    let original = Start::new(&cluster, "studies/one");
    original.run(&cluster, "a", true).unwrap();
    let copy = Start { directory: original.directory.with_file_name("two"), ..original.clone() };
    let copied = std::process::Command::new("cp").arg("-a").args([&original.directory, &copy.directory]).status();
    assert!(copied.unwrap().success());
    let refused = copy.run(&cluster, "b", true).unwrap_err().to_string();
    for part in ["studies/one, and this is", "GOSSIP_CONTINUE=1", "--from-the-beginning"] {
        assert!(refused.contains(part), "{refused}");
    }
    assert_eq!(Start { wish: Wish::Continue, ..copy.clone() }.run(&cluster, "b", true), Ok("a".into()));
    assert_eq!(original.run(&cluster, "", true), Ok("a".into()));
    assert_eq!(copy.run(&cluster, "", true), Ok("ab".into()));
}

#[test]
fn a_path_that_may_mean_two_files_does_not_let_the_job_start_over() {
    let cluster = Cluster::small(1);
    cluster.run(&[0], |mut session| {
        session.start_output(Some("two"), Kind::Checkpoint).unwrap();
        ["fluid/state", "solid/state"].iter().for_each(|path| fs::write(session.route(path).unwrap(), path).unwrap());
        session.complete_output(true).unwrap();
    });
    cluster.run(&[0], |mut session| {
        session.start_restart().unwrap();
        assert!(session.route("state").is_err());
        let refused = session.complete_restart(false).unwrap_err();
        assert!(
            refused.to_string().contains("state may be the checkpoint's fluid/state or its solid/state"),
            "{refused}"
        );
        assert_eq!(session.start_output(None, Kind::Checkpoint), Err(refused));
    });
}

/// The work that a user has begun once, and has continued since.
#[derive(Clone, Debug)]
struct Work {
    /// The directory, which keeps its number when it is moved.
    directory: usize,
    /// The path and the argument of its last start.
    path: PathBuf,
    argument: &'static str,
    /// The state in its newest checkpoint, and in the one that its last orderly end has saved.
    state: String,
    saved: String,
    is_open: bool,
}

/// Two studies under one name, as their user knows them.
struct Studies {
    paths: [PathBuf; 2],
    is_named: bool,
    works: Vec<Work>,
    /// Work that was begun anew. It stays, and its own command finds it again once the new work goes by another one.
    given_up: Vec<Work>,
}

impl Studies {
    fn same(&self, directory: usize, argument: &str) -> Option<usize> {
        let is_same =
            |work: &Work| (work.directory, &work.path, work.argument) == (directory, &self.paths[directory], argument);
        self.works.iter().rposition(is_same)
    }

    /// Starts the job, and checks what it finds. Returns whether it was refused.
    fn start(&mut self, cluster: &Cluster, random: &mut fastrand::Rng, story: &mut Vec<String>) -> bool {
        let (directory, argument) = (random.usize(..2), ["a", "b"][random.usize(..2)]);
        let wish = [Wish::Same, Wish::Same, Wish::Same, Wish::Continue, Wish::Anew][random.usize(..5)];
        let start = Start { directory: self.paths[directory].clone(), argument, is_named: self.is_named, wish };
        // The marks are random, so that no two works have the same state.
        let marks: String = (0..random.usize(..3)).map(|_| random.alphanumeric()).collect();
        let marks = if marks.is_empty() { marks } else { format!("{marks}{}", random.alphanumeric()) };
        let (ends, before) = (random.bool(), snapshot(cluster));
        let found = start.run(cluster, &marks, ends);
        story.push(format!("{start:?} adds {marks:?}, ends {ends}: {found:?}"));
        let same = self.same(directory, argument).filter(|&at| !self.works[at].state.is_empty());
        let found = match found {
            Ok(found) => found,
            Err(Trouble::Doubt { .. }) => {
                assert!(wish != Wish::Anew && same.is_none(), "a start without doubt is refused: {story:#?}");
                assert_eq!(snapshot(cluster), before, "a refusal changes nothing: {story:#?}");
                return true;
            }
            Err(other) => panic!("{other}: {story:#?}"),
        };
        let is_own =
            |work: &Work| (work.directory, &work.path, work.argument) == (directory, &start.directory, argument);
        let is_back =
            |work: &Work| [&work.state, &work.saved].contains(&&found) && (is_own(work) || wish == Wish::Continue);
        let back = self.given_up.iter().position(is_back).filter(|_| same.is_none() && !found.is_empty());
        let same = back.map_or(same, |at| {
            self.works.push(Work { state: found.clone(), ..self.given_up.remove(at) });
            Some(self.works.len() - 1)
        });
        let is_found = |work: &Work| !found.is_empty() && work.state == found;
        let continued = match wish {
            Wish::Anew => None,
            Wish::Continue if same.is_none() => self.works.iter().rposition(is_found),
            _ => same,
        };
        let expected = continued.map_or("", |at| &self.works[at].state);
        assert_eq!(found, expected, "a checkpoint is lost, or the state is another start's: {story:#?}");
        if found.is_empty() && wish != Wish::Anew && self.same(directory, argument).is_none() {
            let is_passed_over = |work: &Work| work.directory == directory && !work.state.is_empty();
            assert!(!self.works.iter().any(is_passed_over), "it begins anew without a word: {story:#?}");
        }
        let last = continued.map(|at| self.works.remove(at));
        // An open run that is continued elsewhere leaves its saved checkpoint behind, which the user has given up.
        let saved = last.filter(|last| last.directory == directory).map(|last| last.saved).unwrap_or_default();
        let state = found + &marks;
        let saved = if ends { state.clone() } else { saved };
        self.given_up.extend(self.works.extract_if(.., |work| is_own(work)));
        self.works.push(Work { directory, path: start.directory, argument, state, saved, is_open: !ends });
        false
    }
}

#[test]
fn random_segments_crashes_and_moves_lose_no_checkpoint_and_mix_no_states() {
    let seeds = std::env::var("SEEDS").map_or(12, |seeds| seeds.parse().unwrap());
    let (mut refusals, mut longest) = (0, 0);
    for seed in 0..seeds {
        let (cluster, mut random) = (Cluster::small(2), fastrand::Rng::with_seed(seed));
        let paths = ["studies/one", "studies/two"].map(|name| Start::new(&cluster, name).directory);
        let mut studies = Studies { paths, is_named: seed % 3 != 0, works: Vec::new(), given_up: Vec::new() };
        let mut story = vec![format!("seed {seed}")];
        for event in 0..30 {
            match random.u8(..12) {
                0 => {
                    let (moved, to) = (random.usize(..2), cluster.dir.path().join(format!("studies/moved{event}")));
                    fs::rename(&studies.paths[moved], &to).unwrap();
                    story.push(format!("{:?} is moved to {to:?}", studies.paths[moved]));
                    studies.paths[moved] = to;
                }
                1 => {
                    let [one, two] = &studies.paths;
                    let aside = one.with_file_name("aside");
                    [(one, &aside), (two, one), (&aside, two)]
                        .iter()
                        .for_each(|(from, to)| fs::rename(from, to).unwrap());
                    story.push("the directories change places".into());
                    studies.paths.swap(0, 1);
                }
                2 => {
                    NODES.iter().for_each(|&node| cluster.lose(node));
                    story.push("the nodes lose their stores".into());
                    studies
                        .works
                        .iter_mut()
                        .filter(|work| work.is_open)
                        .for_each(|work| work.state = work.saved.clone());
                }
                _ => refusals += usize::from(studies.start(&cluster, &mut random, &mut story)),
            }
            longest = studies.works.iter().map(|work| work.state.len()).fold(longest, usize::max);
        }
    }
    assert!(refusals > 0 && longest > 6, "the test has met {refusals} refusals, and states of {longest} steps");
}
