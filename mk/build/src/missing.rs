//! The long builds that a run in parallel time still needs, for its plan.

use crate::support::cache::{is_key, sorted_names};
use crate::support::plan::{Item, Kind};
use crate::{Builder, debian};

impl Builder<'_> {
    pub fn missing(&self, has_module: bool, has_boot_mode: bool) -> Vec<Item> {
        let dry = Self { cache: self.cache.without_builds(), ..self.clone() };
        let has_tacet = has_module || has_boot_mode;
        // Each stage has the processor time of its first build, and of a later one.
        let stages = [
            (dry.vendor().is_err(), "vendor", "Debian's kernel", 5, 5),
            (debian::archive(&dry.cache, &[]).is_err(), "debian", "Debian's image", 90, 90),
            (dry.tools().is_err(), "tools", "Tacet's commands", if has_module { 390 } else { 255 }, 100),
            (dry.broadcast_qemu().is_err(), "broadcast-qemu", "QEMU with parallel time", 350, 40),
            (has_tacet && dry.kernel().is_err(), "kernel", "the microkernel", 160, 60),
            (has_module && dry.module().is_err(), "module", "the module", 150, 40),
            (has_boot_mode && dry.linux().is_err(), "linux", "a small guest Linux", 1000, 80),
        ];
        let items =
            stages.into_iter().filter(|stage| stage.0).map(|(_, stage, title, first, later)| {
                match sorted_names(&self.cache.root_file(stage))
                    .is_ok_and(|names| names.iter().any(|name| is_key(name)))
                {
                    true => Item::new(stage, title, Kind::Rebuild, later),
                    false => Item::new(stage, title, Kind::Build, first),
                }
            });
        items.collect()
    }
}
