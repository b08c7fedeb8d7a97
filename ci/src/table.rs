//! The table of suites, with a file for each slice. The help, the tiers, the records of passed suites, the installed packages and the manual's
//! table all come from it. After a change, `mk test --write-table` writes the manual's table again.

mod boot_mode;
mod checkers;
mod default;
mod figures;
mod guest;
mod hypervisors;
mod machines;
mod manager;
mod module;
mod parallel_time;
mod rest;
mod server;
mod site;

use crate::harness::suite::{Build, Lane, Suite, Tier, Tools};
use std::sync::LazyLock;

// Inputs.
const MICROKERNEL: &[&str] = &["microkernel", "vcpu"];
/// All that goes into a machine with the module or the guest Linux. A row's `tools` may add gossip-mgr.
const PRODUCT: &[&str] = &["microkernel", "vcpu", "linux-guest-patches", "decouple", "fwq"];
/// Debian's image with the tools, and a stock kernel without Tacet's module.
const IMAGE: &[&str] = &["vcpu", "linux-guest-patches", "decouple", "fwq"];
/// The lab, for suites that measure. The input `fwq` does not include it.
const LAB: &[&str] = &["fwq/lab"];
/// For suites that only borrow programs of the lab.
const PROGRAMS: &[&str] = &["fwq/lab/programs"];
const MANUAL: &[&str] = &["docs", "README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md"];
const REST: &[&str] = &[".ci", ".gitignore", "Makefile", "LICENSE-APACHE", "LICENSE-MIT", "ruff.toml", "rustfmt.toml"];
const EVERYTHING: Option<&[&[&str]]> = Some(&[PRODUCT, LAB, &["gossip-mgr"], MANUAL, REST]);

// Packages.
const MACHINE: &[&str] = &["compiler", "rust", "tools", "machine"];
const HOST: &[&str] = &["linux", "tests"];

/// The values of most rows.
const USUAL: Suite = Suite {
    name: "",
    tier: Tier::All,
    about: "",
    cpu_seconds: None,
    inputs: Some(&[PRODUCT]),
    packages: &[MACHINE, HOST],
    packages_when_whole: &[],
    tools: Tools::DebugManager,
    builds: &[],
    lane: Lane::Machines,
    short: &[],
    run: |_, _| unreachable!("each row has its own function"),
};
/// A row that needs only Debian's kernel with the module.
const MODULE: Suite =
    Suite { packages: &[MACHINE], tools: Tools::Debug, builds: &[Build::Image, Build::Module], ..USUAL };

/// In the order in which they run.
pub static SUITES: LazyLock<Vec<Suite>> = LazyLock::new(|| {
    [
        default::ROWS,
        module::ROWS,
        parallel_time::ROWS,
        figures::ROWS,
        manager::ROWS,
        boot_mode::ROWS,
        site::ROWS,
        machines::ROWS,
        guest::ROWS,
        checkers::ROWS,
        hypervisors::ROWS,
        server::ROWS,
        rest::ROWS,
    ]
    .concat()
});
