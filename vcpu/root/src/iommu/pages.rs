//! Memory for the units' tables.

use abi::{MAP_READ, MAP_WRITE};
use plan::options::Reason;

use super::PAGE;
use super::translation::Table;
use crate::slots::{self, must};

/// Address in the root task of the units' tables.
pub const TABLES: u64 = 0x51_0000_0000;

/// Zeroed memory for tables.
pub struct Pages {
    pub all: &'static mut [Table],
    /// Machine address of the memory.
    pub at: u64,
}

impl Pages {
    /// Allocates pages from an Untyped, as a Range in `slot`, and maps them at `view`.
    pub fn new(what: &'static str, untyped: u64, count: u64, slot: u64, view: u64) -> Result<Self, Reason> {
        rt::retype(untyped, abi::KIND_RANGE, count, slot).map_err(|error| Reason::Kernel(what, error))?;
        let mapping = [slot, 0, view, count * PAGE, MAP_READ | MAP_WRITE];
        must(what, abi::ROOT_CAP_TASK, abi::TASK_MAP, &mapping)?;
        let [at, _] = must(what, slot, abi::RANGE_ADDRESS, &[])?;
        // SAFETY: just mapped, for ever, and zero. Units get the address only after the tables are
        // written.
        Ok(Self { all: unsafe { core::slice::from_raw_parts_mut(view as *mut Table, count as usize) }, at })
    }

    /// Allocates all pages for the units' tables. Called once.
    pub fn of_units(count: u64) -> Result<Self, Reason> {
        Self::new("the IOMMU's tables", abi::ROOT_CAP_UNTYPED, count, slots::TABLES, TABLES)
    }

    /// Takes the next pages of these.
    pub fn take(&mut self, count: u64) -> Self {
        let (all, rest) = core::mem::take(&mut self.all).split_at_mut(count as usize);
        let at = self.at;
        (self.all, self.at) = (rest, at + count * PAGE);
        Self { all, at }
    }
}
