//! The facts about a machine from which the plan is made. They have no host name, serial number or network address.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use plan::processor::{Leaves, Processor, feature};
use serde::{Deserialize, Serialize};

use crate::{boot_mode, driver, host, judge, probe};

pub const TABLES: [&str; 7] = ["APIC", "FACP", "SRAT", "SLIT", "MCFG", "DMAR", "IVRS"];
const FORMAT: (&str, u32) = ("tacet-machine", 1);
const SECURE_BOOT: &str = "firmware/efi/efivars/SecureBoot-8be4df61-93ca-11d2-aa0d-00e098032b8c";

#[derive(Default, Deserialize, Serialize)]
pub struct Facts {
    format: String,
    version: u32,
    pub product: String,
    /// Of /proc/cpuinfo.
    pub flags: String,
    pub flaws: Vec<String>,
    /// The fields of [`Processor`]. A file of 0.6.0 lacks them.
    processor: Option<(Leaves, u32, u64)>,
    pub has_secure_boot: bool,
    /// The usable ranges of the firmware's memory map.
    pub ram: Vec<Range<u64>>,
    pub tables: BTreeMap<String, Vec<u8>>,
    /// Whether Hyper-V's VMBus has devices.
    #[serde(default)]
    pub has_vmbus: bool,
    pub functions: Vec<Function>,
}

#[derive(Deserialize, Serialize)]
pub struct Function {
    /// Such as 0000:3b:00.0.
    pub name: String,
    /// The first registers of its configuration.
    pub header: [u32; 16],
    pub driver: Option<String>,
}

impl Function {
    fn read(folder: &Path) -> Result<Self> {
        let mut header = [0; 64];
        let read = fs::File::open(folder.join("config"))
            .and_then(|mut file| std::io::Read::read_exact(&mut file, &mut header));
        read.with_context(|| format!("cannot read {}/config", folder.display()))?;
        let name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        Ok(Self {
            name: name(folder),
            header: std::array::from_fn(|index| u32::from_le_bytes(header.as_chunks().0[index])),
            driver: fs::read_link(folder.join("driver")).ok().map(|driver| name(&driver)),
        })
    }
}

fn entries(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut entries: Vec<_> = entries.with_context(|| format!("cannot read {}", folder.display()))?;
    entries.sort();
    Ok(entries)
}

fn ram(folder: &Path) -> Result<Range<u64>> {
    let number = |name| u64::from_str_radix(driver::read(folder.join(name))?.strip_prefix("0x")?, 16).ok();
    let (start, last) =
        number("start").zip(number("end")).with_context(|| format!("cannot read {}", folder.display()))?;
    Ok(start..last.saturating_add(1))
}

/// The processor as the root task would see it. A program cannot read its registers, so Linux's findings stand in for the
/// bits that decide about a gap in the defences.
pub fn with_findings(cpuid: Processor, linux: &host::Processor) -> Processor {
    let srso = linux.vulnerabilities.get("spec_rstack_overflow");
    let findings = [
        (!linux.has_bug("cpu_meltdown"), feature::RDCL_NO),
        (linux.has("ibrs_enhanced") && cpuid.amd_family().is_none(), feature::IBRS_ALL),
        (linux.has_bug("srso") && srso.is_some_and(|state| !state.contains("microcode")), feature::IBPB_BRTYPE),
    ];
    let revision = u32::from_str_radix(linux.microcode.trim_start_matches("0x"), 16).unwrap_or(0);
    let found = findings.into_iter().filter(|(is_found, _)| *is_found);
    found.fold(Processor { revision, ..cpuid }, |processor, (_, feature)| processor.with(feature))
}

impl Facts {
    pub fn processor(&self) -> Option<Processor> {
        self.processor.map(|(leaves, revision, capabilities)| Processor { leaves, revision, capabilities })
    }

    pub fn set_processor(&mut self, Processor { leaves, revision, capabilities }: Processor) {
        self.processor = Some((leaves, revision, capabilities));
    }

    pub fn of_this_machine() -> Result<Self> {
        ensure!(!boot_mode::is_running(), "this machine runs in boot mode already");
        let host = probe::host(None);
        let mut facts = Self::read(Path::new("/sys"))?;
        facts.set_processor(with_findings(Processor::here(), &host.processor));
        Ok(Self { flaws: judge::flaws(&host), flags: host.processor.flags, product: host.product, ..facts })
    }

    /// The facts that sysfs has.
    pub fn read(sys: &Path) -> Result<Self> {
        // Linux numbers the tables of which the firmware has several. The microkernel takes the first.
        let table = |name: &str| {
            let paths = ["", "1"].map(|number| sys.join(format!("firmware/acpi/tables/{name}{number}")));
            let read = paths
                .iter()
                .map(fs::read)
                .find(|read| !read.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound));
            read.unwrap_or(Ok(Vec::new())).with_context(|| format!("cannot read ACPI's table {name}; this needs root"))
        };
        let is_ram = |folder: &&PathBuf| driver::read(folder.join("type")).is_some_and(|kind| kind == "System RAM");
        Ok(Self {
            format: FORMAT.0.into(),
            version: FORMAT.1,
            has_secure_boot: fs::read(sys.join(SECURE_BOOT)).is_ok_and(|bytes| bytes.last() == Some(&1)),
            ram: entries(&sys.join("firmware/memmap"))?
                .iter()
                .filter(is_ram)
                .map(|folder| ram(folder))
                .collect::<Result<_>>()?,
            tables: TABLES.into_iter().map(|name| Ok((name.into(), table(name)?))).collect::<Result<_>>()?,
            has_vmbus: entries(&sys.join("bus/vmbus/devices")).is_ok_and(|devices| !devices.is_empty()),
            functions: entries(&sys.join("bus/pci/devices"))?
                .iter()
                .map(|folder| Function::read(folder))
                .collect::<Result<_>>()?,
            ..Self::default()
        })
    }

    /// Replaces nothing: a file with other content may be of another machine or of a later release.
    pub fn save(&self, file: &Path) -> Result<()> {
        let json = serde_json::to_vec(self)?;
        // Reading a pipe or a terminal would wait.
        let present = if file.is_file() { fs::read(file)? } else { Vec::new() };
        ensure!(present.is_empty() || present == json, "it has other content, and is not replaced: name a new file");
        Ok(fs::write(file, json)?)
    }

    pub fn load(file: &Path) -> Result<Self> {
        let name = || format!("--from {}", file.display());
        let facts = serde_json::from_slice(&fs::read(file).with_context(name)?);
        let facts: Self = facts.with_context(|| format!("{}: this is no file of tacet check --save", name()))?;
        let (format, version) = (facts.format.as_str(), facts.version);
        ensure!((format, version) == FORMAT, "{}: this release does not know the format {format:?} {version}", name());
        Ok(facts)
    }

    /// Empty if the machine has no such table.
    pub fn table(&self, name: &str) -> &[u8] {
        self.tables.get(name).map_or(&[], Vec::as_slice)
    }
}
