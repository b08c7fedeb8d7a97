//! Tests inside Linux on Tacet: Linux's behaviour towards programs, and decoupling. One boot runs
//! them all; a second boot checks the files that the first one left on the disk.

use super::output::read_suite;
use super::shortcuts::Shortcuts;
use super::tally::Tally;
use super::{configuration, giant, modes, smp};
use crate::build::earlier::{self, NO_HISTORY, Part, RELEASES};
use crate::build::{Builder, Flavor};
use crate::machine::job::{self, Job, JobFile};
use crate::machine::qemu::{Machine, System};
use crate::machine::split::Service;
use crate::support::cache::{Key, sorted_names};
use crate::support::disk;
use crate::support::progress::Step;
use anyhow::{Context, Result};
use fs_err as fs;
use std::io::Write;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Time limit of all suites together; each suite also has its own.
const TIMEOUT: Duration = Duration::from_secs(3 * 60 * 60);

/// The greeting that a guest fetches over TCP.
const GREETING: &str = "hello from outside";

/// Shell commands with Debian's own programs, one test a line: name, command. Status 0 passes.
const PROGRAMS: &[(&str, &str)] = &[
    (
        "bash runs a pipeline",
        "bash -o pipefail -c 'mapfile -t n < <(seq 100 | sort -rn); [[ ${#n[@]} == 100 && ${n[0]} == 100 ]]'",
    ),
    (
        "python3 runs threads and processes",
        "python3 -c 'import multiprocessing as m, threading as t\nr=[]\nt1=t.Thread(target=lambda: r.append(1)); t1.start(); t1.join()\nassert r==[1]\np=m.Pool(2); assert p.map(abs, range(-5,0))==[5,4,3,2,1]'",
    ),
    ("apt lists packages", "apt list --installed 2>/dev/null | grep -q '^openmpi-bin/'"),
    ("strace sees a system call", "strace -f -o /tmp/trace sh -c true && grep -q execve /tmp/trace"),
    (
        "gdb stops at a breakpoint",
        "gdb -q -batch -ex 'set breakpoint pending on' -ex 'break write' -ex run -ex bt --args /bin/echo hi 2>&1 | tee /dev/stderr | grep -q '^Breakpoint 1, '",
    ),
    (
        "mpirun runs two ranks undecoupled",
        "mpirun -n 2 sh -c 'echo rank $OMPI_COMM_WORLD_RANK' | sort | tr '\\n' ' ' | grep -q 'rank 0 rank 1'",
    ),
    (
        "a sleep lasts as long as it was asked to",
        "python3 -c 'import time; a=time.monotonic(); time.sleep(0.2); b=time.monotonic(); assert 0.2 <= b-a < 20, b-a'",
    ),
    (
        "gossip-mgr shows which compute cores are free",
        "gossip-mgr run >/tmp/gossip.log 2>&1 & trap \"kill $!; wait $!\" EXIT; sees() { for i in $(seq 60); do gossip-mgr status | tee /tmp/status | grep -q \" $1 \" && return; sleep 0.5; done; cat /tmp/status /tmp/gossip.log; false; }\nsees 2/2 && { decouple sh -c 'while :; do :; done' & } && sees 1/2 && kill $! && sees 2/2",
    ),
    // Later tests start their own daemon on the same port.
    ("gossip-mgr has ended on SIGTERM", "gossip-mgr --version && ! gossip-mgr status"),
    (
        "gossip-mgr runs tasks on compute cores without being asked",
        "cd $(mktemp -d) && gossip-mgr tasks run --each a b c -- sh -c 'grep -qx $$ /sys/kernel/decouple/core*/pid' {}",
    ),
    (
        "small tasks run on compute cores, and survive a worker there",
        "[ \"$(gossip-mgr tasks start -j 2 -- decouple /run/job/bin/small_tasks)\" = '100 tasks on compute cores, 1 lost' ]",
    ),
    ("the wall clock is of this decade", "[ \"$(date +%Y)\" -ge 2026 ]"),
];

/// Tests of the first boot that one command runs. `mk test guest NAME` runs a group alone.
struct Group {
    name: &'static str,
    /// The prefix of its tests' names.
    title: &'static str,
    /// Whether the command must announce the number of its tests.
    is_planned: bool,
    command: String,
}

impl Group {
    /// A program of `bin` that prints TAP.
    fn program(name: &'static str, title: &'static str, command: &str) -> Self {
        Self { name, title, is_planned: true, command: format!("timeout 900 {command}") }
    }

    fn script(name: &'static str, title: &'static str, command: String) -> Self {
        Self { name, title, is_planned: false, command }
    }

    /// A program of `bin` whose exit status is the result of one test.
    fn one_test(name: &'static str, test: &str, command: &str) -> Self {
        let command = format!("echo 1..1; timeout 900 {command} || printf 'not '; echo 'ok {test}'");
        Self { name, title: "decouple", is_planned: true, command }
    }
}

/// The groups for which the small configuration is enough.
fn basic_groups() -> Result<Vec<Group>> {
    Ok(vec![
        Group::program("os-test", "linux", "bin/os-test"),
        Group::program("decouple-test", "decouple", "bin/decouple-test"),
        Group::program("decouple-guard", "decouple", "bin/decouple-guard"),
        Group::program("decouple-system", "decouple", "bin/decouple-system"),
        Group::program("decouple-quiet", "decouple", "bin/decouple-quiet"),
        Group::one_test("stress", "random attaches, detaches, signals and kills", "bin/decouple-stress 8"),
        Group::one_test("fuzz", "what a user calls reaches no other user", "bin/decouple-fuzz 5000"),
        Group::program("tables-test", "tables", "bin/tables-test"),
        Group::program("tables-test-decoupled", "tables, decoupled", "decouple bin/tables-test"),
        Group::script("programs", "linux", programs_script(serve_greeting()?)),
    ])
}

/// The group that `filter` names, with the filter that remains; or else all groups.
fn choose(mut groups: Vec<Group>, filter: Option<&str>) -> (Vec<Group>, Option<&str>) {
    if !groups.iter().any(|group| Some(group.name) == filter) {
        return (groups, filter);
    }
    groups.retain(|group| Some(group.name) == filter);
    (groups, None)
}

/// What Linux's log says where Linux itself, or a checker that it was built with, found a fault in Linux.
pub const COMPLAINTS: &str = "BUG:|WARNING:|INFO: (task|rcu)|detected stall|soft lockup|hard LOCKUP|recursive locking|circular locking|inconsistent lock|suspicious|UBSAN:";

/// A test of decoupled threads makes a private copy of a device's page, of which Linux warns (docs/CAVEATS.md).
const EXPECTED: &str = "WARNING: .* at mm/memory.c:.* do_wp_page";

/// Runs the group that `filter` names, or the tests whose name contains it.
pub fn run(builder: &Builder, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let folder = builder.tree().root().join("linux-guest-patches/tests/modes");
    let (mut files, modes) = modes::job_parts(builder, &folder, &|_| true)?;
    let mut groups = basic_groups()?;
    // These need the full configuration or much time.
    groups.extend([
        Group::program("turns-test", "decouple", "bin/turns-test"),
        Group::program("tables-test-crowd", "tables", "bin/tables-test crowd"),
        Group { is_planned: true, ..Group::script("tools", "decouple", "timeout 2700 sh decouple/run.sh bin".into()) },
    ]);
    groups.extend(RELEASES.map(|release| {
        let script = format!("timeout 900 sh decouple/released.sh {release} $PWD/{release}");
        Group {
            is_planned: true,
            ..Group::script(release, "released", format!("chmod -R a+rx . && BIN=$PWD/bin {script}"))
        }
    }));
    groups.push(Group::script("modes", "modes", modes));
    let (mut groups, filter) = choose(groups, filter);
    let is_one_group = groups.len() == 1;
    add_releases(builder, &mut groups, &mut files, tally)?;
    boot_twice(builder, groups, files, Shortcuts::Off, filter, tally)?;
    if is_one_group {
        return Ok(());
    }
    let wanted = |name: &str| filter.is_none_or(|filter| name.contains(filter));
    let programs = compile(builder)?;
    configuration::run(builder, &wanted, tally)?;
    giant::run(builder, &programs, &wanted, tally)?;
    smp::run(builder, &programs, smp::SPLITS, &wanted, tally)
}

/// Runs the part of these tests for which the small configuration is enough.
pub fn basic(builder: &Builder, shortcuts: Shortcuts, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let (groups, filter) = choose(basic_groups()?, filter);
    boot_twice(&builder.with_flavor(Flavor::Small), groups, Vec::new(), shortcuts, filter, tally)
}

fn boot_twice(
    builder: &Builder,
    mut groups: Vec<Group>,
    mut files: Vec<JobFile>,
    shortcuts: Shortcuts,
    filter: Option<&str>,
    tally: &mut Tally,
) -> Result<()> {
    let root = builder.tree().root();
    let wanted = |name: &str| filter.is_none_or(|filter| name.contains(filter));
    let name = "linux: sparse finds nothing in the guest Linux's own sources";
    if wanted(name) {
        let found = fs::read_to_string(builder.linux()?.sparse)?;
        tally.record(name, if found.is_empty() { Ok(()) } else { Err(anyhow::anyhow!("{found}")) });
    }
    let programs = compile(builder)?;
    // A disk of its own, which stays between the two boots.
    let folder = tempfile::tempdir_in(builder.cache().work("guest-tests")?)?;
    let disk = folder.path().join("disk.ext4");
    disk::copy(&builder.image()?, &disk)?;
    let complaints = format!("dmesg | grep -v '{EXPECTED}' | grep -E -A 3 '{COMPLAINTS}'");
    groups.push(Group::script(
        "log",
        "linux",
        format!("{complaints} && printf 'not '; echo 'ok its log has no complaint'"),
    ));
    files.push(("job.sh".into(), first_script(&groups).into_bytes()));
    for folder in [&programs.join("bin"), &root.join("decouple/tests/guest")] {
        for entry in fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))? {
            let path = entry?.path();
            if path.is_file() {
                let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
                let place = if folder.ends_with("bin") { format!("bin/{name}") } else { format!("decouple/{name}") };
                files.push((place, fs::read(&path)?));
            }
        }
    }
    let (kernel, archive) = builder.tacet_archive()?;
    let machine = shortcuts.machine(&Machine::new(3, "1G"));
    let boot = |files: &[JobFile]| {
        let system = System::Tacet { kernel: &kernel, archive: &archive, service: Service::first(1) };
        let job = Job {
            machine: &machine,
            system,
            image: &disk,
            keep_image: true,
            files,
            words: &shortcuts.words(""),
            meter: None,
            timeout: TIMEOUT,
        };
        job::succeed(&job, "the guest tests")
    };
    let name = "guest: the guest Linux boots, runs the tests and powers off";
    let outcome = match boot(&files) {
        Ok(outcome) => outcome,
        Err(error) => {
            tally.fail(name, &format!("{error:#}"));
            return Ok(());
        }
    };
    if wanted(name) {
        tally.record(
            name,
            if outcome.exit == 1 { Ok(()) } else { Err(anyhow::anyhow!("QEMU ended with {}", outcome.exit)) },
        );
    }
    for Group { name, title, is_planned, .. } in groups {
        read_suite(&outcome.results().join(name), title, is_planned, &wanted, tally);
    }
    let name = "linux: files survive a reboot, and gossip-mgr starts once it is configured";
    if wanted(name) {
        tally.record(name, boot(&[("job.sh".into(), SECOND_SCRIPT.as_bytes().to_vec())]).map(drop));
    }
    Ok(())
}

/// Adds the commands of the earlier releases that have a group to the files, a directory for each. A release that is
/// not in the history loses its group.
fn add_releases(builder: &Builder, groups: &mut Vec<Group>, files: &mut Vec<JobFile>, tally: &mut Tally) -> Result<()> {
    for release in RELEASES {
        let Some(at) = groups.iter().position(|group| group.name == release) else { continue };
        let Some(folder) = earlier::build(builder.tree(), builder.cache(), release, Part::Decouple)? else {
            tally.leave_out(&format!("released: {release}"), NO_HISTORY);
            groups.remove(at);
            continue;
        };
        for name in sorted_names(&folder)? {
            files.push((format!("{release}/{name}"), fs::read(folder.join(&name))?));
        }
    }
    Ok(())
}

/// The script of the second boot. The configuration that the first one wrote makes the init start gossip-mgr.
const SECOND_SCRIPT: &str = "cd /root && sha256sum -c kept.sum || exit 1
for i in $(seq 60); do gossip-mgr status --config /etc/gossip-mgr.toml && exit 0; sleep 0.5; done
cat /var/log/gossip-mgr.log
exit 1
";

/// The script of the first boot. Each group's output ends with the line `status N`.
fn first_script(groups: &[Group]) -> String {
    let mut script = String::from(
        "cd /run/job && chmod +x bin/* && head -c 3000000 /dev/urandom >/root/kept && (cd /root && sha256sum kept >kept.sum) || exit 1\n\
         ! gossip-mgr status 2>/dev/null && printf '[advice]\\ninterval_s = 5\\n' >/etc/gossip-mgr.toml || exit 1\n\
         export OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1\n",
    );
    for Group { name, command, .. } in groups {
        script.push_str(&format!("echo progress: {name}\n({command}\necho status $?) >results/{name} 2>&1\n"));
    }
    script + "sync\nexit 0\n"
}

/// Runs [`PROGRAMS`], and fetches the greeting from this port of the host.
fn programs_script(port: u16) -> String {
    let fetch = format!(
        "python3 -c \"import socket; s=socket.create_connection((\\\"10.0.2.2\\\",{port}),60); assert s.makefile().read()==\\\"{GREETING}\\\"\""
    );
    let mut script = String::from(
        "check() { if timeout 900 sh -c \"$2\" >/tmp/check.out 2>&1; then echo \"ok $1\"; else cat /tmp/check.out; echo \"not ok $1\"; fi; }\n",
    );
    for (name, command) in PROGRAMS.iter().chain([&("TCP reaches the outside", fetch.as_str())]) {
        script.push_str(&format!("check {} {}\n", job::quoted(name), job::quoted(command)));
    }
    script
}

/// The programs of linux-guest-patches/tests that all machines may ask for.
const PROGRAMS_IN_C: &[&str] = &[
    "os-test",
    "decouple-test",
    "decouple-guard",
    "decouple-system",
    "decouple-quiet",
    "decouple-stress",
    "decouple-fuzz",
    "tables-test",
    "turns-test",
    "smp-test",
    "giant-test",
    "decouple-ends",
    "node-test",
    "module/module-test",
    "module/rseq-test",
    "module/fill-test",
    "module/flush-test",
    "module/wipe-test",
    "module/keep-test",
    "module/key-test",
    "module/sample-test",
    "module/futex-test",
    "module/cycles",
];

/// Compiles the test programs, or finds them compiled. Returns a folder with them in its folder `bin`.
pub fn compile(builder: &Builder) -> Result<PathBuf> {
    let (root, libraries) = (builder.tree().root(), builder.tools()?.folder);
    // The name of the libraries' folder stands for their sources and headers.
    let key = Key::new("test programs 1")
        .text(&libraries.to_string_lossy())
        .text(&PROGRAMS_IN_C.join(" "))
        .path(&root.join("decouple/tests/guest"))?
        .path(&root.join("linux-guest-patches/tests"))?
        .path(&root.join("linux-guest-patches/files/include/uapi"))?;
    builder.cache().stage("test-programs", &key.finish(), |out| {
        let mut step = Step::begin(builder.cache(), "the tests' programs", 30)?;
        compile_into(&mut step, root, &libraries, &out.join("bin"))?;
        step.done();
        Ok(())
    })
}

fn compile_into(step: &mut Step, root: &Path, libraries: &Path, bin: &Path) -> Result<()> {
    fs::create_dir(bin)?;
    let tests = root.join("linux-guest-patches/tests");
    for name in PROGRAMS_IN_C {
        let mut command = Command::new("gcc");
        command.args(["-static", "-O2", "-pthread", "-I"]).arg(root.join("linux-guest-patches/files/include/uapi"));
        command.arg("-o").arg(bin.join(name.trim_start_matches("module/"))).arg(tests.join(format!("{name}.c")));
        step.run(&mut command, &format!("the compilation of {name}.c"))?;
    }
    let mut command = Command::new("sh");
    command.arg(root.join("decouple/tests/guest/build.sh")).arg(bin).env("LIBDECOUPLE", libraries);
    step.run(&mut command, "decouple/tests/guest/build.sh")
}

/// Sends the greeting to every program that connects to the returned port, as long as mk runs.
fn serve_greeting() -> Result<u16> {
    let listener = TcpListener::bind("127.0.0.1:0").context("no free TCP port")?;
    let port = listener.local_addr()?.port();
    std::thread::spawn(move || {
        for connection in listener.incoming().flatten() {
            let mut connection = connection;
            // An error with one guest does not matter to the next one.
            let _ = connection.write_all(GREETING.as_bytes());
        }
    });
    Ok(port)
}
