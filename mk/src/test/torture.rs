//! Linux on several service cores under load. `mk test` without a suite leaves these tests out. The
//! loads are the kernel's own torture tests of RCU and of locks, stress-ng, which verifies its
//! results, hackbench, and a parallel build, whose result is compared with vendor Linux's.

use super::guest::COMPLAINTS;
use super::output::read_suite;
use super::tally::Tally;
use crate::build::{Builder, Load};
use crate::machine::job::{self, Job};
use crate::machine::qemu::{Machine, System};
use crate::machine::split::Split;
use anyhow::{Result, ensure};
use fs_err as fs;
use std::time::Duration;

const TITLE: &str = "torture";

/// For each load: a name, and a shell command that runs for about `$seconds` on `$cpus` CPUs. Exit
/// status 0 passes.
const LOADS: &[(&str, &str)] = &[
    ("rcutorture", "module rcutorture"),
    ("locktorture, spinlocks", "module locktorture torture_type=spin_lock"),
    ("locktorture, mutexes", "module locktorture torture_type=mutex_lock"),
    ("locktorture, reader-writer semaphores", "module locktorture torture_type=rwsem_lock"),
    ("stress-ng cpu", "stress cpu"),
    ("stress-ng vm", "stress vm --vm-bytes 128M"),
    ("stress-ng fork", "stress fork"),
    ("stress-ng futex", "stress futex"),
    ("stress-ng mmap", "stress mmap --mmap-bytes 32M"),
    ("stress-ng switch", "stress switch"),
    ("stress-ng sock", "stress sock"),
    (
        "hackbench",
        "end=$(($(date +%s) + seconds)); while [ $(date +%s) -lt $end ]; do hackbench -g $cpus -l 20 && hackbench -g $cpus -l 20 -T -p || exit 1; done",
    ),
];

/// Shell functions for the commands. A load passes only if Linux's log has no complaint from that
/// time.
const FUNCTIONS: &str = r#"cd /run/job && tar --keep-directory-symlink -xf load.tar -C / || exit 1
module() { # NAME PARAMETERS; it tells how it went when it is removed
    modprobe "$@" && sleep $seconds && modprobe -r $1 && dmesg | grep -q 'End of test: SUCCESS'
}
stress() { # CLASS OPTIONS
    class=$1 && shift
    stress-ng --$class $cpus "$@" --verify --timeout $seconds --temp-path /tmp
}
boot() { # after its first complaint lockdep looks at nothing any more
    dmesg | grep -E -A 40 -m 1 "$complaints" && printf 'not '
    echo 'ok no complaint since the boot'
}
load() { # NAME COMMAND
    echo "torture: $1" >/dev/hvc0
    dmesg -C
    if (eval "$2") >out 2>&1 && ! dmesg | grep -qE "$complaints"; then echo "ok $1"; else
        tail -n 5 out
        dmesg | grep -E -A 9 -m 1 "$complaints"
        echo "not ok $1"
    fi
}
"#;

/// Runs the tests whose name contains `filter`.
pub fn run(builder: &Builder, split: &Split, seconds: u64, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    loads(builder, split, seconds, filter, tally)?;
    let name = "torture: a parallel build gives what it gives on vendor Linux";
    if filter.is_none_or(|filter| name.contains(filter)) {
        tally.record(name, compile(builder, split));
    }
    Ok(())
}

/// Lua, built by as many processes as Linux has CPUs.
const COMPILE: &str = r"cd /run/job && tar --keep-directory-symlink -xf load.tar -C / && mkdir /var/tmp/lua || exit 1
tar -xf /usr/src/lua.tar.gz -C /var/tmp/lua --strip-components 1 && cd /var/tmp/lua/src || exit 1
make -j$(nproc) linux 2>&1 || exit 1
sha256sum *.o lua luac liblua.a >/run/job/results/sums && ./lua -e 'print(6 * 7)' | grep -qx 42
";

fn compile(builder: &Builder, split: &Split) -> Result<()> {
    let (kernel, archive) = builder.tacet_archive()?;
    let vendor = builder.vendor_with_workaround()?;
    let image = builder.image()?;
    let files = [("job.sh".into(), COMPILE.into()), ("load.tar".into(), fs::read(builder.load(Load::Compiler)?)?)];
    let machine = Machine::new(split.cores, "2G");
    let sums = |system, what| -> Result<String> {
        eprintln!("mk: a parallel build on {what}");
        let (image, files) = (image.as_path(), &files);
        let timeout = Duration::from_secs(1800);
        let job = Job { machine: &machine, system, image, keep_image: false, files, words: "", meter: None, timeout };
        let outcome = job::succeed(&job, what)?;
        Ok(fs::read_to_string(outcome.results().join("sums"))?)
    };
    let ours = sums(System::Tacet { kernel: &kernel, archive: &archive, service: split.service }, "Tacet")?;
    let theirs = sums(System::Vendor { kernel: &vendor, arguments: "" }, "vendor Linux")?;
    ensure!(ours == theirs, "Tacet's files:\n{ours}vendor Linux's:\n{theirs}");
    Ok(())
}

/// Runs the loads that share one boot.
fn loads(builder: &Builder, split: &Split, seconds: u64, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let wanted: Vec<_> = LOADS
        .iter()
        .filter(|(name, _)| filter.is_none_or(|filter| format!("{TITLE}: {name}").contains(filter)))
        .collect();
    if wanted.is_empty() {
        return Ok(());
    }
    let cpus = split.service.cores().count();
    let mut script = format!("{FUNCTIONS}complaints='{COMPLAINTS}'\nseconds={seconds} cpus={cpus}\n{{\nboot\n");
    for (name, command) in &wanted {
        script.push_str(&format!("load '{name}' '{command}'\n"));
    }
    script.push_str("echo status 0\n} >results/torture 2>&1\n");
    let (kernel, archive) = builder.tacet_archive()?;
    let job = Job {
        machine: &Machine::new(split.cores, "2G"),
        system: System::Tacet { kernel: &kernel, archive: &archive, service: split.service },
        image: &builder.image()?,
        keep_image: false,
        files: &[("job.sh".into(), script.into_bytes()), ("load.tar".into(), fs::read(builder.load(Load::Stress)?)?)],
        words: "",
        meter: None,
        timeout: Duration::from_secs(300 + wanted.len() as u64 * (4 * seconds + 120)),
    };
    let tell = |line: Option<&str>| {
        if let Some(name) = line.and_then(|line| line.strip_prefix("torture: ")) {
            eprintln!("mk: {name}, for {seconds} s on {cpus} CPUs");
        }
    };
    match job::run(&job, tell).and_then(|outcome| outcome.expect_success(TITLE).map(|()| outcome)) {
        Ok(outcome) => read_suite(&outcome.results().join("torture"), TITLE, false, &|_| true, tally),
        Err(error) => tally.fail("torture: Linux survives it", &format!("{error:#}")),
    }
    Ok(())
}
