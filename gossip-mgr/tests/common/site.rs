//! Nodes on this machine whose daemons keep checkpoints, and jobs on them as a user starts them.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{BINARY, PERIOD, free_addrs, mortal, wait_for, write_key};

pub const LEVELS: &str = "levels = [{ kind = 'local', interval_s = 0.1 }, { kind = 'partner', interval_s = 0.3 }]\n";

/// The nodes. Each is killed when the test ends.
pub struct Site {
    dir: tempfile::TempDir,
    /// The programs that are started from now on, and their libraries.
    pub release: Release,
    pub daemons: Vec<Option<Child>>,
}

/// The programs of one release.
#[derive(Clone)]
pub struct Release {
    pub program: PathBuf,
    /// The folder with libscr.so.
    pub libraries: PathBuf,
}

impl Release {
    /// The programs that cargo has built for this test.
    pub fn tested() -> Self {
        Self { program: BINARY.into(), libraries: super::libraries().into() }
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        (0..self.daemons.len()).for_each(|node| self.end(node, Signal::SIGKILL));
    }
}

/// The output of a program, line by line.
pub fn text(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

pub fn all(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

impl Site {
    /// Nodes with the programs that are tested.
    pub fn new(nodes: usize, slots: usize, levels: &str) -> Self {
        Self::of(Release::tested(), nodes, slots, levels)
    }

    /// Nodes that run a release. `levels` is the end of their configuration.
    pub fn of(release: Release, nodes: usize, slots: usize, levels: &str) -> Self {
        // Memory: each of very many files is synced.
        let dir = tempfile::tempdir_in("/dev/shm").unwrap();
        write_key(&dir.path().join("key"), 9);
        let (gossip, agents) = (free_addrs(nodes), free_addrs(nodes));
        let at = |name: String| dir.path().join(name).display().to_string();
        let entry = |node: usize| {
            let (address, gossip, socket) = (agents[node], gossip[node], at(format!("agent{node}")));
            format!(
                "{{ name = 'n{node}', address = '{address}', gossip = '{gossip}', socket = '{socket}', slots = {slots} }},\n"
            )
        };
        let list: String = (0..nodes).map(entry).collect();
        for node in 0..nodes {
            let config = format!(
                "[node]\nlisten = '{}'\nseeds = ['{}']\nkey_file = '{}'\nstate_dir = '{}'\n[detection]\n{}\n[control]\nsocket = '{}'\n\
                 [checkpoint]\nnode = 'n{node}'\nstore = '{}'\nshared = '{}'\nsocket = '{}'\nnodes = [\n{list}]\n{levels}",
                gossip[node],
                gossip[0],
                at("key".into()),
                at(format!("state{node}")),
                PERIOD,
                at(format!("control{node}")),
                at(format!("store{node}")),
                at("shared".into()),
                at(format!("agent{node}")),
            );
            fs::write(dir.path().join(format!("{node}.toml")), config).unwrap();
        }
        let mut site = Self { dir, release, daemons: (0..nodes).map(|_| None).collect() };
        site.build();
        (0..nodes).for_each(|node| site.start(node));
        site
    }

    pub fn at(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn build(&self) {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
        let built = Command::new("mpicc")
            .args(["-Wall", "-Wextra", "-Werror", "-I"])
            .arg(folder.join("scr/include"))
            .arg(folder.join("tests/steps.c"))
            .arg("-o")
            .arg(self.at("steps"))
            .arg("-L")
            .arg(&self.release.libraries)
            .arg("-lscr")
            .status();
        assert!(built.expect("mpicc: install libopenmpi-dev").success());
    }

    pub fn start(&mut self, node: usize) {
        let log = File::options().create(true).append(true).open(self.at(&format!("log{node}"))).unwrap();
        let mut command = mortal(&self.release.program);
        command.args(["run", "--config"]).arg(self.at(&format!("{node}.toml"))).stderr(log);
        self.daemons[node] = Some(command.spawn().unwrap());
        wait_for("the agent answers", || self.ask(node, &["jobs"]).status.success().then_some(()));
    }

    pub fn end(&mut self, node: usize, signal: Signal) {
        if let Some(mut daemon) = self.daemons[node].take() {
            let _ = kill(Pid::from_raw(daemon.id() as i32), signal);
            let _ = daemon.wait();
        }
    }

    pub fn ask(&self, node: usize, command: &[&str]) -> Output {
        Command::new(&self.release.program)
            .current_dir(self.dir.path())
            .args(command)
            .arg("--config")
            .arg(self.at(&format!("{node}.toml")))
            .output()
            .unwrap()
    }

    pub fn environment(&self, command: &mut Command) {
        command
            .current_dir(self.dir.path())
            .env("LD_LIBRARY_PATH", &self.release.libraries)
            .env("TMPDIR", self.dir.path())
            .env("OMPI_ALLOW_RUN_AS_ROOT", "1")
            .env("OMPI_ALLOW_RUN_AS_ROOT_CONFIRM", "1")
            .env("OMPI_MCA_mpi_yield_when_idle", "1")
            .stdin(Stdio::null());
    }

    /// Starts a job under a name; what it says goes to the file `log`.
    pub fn run(&self, name: &str, options: &[&str], program: &[&str], log: &str) -> Child {
        let mut command = mortal(&self.release.program);
        command.args(["job", "run", "--name", name, "--config"]).arg(self.at("0.toml")).args(options);
        command.arg("--").arg(self.at("steps")).args(program);
        self.environment(&mut command);
        command.stderr(File::create(self.at(log)).unwrap()).spawn().unwrap()
    }

    pub fn wait_for_line(&self, log: &str, line: &str) {
        wait_for(line, || text(&self.at(log)).contains(line).then_some(()));
    }
}
