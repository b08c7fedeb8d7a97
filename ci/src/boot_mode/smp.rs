//! Linux on several service cores: tests that need more than one CPU, and the tests of one CPU
//! again.

use crate::harness::script::{self, Script};
use crate::harness::tally::Tally;
use anyhow::Result;
use fs_err as fs;
use mk_build::Builder;
use mk_build::split::Service;
use mk_emulator::job::{self, Job};
use mk_emulator::qemu::{Machine, Payload};
use std::path::Path;
use std::time::Duration;

/// The number of the machine's cores, and the number of service cores among them. The others are
/// compute cores.
pub type Cores = (u32, u32);

/// The splits that `mk test` without a suite tests.
pub const SPLITS: &[Cores] = &[FAR_CORE, WITH_NODES];

/// These machines have two NUMA nodes. The second node has the compute core, or two service cores.
const FAR_CORE: Cores = (3, 2);
const WITH_NODES: Cores = (4, 4);

/// A machine with two NUMA nodes. The first node has cores 0 and 1. Each core has a socket of its own, because Linux
/// warns of a cache that two nodes share.
pub fn with_two_nodes(cores: u32) -> Machine {
    let arguments = format!(
        "-smp sockets={cores} \
         -object memory-backend-ram,id=near,size=512M -object memory-backend-ram,id=far,size=512M \
         -numa node,memdev=near,cpus=0-1 -numa node,memdev=far,cpus=2-{} -numa dist,src=0,dst=1,val=21",
        cores - 1
    );
    Machine { extra: arguments.split_whitespace().map(String::from).collect(), ..Machine::new(cores, "1G") }
}

/// Boots once for each split; the programs are in `programs`/bin.
pub fn run(
    builder: &Builder,
    programs: &Path,
    splits: &[Cores],
    wanted: &dyn Fn(&str) -> bool,
    tally: &mut Tally,
) -> Result<()> {
    let image = builder.image()?;
    let (kernel, archive) = builder.tacet_archive()?;
    for &(cores, service) in splits {
        let nodes = (cores, service) == WITH_NODES;
        // Emulated CPUs share the host's, so more of them need more time.
        let seconds = 300.max(75 * cores);
        let title = format!("linux on {service} of {cores} cores");
        let mut suites = vec![("os-test", String::new())];
        if service > 1 {
            suites.push(("smp-test", cores.to_string()));
        }
        if service < cores {
            suites.extend(["decouple-test", "decouple-quiet", "decouple-ends"].map(|name| (name, String::new())));
        }
        let far_core = (cores, service) == FAR_CORE;
        if far_core {
            suites.push(("node-test", String::new()));
        }
        let (mut script, mut files) = (Script::default(), vec![script::file(builder, "guest/nodes.sh")?]);
        for (name, arguments) in &suites {
            script = script.step(name, &format!("timeout {seconds} bin/{name} {arguments}"));
            files.push((format!("bin/{name}"), fs::read(programs.join("bin").join(name))?));
        }
        if nodes {
            script = script.step("nodes", "sh nodes.sh");
        }
        let machine = if nodes || far_core { with_two_nodes(cores) } else { Machine::new(cores, "1G") };
        let system = Payload::Tacet { kernel: &kernel, archive: &archive, service: Service::first(service) };
        let files = script.with_files(&files);
        let timeout = Duration::from_secs(300 + u64::from(seconds) * suites.len() as u64);
        let job = Job::new(&machine, system, &image, &files, timeout);
        match job::succeed(&job, &title) {
            Ok(outcome) => script.read(&outcome, &title, wanted, tally),
            Err(error) => tally.fail(&format!("{title}: it boots and powers off"), &format!("{error:#}")),
        }
    }
    Ok(())
}
