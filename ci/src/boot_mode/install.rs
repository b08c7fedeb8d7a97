//! Tests of an installation on a server: start from a stick, login by ssh, installation on the
//! disk, and later upgrades of the kernels, the first of which fails.

use super::devices::{TIMEOUT, machine};
use crate::harness::script::with_library;
use crate::harness::shortcuts::FOR_A_SECOND_KERNEL;
use crate::harness::tally::Tally;
use crate::microkernel::bochs;
use anyhow::{Context, Result, bail};
use fs_err as fs;
use mk_build::command_line::CONSENT;
use mk_build::earlier::{NO_HISTORY, RELEASE};
use mk_build::split::Service;
use mk_build::support::child::{Running, interrupted};
use mk_build::{Access, Builder, Kernels, newc_archive};
use mk_emulator::cluster::nodes::configure;
use mk_emulator::devices::{Devices, Disk, Network};
use mk_emulator::qemu::{Firmware, option_path};
use std::ffi::OsStr;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

const STICK: &str = "boot: from a USB stick by UEFI, ssh with a key is the only way in";
const NETWORK: [(Firmware, &str); 2] = [
    (Firmware::Bios, "install: over the network by a BIOS, without a disk and without IPv6"),
    (Firmware::Uefi, "install: over the network by UEFI, without a disk"),
];
const INSTALL: &str = "install: a disk that is installed from a stick starts by a BIOS, and keeps good kernels only";
const BOCHS: &str =
    "install: on Bochs the disk starts with its root file system in memory, and a program runs decoupled";

/// Checks the only node of a cluster: prints the number of threads that serve /home, the node's
/// troubles, and its name.
const IS_NODE: &str = "gossip-mgr status >/dev/null && cat /proc/fs/nfsd/threads && tacet-cluster check && hostname";

/// A file that comes with the kernels, and what the newer ones have as that.
const HEADER: &str = "/usr/local/include/decouple.h";
const NEWER: &str = "a newer release's";

/// The scripts that manage kernels and their programs.
const MANAGERS: [&str; 3] =
    ["/usr/local/lib/tacet/disk.sh", "/usr/local/sbin/tacet-upgrade", "/usr/local/sbin/tacet-init"];

/// Larger than the stick.
const DISK_BYTES: u64 = 4 << 30;

/// The start from a stick, if its name contains `filter`.
pub fn stick(builder: &Builder, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    if filter.is_none_or(|filter| STICK.contains(filter)) {
        let folder = tempfile::tempdir()?;
        let made = make_stick(builder, folder.path(), "tacet_ssh=key");
        tally.record(STICK, made.and_then(|()| from_stick(folder.path()).map(drop)));
    }
    Ok(())
}

fn from_network(builder: &Builder, firmware: Firmware) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let place = |name: &str| folder.path().join(name);
    make_key(folder.path())?;
    fs::create_dir(place("served"))?;
    let cluster = place("cluster");
    configure(builder, "alone 10.0.2.15/24 1\n", &cluster)?;
    let words = if firmware == Firmware::Bios { "tacet_ssh=key ipv6.disable=1" } else { "tacet_ssh=key" };
    let words = mk_build::netboot_command_line(Service::first(1), &format!("{CONSENT} {words}"));
    let access = Access { key: Some(&place("key.pub")), password: "secret" };
    let (image, served) = (builder.image()?, place("served"));
    mk_build::make_netboot(builder, &words, &image, &access, Some(&cluster), [&served, &served])?;
    let node = Node::start(folder.path(), "network", firmware, |command, port| {
        let file = if firmware == Firmware::Bios { "bios.0" } else { "uefi.efi" };
        let served = option_path(&served);
        let network = format!("user,id=n0,hostfwd=tcp:127.0.0.1:{port}-:22,tftp={served},bootfile={file}");
        command.args(["-netdev", &network, "-device", "e1000e,netdev=n0,bootindex=1", "-m", "2G"]);
    })?;
    node.wait_for("decouple -c 1 findmnt -n -o FSTYPE / && getent shadow root", |said| {
        said.starts_with("overlay\nroot:$6$")
    })?;
    node.wait_for(IS_NODE, |said| said == "4\nalone\n")?;
    node.has_clean_log()
}

/// Runs the tests whose name contains `filter`: the whole installation, and the starts over the
/// network. They take some minutes.
pub fn run(builder: &Builder, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    for (firmware, name) in NETWORK.iter().filter(|(_, name)| filter.is_none_or(|filter| name.contains(filter))) {
        tally.record(name, from_network(builder, *firmware));
    }
    if filter.is_none_or(|filter| BOCHS.contains(filter)) {
        tally.record(BOCHS, bochs::disk(builder));
    }
    if filter.is_none_or(|filter| INSTALL.contains(filter)) {
        tally.record(INSTALL, check(builder));
    }
    Ok(())
}

fn make_key(folder: &Path) -> Result<()> {
    let mut command = Command::new("ssh-keygen");
    if !command.args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(folder.join("key")).status()?.success() {
        bail!("ssh-keygen made no key");
    }
    Ok(())
}

/// Makes the stick, an ssh key that may log in, and an empty disk. `words` are for Linux's command line.
fn make_stick(builder: &Builder, folder: &Path, words: &str) -> Result<()> {
    let place = |name: &str| folder.join(name);
    make_key(folder)?;
    let words = mk_build::disk_command_line(Service::first(1), &format!("{CONSENT} {words}"));
    let kernels = builder.kernels()?;
    let access = Access { key: Some(&place("key.pub")), password: "secret" };
    mk_build::make_disk(&kernels, &words, &builder.image()?, &access, &place("stick"))?;
    Ok(fs::File::create(place("disk"))?.set_len(DISK_BYTES)?)
}

fn check(builder: &Builder) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let place = |name: &str| folder.path().join(name);
    make_stick(builder, folder.path(), &format!("tacet_ssh=key {FOR_A_SECOND_KERNEL}"))?;
    install(from_stick(folder.path())?).context("started from the stick")?;

    let nothing = place("modules");
    fs::create_dir(&nothing)?;
    fs::write(place("archive"), newc_archive(&[("root", &fs::read(builder.kernel()?.root)?)]))?;
    fs::write(place("header"), NEWER)?;
    let all = builder.kernels()?;
    let mut programs = all.programs.clone();
    programs.retain(|(_, place)| MANAGERS.contains(&place.as_str()));
    programs.push((place("header"), HEADER.to_owned()));
    last_releases_managers(builder, &place("managers.tar"))?;
    let broken = Kernels { name: "broken".into(), archive: place("archive"), modules: nothing, programs, ..all };
    broken.pack(&place("broken"))?;
    Kernels { name: "good".into(), programs: broken.programs, ..builder.kernels()? }.pack(&place("good"))?;
    from_disk(folder.path()).context("started from the disk")
}

/// Writes a tar with the [`MANAGERS`] of the last release.
fn last_releases_managers(builder: &Builder, tar: &Path) -> Result<()> {
    let mut command = Command::new("git");
    command.args(["archive", "--output"]).arg(tar).arg(format!("{RELEASE}:mk/image/files"));
    command.args(MANAGERS.map(|place| &place[1..])).current_dir(builder.tree().root());
    if command.status()?.success() { Ok(()) } else { bail!(NO_HISTORY) }
}

/// Starts the machine from the stick, and checks that its parts work.
fn from_stick(folder: &Path) -> Result<Node> {
    let devices = Devices { disk: Disk::Usb, network: Network::E1000e, ports: true };
    let node = Node::start(folder, "stick", Firmware::Uefi, |command, port| {
        devices.add_disk(command, &folder.join("stick"), ",cache=unsafe");
        devices.add_network(command, Some(port));
        let drive = format!("file={},if=none,id=d1,format=raw,cache=unsafe", option_path(&folder.join("disk")));
        command.args(["-drive", &drive, "-device", "nvme,drive=d1,serial=new"]);
        command.args(["-device", "VGA", "-device", "usb-kbd,bus=usb.0"]);
    })?;
    let report = node.wait_for("tacet-report && decouple -c 1 true", |_| true)?;
    if let Some(missing) =
        ["xhci_hcd", "usb-storage", "e1000e", "Tacet microkernel"].iter().find(|word| !report.contains(**word))
    {
        bail!("tacet-report does not name {missing}:\n{report}");
    }
    node.wait_for("getent shadow root", |line| line.starts_with("root:$6$")).context("root's password")?;
    if node.ssh("PubkeyAuthentication=no", "true", None)?.status.success() {
        bail!("ssh lets in without a key");
    }
    if !node.log().contains("ssh root@10.0.2.15") {
        bail!("the serial line does not tell the address:\n{}", node.log());
    }
    node.wait_for("cat /dev/vcs1", |screen| screen.contains("login:")).context("the screen")?;
    node.has_clean_log()?;
    Ok(node)
}

fn install(node: Node) -> Result<()> {
    let refused = node.run("tacet-install --yes sda", None)?;
    if refused.status.success() || !String::from_utf8_lossy(&refused.stderr).contains("runs from") {
        bail!("tacet-install overwrites the stick that it runs from: {refused:?}");
    }
    let install = "echo installed 10.0.2.15/24 1 >nodes && tacet-cluster make cluster nodes && \
                   tacet-install --yes --cluster cluster --hostname installed --service 0-0 nvme0n1";
    let installed = node.run(install, None)?;
    if !installed.status.success() {
        bail!("tacet-install failed: {installed:?}");
    }
    // The connection ends with the machine.
    node.run("poweroff", None)?;
    match node.running.wait_until(Instant::now() + TIMEOUT, || {})? {
        Some(status) if status.code() == Some(1) => Ok(()),
        status => bail!("the machine was not switched off in order: {status:?}"),
    }
}

fn from_disk(folder: &Path) -> Result<()> {
    let devices = Devices { disk: Disk::Nvme, network: Network::E1000e, ports: false };
    let node = Node::start(folder, "disk", Firmware::Bios, |command, port| {
        devices.add_disk(command, &folder.join("disk"), ",cache=unsafe");
        devices.add_network(command, Some(port));
        // As a real machine, which starts anew by itself.
        let ends = |word: &OsStr| word == "-no-reboot" || word.as_encoded_bytes().starts_with(b"isa-debug-exit");
        let mut words: Vec<_> = command.get_args().map(OsStr::to_owned).collect();
        while let Some(at) = words.iter().position(|word| ends(word)) {
            let first = if words[at] == "-no-reboot" { at } else { at - 1 };
            words.drain(first..=at);
        }
        *command = Command::new(command.get_program());
        command.args(words);
    })?;
    let text = node.wait_for("hostname && df --output=size -BM /", |_| true)?;
    let size = text.split_whitespace().last().and_then(|size| size.trim_end_matches('M').parse::<u64>().ok());
    if !text.starts_with("installed\n") || size.is_none_or(|size| size < 3000) {
        bail!("the name or the size of the new root is wrong:\n{text}");
    }
    node.wait_for(IS_NODE, |said| said == "4\ninstalled\n")?;
    node.has_clean_log()?;
    let broken = node.run("cat >broken && tacet-upgrade broken && reboot", Some(&folder.join("broken")))?;
    // The broken kernel reports why it ends, and then the old kernel starts.
    node.wait_for("tacet-upgrade --list", |list| list.contains("broken  (did not come up"))
        .with_context(|| format!("after the upgrade: {}", String::from_utf8_lossy(&broken.stderr)))?;
    if !node.log().contains("cannot start Linux") {
        bail!("the broken kernel was not started:\n{}", node.log());
    }
    // From here on the machine has the last release's scripts.
    let earlier = "tar -xC / --no-overwrite-dir";
    let earlier = node.run(earlier, Some(&folder.join("managers.tar")))?;
    if !earlier.status.success() {
        bail!("the last release's scripts were not installed: {earlier:?}");
    }
    let upgrade = "cat >good && tacet-upgrade good && reboot";
    let good = node.run(upgrade, Some(&folder.join("good")))?;
    node.wait_for("tacet-upgrade --list", |list| list.contains("good  (runs now, starts)"))
        .with_context(|| format!("after the second upgrade: {}", String::from_utf8_lossy(&good.stderr)))?;
    let header = format!("cat {HEADER}");
    node.wait_for(&header, |text| text == NEWER).context("the programs of the newer kernel")?;
    node.has_clean_log()?;
    let back = "tacet-upgrade --use $(tacet-upgrade --list | sed 's/ .*//' | grep -vx -e good -e broken) && reboot";
    node.run(back, None)?;
    node.wait_for(&header, |text| text.contains("decouple_attach")).context("the programs of the older kernel")?;
    node.has_clean_log()?;
    // The connection ends with the machine, which ACPI switches off.
    node.run("poweroff", None)?;
    match node.running.wait_until(Instant::now() + TIMEOUT, || {})? {
        Some(status) if status.success() => Ok(()),
        status => bail!("the machine was not switched off: {status:?}"),
    }
}

/// A machine that is reached by ssh.
struct Node {
    running: Running,
    folder: PathBuf,
    log: PathBuf,
    port: String,
}

impl Node {
    /// Starts a machine. `add` adds its devices to QEMU's command, with a network card that leads
    /// from the host's port to ssh. `name` is the name of the log.
    fn start(folder: &Path, name: &str, firmware: Firmware, add: impl Fn(&mut Command, u16)) -> Result<Self> {
        let log = folder.join(format!("{name}.log"));
        let port = TcpListener::bind("127.0.0.1:0").and_then(|socket| socket.local_addr())?.port();
        let mut command = machine().empty(&log);
        firmware.add(&mut command, folder)?;
        add(&mut command, port);
        let running = Running::start(&mut command, "QEMU")?;
        Ok(Self { running, folder: folder.to_owned(), log, port: port.to_string() })
    }

    fn log(&self) -> String {
        fs::read(&self.log).map(|log| String::from_utf8_lossy(&log).into_owned()).unwrap_or_default()
    }

    fn has_clean_log(&self) -> Result<()> {
        let output = self.run(&with_library("log_is_clean"), None)?;
        if output.status.success() { Ok(()) } else { bail!("the kernel's log is not clean: {output:?}") }
    }

    fn run(&self, script: &str, input: Option<&Path>) -> Result<Output> {
        self.ssh("PubkeyAuthentication=yes", script, input)
    }

    fn ssh(&self, option: &str, script: &str, input: Option<&Path>) -> Result<Output> {
        let mut command = Command::new("timeout");
        command.args([&TIMEOUT.as_secs().to_string(), "ssh"]);
        let known = ["BatchMode=yes", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "LogLevel=ERROR"];
        // A machine that restarts does not close its connections, so ssh needs time limits.
        let patience = ["ConnectTimeout=20", "ServerAliveInterval=20"];
        for option in [option].iter().chain(&known).chain(&patience) {
            command.args(["-o", option]);
        }
        command.arg("-i").arg(self.folder.join("key")).args(["-p", &self.port, "root@127.0.0.1", script]);
        command.stdin(match input {
            Some(file) => fs::File::open(file)?.into_parts().0.into(),
            None => Stdio::null(),
        });
        Ok(command.output()?)
    }

    /// Repeats the script until it succeeds and its output is as `wanted`.
    fn wait_for(&self, script: &str, wanted: impl Fn(&str) -> bool) -> Result<String> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let output = self.run(script, None)?;
            let text = String::from_utf8_lossy(&output.stdout).into_owned();
            if output.status.success() && wanted(&text) {
                return Ok(text);
            }
            if interrupted() || Instant::now() > deadline {
                let errors = String::from_utf8_lossy(&output.stderr);
                bail!("`{script}` does not say what it should: {text}{errors}\nlog:\n{}", self.log());
            }
            std::thread::sleep(Duration::from_secs(1));
        }
    }
}
