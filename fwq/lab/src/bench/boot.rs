//! `mk bench boot`: the time of a boot. In boot mode also that of a derivation and of `decouple status`, which could grow with
//! the number of cores.

use super::variants;
use crate::load::Load;
use crate::options::{Common, Offer, least};
use crate::rows::{Key, Rows};
use crate::study::{self, Found, Study};
use anyhow::{Context, Result};
use fs_err as fs;
use mk_build::support::child::Running;
use mk_build::support::progress::Step;
use mk_build::{Builder, newc_archive};
use mk_emulator::emulator::Emulator;
use mk_emulator::job::BEGIN;
use mk_emulator::qemu::{Direct, Machine};
use mk_emulator::rig::{Metered, Rig};
use mk_emulator::system::System::*;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

pub const OFFER: Offer = Offer {
    verb: "mk bench boot",
    is_parallel: false,
    systems: &[Stock, Confined, IdleSiblings, Partition, Tuned, Siblings, WholeCores, BootModeLinux, BootMode],
    default_systems: &[Stock, BootMode],
    loads: &[Load::Quiet],
    default_loads: &[Load::Quiet],
    default_ranks: 1,
};

const TIMEOUT: Duration = Duration::from_secs(3600);

/// From this number of cores on, the machine has an x2APIC, and boot mode the full guest Linux.
const MANY: u32 = 64;
/// QEMU starts more than 255 cores only with an IOMMU that can address them. By default each disk has a queue for each core,
/// and QEMU spends its time on polling them.
const FOR_MANY: &str =
    "-machine kernel-irqchip=split -device intel-iommu,intremap=on,eim=on -global virtio-blk-device.num-queues=1";

#[derive(clap::Args)]
#[command(after_help = "\
--ranks is the number of compute cores, 1 by default. The default systems are stock and boot-mode.

Examples:
  mk bench boot --seeds 1,2,3
  mk bench boot --systems boot-mode --ranks 63,255,511")]
pub struct Arguments {
    #[command(flatten)]
    pub common: Common,
}

impl Arguments {
    pub fn measure(&self, builder: &Builder) -> Result<(Rows, PathBuf)> {
        let (common, keys) = (&self.common, study::keys(&self.common, &OFFER, 1));
        let mut study = Study::begin(builder, common, &OFFER, "boot", "The time of a boot")?;
        let has_many = keys.iter().any(|key| common.split(key.ranks).cores >= MANY);
        let builder = &least(builder, false).with_flavor(common.flavor(builder, has_many));
        let rig = Rig::metered(builder, &common.systems(&OFFER), &[])?;
        study.boot_all(&keys, |key, _| self.boot(&rig, key))?;
        Ok(study.end())
    }

    /// The boot has no meter, which would slow it.
    fn boot(&self, rig: &Rig, key: &Key) -> Result<Found> {
        let (place, builder) = (&variants::place(&self.common, key, key.ranks), &rig.kernels.builder);
        let machine = &match place.split.cores {
            cores @ MANY.. => {
                Machine { emulator: Emulator::newer(builder)?, ..Machine::new(cores, "2G").with(FOR_MANY.split(' ')) }
            }
            cores => Machine::new(cores, "1G"),
        };
        let last = place.split.compute().pop().context("the machine has a compute core")?;
        let rest = if key.system == BootMode { include_str!("boot.sh") } else { "" };
        let script = &format!("echo '{BEGIN}'\nLAST={last} COMPUTE={}\n{rest}", place.split.compute().len());
        let step = Step::begin(builder.cache(), &key.title(), 20 + place.split.cores / 2)?;
        let outcome = variants::metered(
            rig,
            &Metered { place, machine, script, files: &[], meter: None, timeout: TIMEOUT },
            &key.title(),
        )?;
        let seconds = outcome.boot.context("the job's first line is missing")?.as_secs_f64();
        let mut rows = vec![key.row("boot", "to the first command after the set-up", "s", seconds)];
        if key.system == BootMode {
            let status: f64 = fs::read_to_string(outcome.results().join("status"))?.trim().parse()?;
            rows.push(key.row("boot", "decouple status", "ms", status));
            rows.push(key.row("boot", "a derivation", "ns", derivation(builder, machine)?));
        }
        step.done();
        Ok(Found { rows, ..Found::default() })
    }
}

/// The median nanoseconds in which the microkernel derives a capability and deletes it again.
fn derivation(builder: &Builder, machine: &Machine) -> Result<f64> {
    let (kernel, folder) = (builder.kernel()?, tempfile::tempdir()?);
    let (serial, archive) = (folder.path().join("log"), folder.path().join("bench.cpio"));
    fs::write(&archive, newc_archive(&[("root", &fs::read(&kernel.ktest)?)]))?;
    let mut command = machine.direct(&Direct::new(&kernel.microkernel, &archive, "kbench"), &serial);
    Running::start(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()), "QEMU")?
        .wait_within(TIMEOUT)?;
    let log = fs::read_to_string(&serial)?;
    let time = |line: &str| line.split_once("capability copy+delete: ")?.1.trim().strip_suffix(" ns")?.parse().ok();
    log.lines().find_map(time).with_context(|| format!("the kernel's bench has no derivation:\n{log}"))
}
