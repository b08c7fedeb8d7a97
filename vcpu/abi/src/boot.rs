//! Boot information: what the kernel hands to the root task, and what the root task hands to Linux.

use crate::CoreSet;

/// Most cores that the boot pages can describe.
pub const MAX_CORES: usize = 1024;
/// Most separate ranges of free memory.
pub const MAX_UNTYPED: usize = 256;
/// Most NUMA nodes that Linux is told of.
pub const MAX_NODES: usize = 128;
/// Most pieces of a joined Range, and so of Linux's memory. Each piece lies on one node.
pub const MAX_PIECES: usize = 192;
/// Most pieces of PCI's configuration space (ECAM): segments, or parts of them.
pub const MAX_ECAMS: usize = 256;
/// Most windows: the machine addresses between RAM and the registers of IOMMUs and APICs.
pub const MAX_WINDOWS: usize = 512;
pub const MAX_IOAPICS: usize = 128;
/// Most IrqHandlers for messages.
pub const MAX_MSI: usize = 2304;
/// Vectors for messages. IrqHandlers get them in turn, so two share one if so many were made between them.
pub const MSI_VECTORS: usize = 144;
/// Entries of [`LinuxBoot::distance`], one for each pair of nodes. (A literal number, for the C
/// header.)
pub const MAX_DISTANCES: usize = 16384;
const _: () = assert!(MAX_DISTANCES == MAX_NODES * MAX_NODES);

/// First word of [`RootBoot`] and of [`LinuxBoot`]: "Tacet" and a version.
pub const BOOT_MAGIC: u64 = 0x0007_7465_6361_5400;

/// Priority of Linux's vCPUs and of their deputies.
pub const LINUX_PRIORITY: u64 = 100;

/// A piece of the machine's memory or address space.
#[repr(C)]
#[derive(Clone, Copy, Default, Debug, PartialEq, Eq)]
pub struct Window {
    pub address: u64,
    pub bytes: u64,
}

impl From<core::ops::Range<u64>> for Window {
    fn from(span: core::ops::Range<u64>) -> Self {
        Self { address: span.start, bytes: span.end.saturating_sub(span.start) }
    }
}

/// Size of a [`RootBoot`], in whole pages.
pub const ROOT_BOOT_BYTES: u64 = 16384;

/// Boot information for the root task, from the kernel. Its address is in rdi when the root task
/// starts.
#[repr(C)]
pub struct RootBoot {
    pub magic: u64,
    pub cores: u64,
    /// TSC ticks per second.
    pub tsc_hz: u64,
    /// All RAM, free or not, in whole pages. Unused entries have 0 bytes.
    pub ram: [Window; MAX_UNTYPED],
    /// ACPI's SRAT, SLIT, MCFG, DMAR and IVRS: physical address and length of each; 0 and 0 if the
    /// table is missing.
    pub tables: [[u64; 2]; 5],
    /// The screen as Multiboot2 describes it (3.6.12): physical address (8 bytes); bytes of a line,
    /// width and height (4 each); bits of a pixel and kind (1 each; kind 1: red, green and blue).
    /// All 0 if the boot loader reported no screen.
    pub screen: [u8; 24],
    /// Extended state that user level may use (XCR0), and the size of its XSAVE area.
    pub xcr0: u64,
    pub xsave_bytes: u64,
    /// The revision of the processor's microcode.
    pub microcode: u64,
    /// 1: the cores' APICs are in x2APIC mode.
    pub x2apic: u64,
    /// Addresses of the IOAPICs, which belong to the kernel. Unused entries are 0.
    pub ioapics: [u32; MAX_IOAPICS],
    /// (x2)APIC id of each core. The ids tell which cores share a package, and which are hardware
    /// threads of one core.
    pub apic_id: [u32; MAX_CORES],
    /// Boot module archive (cpio "newc"), mapped at `module_address`.
    pub module_address: u64,
    pub module_bytes: u64,
    pub untyped_count: u64,
    /// Machine address and bytes of each Untyped, largest first. Untyped i is in slot
    /// ROOT_CAP_UNTYPED + i. No two Untypeds are adjacent.
    pub untyped: [Window; MAX_UNTYPED],
    /// Kernel command line, zero terminated.
    pub cmdline: [u8; 1024],
    /// A copy of ACPI's RSDP, which leads to all tables.
    pub rsdp: [u8; 36],
}

impl RootBoot {
    /// Words of the command line; `None` if it is not UTF-8.
    pub fn words(&self) -> Option<core::str::SplitAsciiWhitespace<'_>> {
        let text = core::ffi::CStr::from_bytes_until_nul(&self.cmdline).ok()?;
        Some(text.to_str().ok()?.split_ascii_whitespace())
    }
}

// Slots of the root task's CSpace at its start.
pub const ROOT_CAP_CSPACE: u64 = 1;
pub const ROOT_CAP_TASK: u64 = 2;
pub const ROOT_CAP_THREAD: u64 = 3;
pub const ROOT_CAP_MACHINE: u64 = 4;
pub const ROOT_CAP_LOG: u64 = 5;
/// Range that holds the module archive.
pub const ROOT_CAP_MODULE: u64 = 6;
pub const ROOT_CAP_UNTYPED: u64 = 16;
/// Cpu capability of core i: ROOT_CAP_CPU + i.
pub const ROOT_CAP_CPU: u64 = 272;
/// First free slot; the root CSpace has ROOT_CSPACE_SLOTS.
pub const ROOT_CAP_FREE: u64 = 1296;
pub const ROOT_CSPACE_SLOTS: u64 = 7168;

// Slots of Linux's CSpace.
pub const LINUX_CAP_CSPACE: u64 = 1;
/// Linux's own Task.
pub const LINUX_CAP_TASK: u64 = 2;
/// Pays for user Tasks, their page tables, and decoupled threads.
pub const LINUX_CAP_UNTYPED: u64 = 3;
/// Linux's memory: offset 0 is Linux's "physical" address 0.
pub const LINUX_CAP_MEMORY: u64 = 4;
pub const LINUX_CAP_LOG: u64 = 5;
/// Endpoint to the root task (ROOT_POWEROFF, ...).
pub const LINUX_CAP_ROOT: u64 = 6;
/// Window i as a device Range: LINUX_CAP_WINDOW + i.
pub const LINUX_CAP_WINDOW: u64 = 272;
/// IrqHandlers for MSI: LINUX_CAP_MSI + i, i < msi_count.
pub const LINUX_CAP_MSI: u64 = 2832;
/// IrqHandlers for pins, from [`ROOT_PIN`](crate::ROOT_PIN): LINUX_CAP_PIN + i, i < PINS. They interrupt core 0.
pub const LINUX_CAP_PIN: u64 = 8;
pub const PINS: u64 = 16;
/// The highest priority that Linux may give a thread of its cores: the ceiling of its Cpu capabilities.
pub const LINUX_CEILING: u64 = 128;
/// Cpu capability of core c: LINUX_CAP_CPU + c.
pub const LINUX_CAP_CPU: u64 = 784;
/// vCPU thread of core c: LINUX_CAP_VCPU + c. A signal through a badged copy sets the badge's bits
/// in `pending`.
pub const LINUX_CAP_VCPU: u64 = 1808;
pub const LINUX_CAP_FREE: u64 = 5136;
pub const LINUX_CSPACE_SLOTS: u64 = 23552;

/// The address for which vmlinux is linked. The root task maps Linux's memory at another multiple of 2 MiB, its *base*,
/// and moves vmlinux there. vmlinux lies at the beginning of that memory.
pub const LINUX_BASE: u64 = 0x6000_0000;
/// Bytes of addresses below the base that stay free for Linux's modules.
pub const LINUX_MODULE_BYTES: u64 = 0x1000_0000;
/// Address in a second Linux's Task of the memory of the Linux that has crashed.
pub const LINUX_CRASHED: u64 = 0x4000_0000_0000;

/// Memory that lies on one NUMA node; `offset` counts from Linux's base. An entry with 0 bytes is
/// unused, and ends the list.
#[repr(C)]
#[derive(Clone, Copy, Default, Debug, PartialEq, Eq)]
pub struct NodeMemory {
    pub offset: u64,
    pub bytes: u64,
    pub node: u64,
}

/// PCI's configuration space (ECAM) for consecutive buses of one segment: 1 MiB for each bus,
/// beginning with `first_bus`. The address 0 means that the machine has no ECAM, and that
/// [`ROOT_CONFIGURATION`](crate::ROOT_CONFIGURATION) reaches these buses.
#[repr(C)]
#[derive(Clone, Copy, Default, Debug, PartialEq, Eq)]
pub struct Ecam {
    pub address: u64,
    pub bytes: u64,
    pub segment: u32,
    pub first_bus: u32,
}

/// Size of a [`LinuxBoot`], in whole pages.
pub const LINUX_BOOT_BYTES: u64 = 53248;
/// Size of [`LinuxBoot::flaws`].
pub const FLAWS_BYTES: usize = 2048;

/// Boot information for Linux, from the root task. It lies in Linux's memory at the beginning of a
/// page, whose address is in rdi when vCPU 0 starts.
#[repr(C)]
pub struct LinuxBoot {
    pub magic: u64,
    /// End of Linux's memory, as an offset from its base. The memory may have holes:
    /// `node_memory` lists what exists. It is mapped readable and writable, with 2 MiB pages. vmlinux
    /// is executable, too.
    pub memory_end: u64,
    /// Machine address of the first byte of Linux's memory. A device is given offset + dma_base.
    pub dma_base: u64,
    /// End of the memory that is in use at the start: [0, free_offset) holds vmlinux, this page,
    /// the vCPUs' pages and the initramfs.
    pub free_offset: u64,
    /// The initramfs; 0 and 0 if there is none.
    pub initrd_offset: u64,
    pub initrd_bytes: u64,
    pub tsc_hz: u64,
    /// Nanoseconds since 1970 when the TSC was 0. The value is computed backwards and may have
    /// wrapped below 0: adding the TSC's nanoseconds as unsigned numbers gives the right time.
    pub wall_ns_at_tsc0: u64,
    /// Cores of the machine. Linux's CPU c is core c. Service cores and compute cores alike have
    /// all that follows.
    pub cores: u64,
    /// The service cores that the command line names. Linux adds their siblings, and chooses by
    /// itself if the set is empty.
    pub service: CoreSet,
    /// The VcpuState of core c is at the offset vcpu_offset + c * 4096; its vCPU's MessagePage is
    /// at message_offset + c * 4096.
    pub vcpu_offset: u64,
    pub message_offset: u64,
    pub apic_id: [u32; MAX_CORES],
    /// Number of NUMA nodes, at least one; then ACPI's proximity domain of each node, the node of
    /// each core, and the parts of Linux's memory on each node.
    pub nodes: u64,
    pub domain_of_node: [u32; MAX_NODES],
    pub node_of_core: [u8; MAX_CORES],
    pub node_memory: [NodeMemory; MAX_PIECES],
    /// Distance from node a to node b: `[a * MAX_NODES + b]`. Within a node it is 10 (ACPI 6.5,
    /// 5.2.17).
    pub distance: [u8; MAX_DISTANCES],
    /// PCI's configuration space, and the addresses of the Ranges in the slots LINUX_CAP_WINDOW + i.
    /// Unused entries, at the end, have 0 bytes.
    pub ecams: [Ecam; MAX_ECAMS],
    pub windows: [Window; MAX_WINDOWS],
    pub msi_count: u64,
    /// For a second Linux: the `node_memory` of the Linux that has crashed, which is mapped read-only from
    /// LINUX_CRASHED on. Otherwise all 0.
    pub crashed: [NodeMemory; MAX_PIECES],
    /// The revision of the processor's microcode.
    pub microcode: u64,
    /// The measured clock of core 0; 0 if the processor cannot measure it.
    pub clock_khz: u64,
    /// DEFENCE_* bits.
    pub defences: u64,
    /// A zero-terminated text with a line `name=state` for each file of /sys/devices/system/cpu/vulnerabilities. Linux
    /// completes a state that ends in `SMT`.
    pub flaws: [u8; FLAWS_BYTES],
    /// The offset and the length of a list of `u32`. Each is the offset of the displacement of one of vmlinux's branches
    /// to a thunk. The list lies in free memory.
    pub thunk_calls_offset: u64,
    pub thunk_calls: u64,
    /// XSAVE area size for the enabled features, and XCR0.
    pub xsave_bytes: u64,
    pub xcr0: u64,
    /// Zero-terminated Linux command line.
    pub cmdline: [u8; 1024],
    /// As [`RootBoot::rsdp`].
    pub rsdp: [u8; 36],
}

const _: () =
    assert!(ROOT_CAP_CPU + MAX_CORES as u64 <= ROOT_CAP_FREE && ROOT_CAP_UNTYPED + MAX_UNTYPED as u64 <= ROOT_CAP_CPU);
const _: () =
    assert!(LINUX_CAP_PIN + PINS <= LINUX_CAP_WINDOW && LINUX_CAP_WINDOW + MAX_WINDOWS as u64 <= LINUX_CAP_CPU);
const _: () =
    assert!(LINUX_CAP_CPU + MAX_CORES as u64 <= LINUX_CAP_VCPU && LINUX_CAP_VCPU + MAX_CORES as u64 <= LINUX_CAP_MSI);
const _: () = assert!(LINUX_CAP_MSI + MAX_MSI as u64 <= LINUX_CAP_FREE && MAX_MSI.is_multiple_of(MSI_VECTORS));
const _: () = assert!(core::mem::size_of::<RootBoot>() <= ROOT_BOOT_BYTES as usize);
const _: () = assert!(core::mem::size_of::<LinuxBoot>() <= LINUX_BOOT_BYTES as usize);
