//! `mk test --accel kvm` on a host without KVM. QEMU 10 emulates AMD's SVM, so Linux's own KVM runs inside it. That
//! machine reads this host's programs, checkout and cache, and runs this mk.

use crate::boot_mode::guest;
use crate::harness::tally::Tally;
use anyhow::{Result, ensure};
use mk_build::Builder;
use mk_build::support::child::Running;
use mk_build::support::tree::Tree;
use mk_emulator::devices::{Devices, Network};
use mk_emulator::emulator::Emulator;
use mk_emulator::job::{self, Job, quoted, with_variables};
use mk_emulator::kernel_log;
use mk_emulator::qemu::{Machine, Payload, option_path};
use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// The processor of QEMU 10, without the string instructions that QEMU executes byte by byte.
pub const CPU: &str = "max,-cx16,-erms,-fsrm,-fzrm,-fsrs,-fsrc,-la57,-mpx";
const MEMORY: &str = "4G";
/// CPU 0 runs no guest, and each CPU of a guest has one of the others. Otherwise a CPU that spins would hold up its
/// partner for a time slice.
const CORES: u32 = 7;
const TITLE: &str = "KVM in the emulator";

/// The folders that mk reads when all is built. The keys of the cache ask the compiler and apt.
fn folders(tree: &Tree) -> Vec<PathBuf> {
    let of_rust = [("CARGO_HOME", ".cargo"), ("RUSTUP_HOME", ".rustup")].map(|(variable, usual)| {
        env::var_os(variable).map_or(env::home_dir().unwrap_or_default().join(usual), PathBuf::from)
    });
    let system = ["/usr", "/etc", "/var/lib/apt", "/var/lib/dpkg"].map(PathBuf::from);
    let all = system.into_iter().chain(of_rust).chain([tree.root(), tree.cache()].map(Path::to_owned));
    all.filter(|folder| folder.is_dir()).collect()
}

/// Starts the file server, whose socket is then in `work`.
fn share(builder: &Builder, work: &Path) -> Result<Running> {
    let mut command = Command::new("unshare");
    command.args([
        "--map-root-user",
        "--mount",
        "sh",
        "-c",
        include_str!("../../tests/hypervisors/share.sh"),
        "share.sh",
    ]);
    command.arg("/usr/lib/qemu/virtiofsd").arg(work).args(folders(builder.tree()));
    let mut server = Running::start(&mut command, "virtiofsd")?;
    let deadline = Instant::now() + Duration::from_secs(300);
    while !work.join("socket").exists() {
        ensure!(server.pipes().try_wait()?.is_none() && Instant::now() < deadline, "virtiofsd has not started");
        std::thread::sleep(Duration::from_millis(100));
    }
    Ok(server)
}

/// The script that runs `mk test` with each of these lists of words.
fn script(tree: &Tree, lines: &[String]) -> Result<String> {
    let inherited = ["PATH", "HOME", "CARGO_HOME", "RUSTUP_HOME"].map(|name| Some((name, env::var(name).ok()?)));
    let own = [("TACET_TREE", tree.root()), ("TACET_CACHE", tree.cache())];
    let variables = inherited.into_iter().flatten().chain(own.map(|(name, path)| (name, path.display().to_string())));
    let variables: String = variables.map(|(name, value)| format!("{name}={} ", quoted(&value))).collect();
    let mk = format!("{variables}{} --no-install", quoted(&env::current_exe()?.to_string_lossy()));
    Ok(with_variables(&[("mk", &mk), ("lines", &lines.join("\n"))], include_str!("../../tests/hypervisors/outer.sh")))
}

/// Counts a line of the inner mk, or shows it.
fn count(line: &str, tally: &mut Tally) {
    let named = |name: &str| format!("{TITLE}: {}", name.trim_start());
    match line.split_once(' ') {
        Some(("ok", name)) => tally.pass(&named(name)),
        Some(("FAILED", name)) => tally.fail(&named(name), ""),
        Some(("skipped", rest)) if let Some((name, reason)) = rest.split_once(" (") => {
            tally.leave_out(&named(name), reason.trim_end_matches(')'));
        }
        _ => eprintln!("  | {line}"),
    }
}

/// Runs a suite there for each of the `lines`, which have the words of `mk test`.
pub fn run(builder: &Builder, lines: &[String], tally: &mut Tally) -> Result<()> {
    // virtiofsd must give up all further groups, which a user's namespace forbids.
    if !nix::unistd::getgroups()?.is_empty() {
        tally.leave_out(TITLE, "QEMU's virtiofsd needs root without groups: setpriv --clear-groups ./mk/test");
        return Ok(());
    }
    // The inner mk runs with `--short`, and must find its builds in the cache.
    let builder = builder.with_debug_tools(false);
    guest::compile(&builder)?;
    builder.module()?;
    builder.late_tests()?;
    builder.checked_kernel()?;
    builder.test_modules()?;
    builder.meter()?;
    let (emulator, kernel, image) =
        (Emulator::newer(&builder)?, &builder.vendor_with_workaround()?, builder.vendor_image_with(&[])?);
    let work = tempfile::tempdir()?;
    let _server = share(&builder, work.path())?;
    let options = format!(
        "-cpu {CPU} -object memory-backend-memfd,id=memory,size={MEMORY},share=on -machine memory-backend=memory \
         -device vhost-user-fs-pci,chardev=files,tag=host -chardev"
    );
    let socket = format!("socket,id=files,path={}", option_path(&work.path().join("socket")));
    let extra = options.split_whitespace().map(String::from).chain([socket]).collect();
    let devices = Devices { network: Network::None, ..Devices::default() };
    let machine = Machine { emulator, devices, extra, ..Machine::new(CORES, MEMORY) };
    let system = Payload::Vendor { kernel, arguments: "tsc=reliable mitigations=off cryptomgr.notests no_timer_check" };
    let files = [("job.sh".to_owned(), script(builder.tree(), lines)?.into())];
    let job = Job::new(&machine, system, &image, &files, Duration::from_secs(3 * 3600));
    let outcome = job::run(&job, |line| line.into_iter().for_each(|line| count(line, tally)))?;
    let ended = outcome.expect_success(TITLE).and_then(|()| kernel_log::check(&outcome, TITLE));
    tally.record(&format!("{TITLE}: mk succeeds, and the host's log is clean"), ended);
    Ok(())
}
