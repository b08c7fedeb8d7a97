//! Tests inside Linux on Tacet: Linux's behaviour towards programs, and decoupling. One boot runs
//! them all; a second boot checks the files that the first one left on the disk.

use super::output::read_suite;
use super::shortcuts::Shortcuts;
use super::tally::Tally;
use super::{configuration, giant, modes, smp};
use crate::build::Builder;
use crate::build::earlier::{self, NO_HISTORY, Part, RELEASES};
use crate::machine::job::{self, Job, JobFile};
use crate::machine::qemu::{Machine, System};
use crate::machine::split::Service;
use crate::support::cache::sorted_names;
use crate::support::child::{BUILD_LIMIT, Running};
use crate::support::disk;
use anyhow::{Context, Result, bail};
use fs_err as fs;
use std::io::Write;
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;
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

/// The suites of the first boot. For each: the file of its output, the prefix for its tests' names,
/// and whether its last line gives the number of tests.
const SUITES: &[(&str, &str, bool)] = &[
    ("os-test", "linux", true),
    ("programs", "linux", false),
    ("decouple-test", "decouple", true),
    ("decouple-guard", "decouple", true),
    ("decouple-system", "decouple", true),
    ("decouple-quiet", "decouple", true),
    ("stress", "decouple", false),
    ("fuzz", "decouple", false),
    ("tables-test", "tables", true),
    ("tables-test-decoupled", "tables, decoupled", true),
    ("log", "linux", false),
];

/// The suites that need the full configuration, much time or a quiet host, in the same form.
const FULL_SUITES: &[(&str, &str, bool)] = &[
    ("turns-test", "decouple", true),
    ("tables-test-crowd", "tables", true),
    ("tools", "decouple", false),
    ("modes", "modes", false),
];

/// More tests for the first boot.
#[derive(Default)]
struct Extra {
    files: Vec<JobFile>,
    script: String,
    /// In the form of [`SUITES`].
    suites: Vec<(&'static str, &'static str, bool)>,
}

/// What Linux's log says where Linux itself, or a checker that it was built with, found a fault in Linux.
pub const COMPLAINTS: &str = "BUG:|WARNING:|INFO: (task|rcu)|detected stall|soft lockup|hard LOCKUP|recursive locking|circular locking|inconsistent lock|suspicious|UBSAN:";

/// A test of decoupled threads makes a private copy of a device's page, of which Linux warns (docs/CAVEATS.md).
const EXPECTED: &str = "WARNING: .* at mm/memory.c:.* do_wp_page";

/// Runs the tests whose name contains `filter`.
pub fn run(builder: &Builder, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let wanted = |name: &str| filter.is_none_or(|filter| name.contains(filter));
    let folder = builder.tree().root().join("linux-guest-patches/tests/modes");
    let (mut files, modes) = modes::job_parts(builder, &folder, &|_| true)?;
    let mut script = String::from(
        "(timeout 900 bin/turns-test; echo status $?) >results/turns-test 2>&1\n\
         (timeout 900 bin/tables-test crowd; echo status $?) >results/tables-test-crowd 2>&1\n\
         (timeout 2700 sh decouple/run.sh bin; echo status $?) >results/tools 2>&1\n",
    );
    let mut suites = FULL_SUITES.to_vec();
    for release in released(builder, &mut files, tally)? {
        script.push_str(&format!(
            "chmod -R a+rx . && (BIN=$PWD/bin timeout 900 sh decouple/released.sh {release} $PWD/{release}; echo status $?) >results/{release} 2>&1\n"
        ));
        suites.push((release, "released", false));
    }
    script.push_str(&format!("{{\n{modes}echo status 0\n}} >results/modes 2>&1\n"));
    boot_twice(builder, Extra { files, script, suites }, Shortcuts::Off, filter, tally)?;
    let programs = compile(builder)?;
    configuration::run(builder, &wanted, tally)?;
    giant::run(builder, &programs, &wanted, tally)?;
    smp::run(builder, &programs, smp::SPLITS, &wanted, tally)
}

/// Runs the part of these tests for which the small configuration is enough.
pub fn basic(builder: &Builder, shortcuts: Shortcuts, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    boot_twice(builder, Extra::default(), shortcuts, filter, tally)
}

fn boot_twice(
    builder: &Builder,
    extra: Extra,
    shortcuts: Shortcuts,
    filter: Option<&str>,
    tally: &mut Tally,
) -> Result<()> {
    let root = builder.tree().root();
    let wanted = |name: &str| filter.is_none_or(|filter| name.contains(filter));
    let name = "linux: sparse finds nothing in the port's sources";
    if wanted(name) {
        let found = fs::read_to_string(builder.linux()?.sparse)?;
        tally.record(name, if found.is_empty() { Ok(()) } else { Err(anyhow::anyhow!("{found}")) });
    }
    let programs = compile(builder)?;
    // A disk of its own, which stays between the two boots.
    let folder = tempfile::tempdir_in(builder.cache().work("guest-tests")?)?;
    let disk = folder.path().join("disk.ext4");
    disk::copy(&builder.image()?, &disk)?;
    let port = serve_greeting()?;
    let mut files = extra.files;
    files.push(("job.sh".into(), first_script(port, &extra.script).into_bytes()));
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
    let name = "guest: Linux on Tacet boots, runs the tests and powers off";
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
    for (suite, title, planned) in SUITES.iter().chain(&extra.suites) {
        read_suite(&outcome.results().join(suite), title, *planned, &wanted, tally);
    }
    let name = "linux: files survive a reboot, and gossip-mgr starts once it is configured";
    if wanted(name) {
        tally.record(name, boot(&[("job.sh".into(), SECOND_SCRIPT.as_bytes().to_vec())]).map(drop));
    }
    Ok(())
}

/// Adds the commands of earlier releases to the files, a folder for each. Returns the releases that could be built.
fn released(builder: &Builder, files: &mut Vec<JobFile>, tally: &mut Tally) -> Result<Vec<&'static str>> {
    let mut built = Vec::new();
    for release in RELEASES {
        let Some(folder) = earlier::build(builder.tree(), builder.cache(), release, Part::Decouple)? else {
            tally.leave_out(&format!("released: {release}"), NO_HISTORY);
            continue;
        };
        for name in sorted_names(&folder)? {
            files.push((format!("{release}/{name}"), fs::read(folder.join(&name))?));
        }
        built.push(release);
    }
    Ok(built)
}

/// The script of the second boot. The configuration that the first one wrote makes the init start gossip-mgr.
const SECOND_SCRIPT: &str = "cd /root && sha256sum -c kept.sum || exit 1
for i in $(seq 60); do gossip-mgr status --config /etc/gossip-mgr.toml && exit 0; sleep 0.5; done
cat /var/log/gossip-mgr.log
exit 1
";

/// The script of the first boot. Each suite's output ends with the line `status N`.
fn first_script(port: u16, extra: &str) -> String {
    let mut script = String::from(
        "cd /run/job && chmod +x bin/* && head -c 3000000 /dev/urandom >/root/kept && (cd /root && sha256sum kept >kept.sum) || exit 1\n\
         ! gossip-mgr status 2>/dev/null && printf '[advice]\\ninterval_s = 5\\n' >/etc/gossip-mgr.toml || exit 1\n\
         export OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1\n\
         (timeout 900 bin/os-test; echo status $?) >results/os-test 2>&1\n\
         (timeout 900 bin/decouple-test; echo status $?) >results/decouple-test 2>&1\n\
         (timeout 900 bin/decouple-guard; echo status $?) >results/decouple-guard 2>&1\n\
         (timeout 900 bin/decouple-system; echo status $?) >results/decouple-system 2>&1\n\
         (timeout 900 bin/decouple-quiet; echo status $?) >results/decouple-quiet 2>&1\n\
         (timeout 900 bin/decouple-stress 8; s=$?; [ $s = 0 ] || printf 'not '; echo 'ok random attaches, detaches, signals and kills'; echo status $s) >results/stress 2>&1\n\
         (timeout 900 bin/decouple-fuzz 5000; s=$?; [ $s = 0 ] || printf 'not '; echo 'ok what a user calls reaches no other user'; echo status $s) >results/fuzz 2>&1\n\
         (timeout 900 bin/tables-test; echo status $?) >results/tables-test 2>&1\n\
         (timeout 900 decouple bin/tables-test; echo status $?) >results/tables-test-decoupled 2>&1\n\
         check() { if sh -c \"$2\" >/tmp/check.out 2>&1; then echo \"ok $1\"; else cat /tmp/check.out; echo \"not ok $1\"; fi; }\n\
         {\n",
    );
    for (name, command) in PROGRAMS {
        script.push_str(&format!("check {} {}\n", job::quoted(name), job::quoted(command)));
    }
    let fetch = format!(
        "python3 -c \"import socket; s=socket.create_connection((\\\"10.0.2.2\\\",{port}),60); assert s.makefile().read()==\\\"{GREETING}\\\"\""
    );
    script.push_str(&format!("check 'TCP reaches the outside' {}\n", job::quoted(&fetch)));
    script.push_str("echo status 0\n} >results/programs 2>&1\n");
    script.push_str(extra);
    script.push_str(&format!(
        "(dmesg | grep -v '{EXPECTED}' | grep -E -A 3 '{COMPLAINTS}' && printf 'not '; echo 'ok its log has no complaint'; echo status 0) >results/log\n"
    ));
    script.push_str("sync\nexit 0\n");
    script
}

/// Compiles the test programs, and returns a folder with them in its folder `bin`.
pub fn compile(builder: &Builder) -> Result<PathBuf> {
    // Most boots ask for the programs.
    static COMPILED: OnceLock<PathBuf> = OnceLock::new();
    if let Some(folder) = COMPILED.get() {
        return Ok(folder.clone());
    }
    let root = builder.tree().root();
    let folder = builder.cache().work_for(root, "guest-tests")?;
    let bin = folder.join("bin");
    fs::create_dir_all(&bin)?;
    let tests = root.join("linux-guest-patches/tests");
    for name in [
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
        "module/futex-test",
        "module/cycles",
    ] {
        let mut command = Command::new("gcc");
        command.args(["-static", "-O2", "-pthread", "-I"]).arg(root.join("linux-guest-patches/files/include/uapi"));
        command.arg("-o").arg(bin.join(name.trim_start_matches("module/"))).arg(tests.join(format!("{name}.c")));
        must(&mut command, &format!("the compilation of {name}.c"))?;
    }
    let mut command = Command::new("sh");
    command.arg(root.join("decouple/tests/guest/build.sh")).arg(&bin).env("LIBDECOUPLE", &builder.tools()?.folder);
    must(&mut command, "decouple/tests/guest/build.sh")?;
    Ok(COMPILED.get_or_init(|| folder).clone())
}

fn must(command: &mut Command, what: &str) -> Result<()> {
    if !Running::start(command, what)?.wait_within(BUILD_LIMIT)?.success() {
        bail!("{what} failed; its messages are above");
    }
    Ok(())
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
