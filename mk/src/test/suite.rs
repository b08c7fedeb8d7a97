//! The columns of the table of suites.

use super::settings::Settings;
use super::shortcuts::Shortcuts;
use super::tally::Tally;
use crate::build::{Builder, Manager, Series};
use anyhow::Result;

/// A choice of suites. Each tier includes the tiers before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Tier {
    /// Boots no Linux.
    Quick,
    /// Compiles no guest Linux, no gossip-mgr and no optimised command.
    Default,
    /// CI runs this tier. Of the guest Linux it may build only the small configuration.
    Full,
    All,
}

/// The place of a suite in the schedule of a tier.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Lane {
    /// These suites run one after the other, in the order of the table.
    Machines,
    /// These suites run beside the machines, one after the other.
    Beside,
    /// In the lane of the machines, after the other lane has ended. The suite's own builds run in that other lane.
    Alone,
}

/// A build that a tier begins before a suite asks for it. The builds run in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Build {
    /// Debian's image with the tools, and the C programs that tests run in it.
    Image,
    Microkernel,
    Module,
    /// The microkernel's tests as a program of Linux.
    LateTests,
    HostTests,
    GossipTests,
    /// The QEMU with parallel virtual time.
    Qemu,
    SmallLinux,
}

/// Tests of one kind.
pub struct Suite {
    /// The name on the command line. A second word names a group of the suite.
    pub name: &'static str,
    /// The first tier that runs the suite.
    pub tier: Tier,
    /// A line for the help and the manual.
    pub about: &'static str,
    /// The entries of the checkout's root that can change the result, beside mk and cargo's files.
    /// `None` for a suite that must run each time.
    pub inputs: Option<&'static [&'static [&'static str]]>,
    /// Names of lists of Debian's packages, for `setup::list`.
    pub packages: &'static [&'static [&'static str]],
    /// Further lists, which the short part of the suite does without.
    pub packages_when_whole: &'static [&'static str],
    pub builds: &'static [Build],
    pub lane: Lane,
    pub run: fn(&Run, &mut Tally) -> Result<()>,
}

impl Suite {
    /// The name without the group.
    pub fn family(&self) -> &'static str {
        self.name.split_once(' ').map_or(self.name, |(family, _)| family)
    }

    /// The names of the lists of packages that a run needs.
    pub fn lists(&self, is_whole: bool) -> Vec<&'static str> {
        [self.packages.concat().as_slice(), if is_whole { self.packages_when_whole } else { &[] }].concat()
    }

    pub fn group(&self) -> Option<&'static str> {
        self.name.split_once(' ').map(|(_, group)| group)
    }
}

/// All that a suite's function may depend on, beside its inputs.
pub struct Run<'a> {
    pub builder: Builder<'a>,
    pub settings: &'a Settings,
    /// A part of the names of the wanted tests.
    pub filter: Option<&'a str>,
    /// The suite was named, or all were asked for. Lower tiers run only the short part of some suites.
    pub is_whole: bool,
    /// An optimised gossip-mgr, and no shortcuts: the machines are those that users get.
    pub is_thorough: bool,
}

impl<'a> Run<'a> {
    /// The builder for an image with an optimised gossip-mgr, or else for the image of `--full`.
    pub fn builder_for(builder: &Builder<'a>, is_optimised: bool) -> Builder<'a> {
        builder.with_manager(if is_optimised { Manager::Optimised } else { Manager::Unoptimised })
    }

    pub fn shortcuts(&self) -> Shortcuts {
        if self.is_thorough || self.settings.no_shortcuts { Shortcuts::Off } else { Shortcuts::On }
    }

    /// The kernels of Debian's that are to be tested.
    pub fn kernels(&self) -> impl Iterator<Item = Series> {
        match self.settings.kernel {
            None if self.is_whole => vec![Series::Stock, Series::Newest].into_iter(),
            one => vec![one.unwrap_or_default()].into_iter(),
        }
    }

    pub fn wants(&self, name: &str) -> bool {
        self.filter.is_none_or(|filter| name.contains(filter))
    }

    /// A text for a key; `None` for a run whose result says nothing about another run.
    pub fn identity(&self) -> Option<String> {
        let settings = self.settings.identity().filter(|_| self.filter.is_none())?;
        Some(format!("{settings} {} {}", self.is_whole, self.is_thorough))
    }
}
