//! The one table of the systems that mk's verbs compare. Each verb offers some of them, and takes all their names.

use fwq::report::System as Metered;
use serde::{Deserialize, Serialize};

/// slowdown.json has these names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum System {
    Stock,
    Confined,
    IdleSiblings,
    Partition,
    Tuned,
    Siblings,
    WholeCores,
    Steady,
    Guest,
    GuestDecoupled,
    Bare,
}

pub struct Row {
    pub system: System,
    pub name: &'static str,
    /// The name in `mk run`, `mk compare` and `mk shell`, and the value in their reports.
    pub metered: Option<(&'static str, Metered)>,
    /// The line in the help.
    pub about: &'static str,
    /// The name in tables and pictures.
    pub title: &'static str,
    /// The end of the sentence "A job loses 1 % ...".
    pub place: &'static str,
    /// A colour of Okabe and Ito's palette, or grey.
    pub colour: [u8; 3],
    /// Whether the ranks' cores have a second hardware thread on which other work runs. No emulator knows its price.
    pub shares_cores: bool,
    /// Whether the machine's first core cannot have a rank.
    pub needs_first_core: bool,
    /// The options of `tacet on`, for the systems with the module.
    pub tacet_on: Option<&'static str>,
    /// The words before each rank's command.
    pub decouple: &'static str,
}

const STOCK: Row = Row {
    system: System::Stock,
    name: "stock",
    metered: Some(("vendor", Metered::Vendor)),
    about: "Debian's kernel as shipped",
    title: "stock kernel",
    place: "on the stock kernel",
    colour: [0xd5, 0x5e, 0x00],
    shares_cores: false,
    needs_first_core: false,
    tacet_on: None,
    decouple: "",
};

const WHOLE_CORES: Row = Row {
    system: System::WholeCores,
    name: "whole-cores",
    metered: Some(("vendor-decoupled", Metered::VendorDecoupled)),
    about: "Debian's kernel after `tacet on`",
    title: "Tacet, whole cores",
    place: "with Tacet on whole cores",
    colour: [0x00, 0x72, 0xb2],
    shares_cores: false,
    needs_first_core: true,
    tacet_on: Some(""),
    decouple: "decouple",
};

/// In the order of [`System`].
pub const SYSTEMS: [Row; 11] = [
    STOCK,
    Row {
        system: System::Confined,
        name: "confined",
        metered: None,
        about: "Debian's kernel with its daemons, interrupts and unbound work on the core without a rank",
        title: "confined Linux",
        place: "on a confined Linux",
        colour: [0x33, 0x33, 0x33],
        ..STOCK
    },
    Row {
        system: System::IdleSiblings,
        name: "idle-siblings",
        metered: None,
        about: "Debian's kernel with SMT. The second hardware thread of each core has no rank",
        title: "stock, idle siblings",
        place: "with idle SMT siblings",
        colour: [0xcc, 0x79, 0xa7],
        shares_cores: true,
        ..STOCK
    },
    Row {
        system: System::Partition,
        name: "partition",
        metered: Some(("vendor-partition", Metered::VendorPartition)),
        about: "Debian's kernel with the ranks in an isolated cpuset partition",
        title: "isolated partition",
        place: "in an isolated partition",
        needs_first_core: true,
        ..STOCK
    },
    Row {
        system: System::Tuned,
        name: "tuned",
        metered: Some(("vendor-tuned", Metered::VendorTuned)),
        about: "Debian's kernel with isolcpus, nohz_full and rcu_nocbs",
        title: "tuned Linux",
        place: "on a tuned Linux",
        colour: [0xe6, 0x9f, 0x00],
        needs_first_core: true,
        ..STOCK
    },
    Row {
        system: System::Siblings,
        name: "siblings",
        metered: Some(("vendor-siblings", Metered::VendorSiblings)),
        about: "Debian's kernel after `tacet on --siblings`",
        title: "Tacet, siblings",
        place: "with Tacet on siblings",
        colour: [0x00, 0x9e, 0x73],
        shares_cores: true,
        needs_first_core: false,
        tacet_on: Some("--siblings --accept-smt-risk"),
        ..WHOLE_CORES
    },
    WHOLE_CORES,
    Row {
        system: System::Steady,
        name: "steady",
        metered: None,
        about: "Whole cores with `decouple --when steady`",
        title: "Tacet, when steady",
        place: "with Tacet in its steady phases",
        decouple: "decouple --when steady",
        ..WHOLE_CORES
    },
    Row {
        system: System::Guest,
        name: "guest",
        metered: Some(("tacet-std", Metered::TacetStd)),
        about: "Boot mode, with the guest Linux on all cores and nothing decoupled",
        title: "boot mode, on Linux",
        place: "on boot mode's Linux",
        colour: [0x77, 0x77, 0x77],
        ..STOCK
    },
    Row {
        system: System::GuestDecoupled,
        name: "guest-decoupled",
        metered: Some(("tacet-decoupled", Metered::TacetDecoupled)),
        about: "Boot mode, with compute cores",
        title: "boot mode, decoupled",
        place: "decoupled in boot mode",
        colour: [0x56, 0xb4, 0xe9],
        tacet_on: None,
        ..WHOLE_CORES
    },
    Row {
        system: System::Bare,
        name: "bare",
        metered: Some(("bare", Metered::Bare)),
        about: "No system at all",
        title: "bare metal",
        place: "without a system",
        ..STOCK
    },
];

impl System {
    pub fn row(self) -> &'static Row {
        &SYSTEMS[self as usize]
    }

    /// The name in `mk bench scale` and in scale.json.
    pub fn name_in_scale(self) -> &'static str {
        if self == Self::Stock { "linux" } else { self.row().name }
    }

    /// Each name that a release has had for the system.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        [self.row().name, self.name_in_scale()].into_iter().chain(self.row().metered.map(|(name, _)| name))
    }

    pub fn decouples(self) -> bool {
        !self.row().decouple.is_empty()
    }

    pub fn is_boot_mode(self) -> bool {
        matches!(self, Self::Guest | Self::GuestDecoupled)
    }

    /// Whether Linux has an expert's settings: its other work is confined to the core without a rank, and the ranks of
    /// `mk fwq` lock their memory.
    pub fn is_confined(self) -> bool {
        matches!(self, Self::Confined | Self::Tuned)
    }

    /// The hardware threads of a core in parallel time.
    pub fn threads(self) -> u32 {
        if self.is_boot_mode() { 1 } else { 2 }
    }

    /// The command that starts Tacet beside Debian's kernel, in a folder with the module's file.
    pub fn tacet_on(self) -> Option<String> {
        self.row().tacet_on.map(|options| format!("tacet on --module decouple.ko {options}"))
    }

    /// Whether the system needs a core without a rank.
    pub fn needs_spare_core(self) -> bool {
        self.row().needs_first_core || self == Self::Confined
    }

    /// The arguments of Debian's kernel in parallel time, where each core has two hardware threads.
    pub fn kernel_arguments(self, ranks: u32) -> String {
        match self {
            Self::Tuned => format!("nosmt {}", crate::qemu::tuned(&format!("2-{}", 2 * ranks + 1), "0")),
            _ if self.row().shares_cores => String::new(),
            _ => "nosmt".into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_system_has_its_own_row_and_its_own_names() {
        for row in &SYSTEMS {
            assert_eq!(row.system.row().name, row.name);
            assert_eq!(serde_json::to_value(row.system).unwrap(), row.name);
            for name in row.system.names() {
                assert_eq!(SYSTEMS.iter().filter(|other| other.system.names().any(|own| own == name)).count(), 1);
            }
        }
    }
}
