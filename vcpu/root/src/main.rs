//! The root task: takes the boot archive, gives Linux its memory, vCPUs and devices, starts it, and watches it.
//!
//! Principles:
//! 1. Linux gets only the things that its boot information lists: its memory, the windows, its
//!    interrupts, and the Cpu capabilities.
//! 2. When Linux ends, the run ends, with a status that tells how. After a crash, Linux's memory is
//!    saved first.
#![cfg_attr(target_os = "none", no_std, no_main)]
// The host compiles only the pure modules, without their callers. The build for the machine finds dead code.
#![cfg_attr(not(target_os = "none"), allow(dead_code))]

#[cfg(target_os = "none")]
mod acpi;
#[cfg(target_os = "none")]
mod cores;
#[cfg(target_os = "none")]
mod crash;
#[cfg(any(target_os = "none", test))]
mod iommu;
#[cfg(target_os = "none")]
mod linux;
#[cfg(target_os = "none")]
mod memory;
#[cfg(target_os = "none")]
mod pci;
#[cfg(target_os = "none")]
mod pins;
#[cfg(any(target_os = "none", test))]
mod ports;
#[cfg(any(target_os = "none", test))]
mod rtc;
#[cfg(target_os = "none")]
mod slots;
#[cfg(target_os = "none")]
mod watchdog;

#[cfg(target_os = "none")]
mod program {
    use abi::{MessagePage, RootBoot};

    use plan::Plan;
    use plan::options::{self, Options, Reason};

    use crate::slots::must;
    use crate::{acpi, cores, crash, iommu, linux, memory, pci, pins, ports, watchdog};

    /// How a run ends; QEMU exits with status * 2 + 1.
    const STATUS_OFF: u64 = 0;
    const STATUS_LINUX_PANIC: u64 = 1;
    const STATUS_LINUX_CRASH: u64 = 2;
    const STATUS_REBOOT: u64 = abi::EXIT_RESTART;
    const STATUS_BAD_BOOT: u64 = 4;
    const STATUS_SILENT: u64 = 5;

    #[unsafe(no_mangle)]
    extern "C" fn main(boot: u64, _message: *mut MessagePage) -> ! {
        rt::Logger("root").install();
        // SAFETY: the kernel passes the address of a page that holds a RootBoot.
        let boot = unsafe { &*(boot as *const RootBoot) };
        assert!(boot.magic == abi::BOOT_MAGIC, "kernel and root task are of different versions");
        let Err(reason) = run(boot);
        log::error!("cannot start Linux: {reason}");
        rt::exit(STATUS_BAD_BOOT)
    }

    fn run(boot: &RootBoot) -> Result<core::convert::Infallible, Reason> {
        let options = options::parse(&boot.cmdline, boot.cores)?;
        let start = linux::Start { cores: cores::prepare(boot, &options)?, base: linux::choose_base(boot, &options) };
        let plan = make_plan(boot, &options)?;
        let linux = linux::start(boot, &plan, &options, &start, memory::take(&plan)?, None)?;
        watch(boot, &plan, &options, &start, linux)
    }

    fn make_plan(boot: &RootBoot, options: &Options) -> Result<Plan, Reason> {
        let [srat, slit, mcfg, dmar, ivrs] = acpi::tables(boot);
        // The end of the boot archive can lie in memory that the firmware still lists as its own.
        let [address, bytes] = must("the boot archive", abi::ROOT_CAP_MODULE, abi::RANGE_ADDRESS, &[])?;
        let ram: heapless::Vec<_, { abi::MAX_UNTYPED + 1 }> =
            core::iter::once(abi::Window { address, bytes }).chain(boot.ram).collect();
        let machine = plan::Machine {
            cores: &boot.apic_id[..boot.cores as usize],
            free: &boot.untyped[..boot.untyped_count as usize],
            address_bits: cores::address_bits(),
            ram: &ram,
            ioapics: boot.ioapics.split(|&address| address == 0).next().unwrap_or_default(),
            srat,
            slit,
            mcfg,
            dmar,
            ivrs,
            image_bytes: linux::image_bytes(boot),
        };
        Plan::make(&machine, options)
    }

    /// Ends the run, and switches a real machine off by the port writes that Linux has named.
    fn switch_off(writes: u64) -> ! {
        let is_permitted = |write: u64| write as u32 == 0 || ports::permits(write & 0xffff, 3);
        if is_permitted(writes) && is_permitted(writes >> 32) {
            let _ = rt::invoke(abi::ROOT_CAP_MACHINE, abi::MACHINE_EXIT, &[STATUS_OFF, writes]);
        }
        rt::exit(STATUS_OFF)
    }

    /// Serves Linux's requests until it ends; after a crash, also those of the second Linux, which
    /// saves the memory.
    fn watch(boot: &RootBoot, plan: &Plan, options: &Options, start: &linux::Start, mut linux: linux::Watched) -> ! {
        let mut crashed = None;
        let mut refusals = iommu::Refusals::NONE;
        let mut answer = None;
        loop {
            let message = match answer.take() {
                Some(word) => rt::reply_receive(linux.endpoint, linux.reply, 0, [word, 0, 0, 0], 1),
                None => rt::receive(linux.endpoint, linux.reply),
            };
            let message = message.expect("the endpoint is the root task's own");
            let [a, b, c, d] = message.words;
            let status = match message.label() {
                abi::ROOT_POWEROFF => {
                    log::info!("Linux has shut down");
                    switch_off(a)
                }
                abi::ROOT_REBOOT => {
                    log::info!("Linux asks for a reboot");
                    STATUS_REBOOT
                }
                abi::ROOT_PANIC => {
                    log::error!("Linux panicked; its messages are above");
                    STATUS_LINUX_PANIC
                }
                abi::FAULT_LABEL => {
                    log::error!(
                        "Linux crashed: exception {a} error {b:#x} address {c:#x} at {d:#x}, where it could not handle one"
                    );
                    STATUS_LINUX_CRASH
                }
                iommu::FAULTS => {
                    refusals.tell(linux.confined.maker, linux.confined.units);
                    continue;
                }
                abi::ROOT_WATCHDOG => {
                    linux.watchdog.wait(a);
                    answer = Some(0);
                    continue;
                }
                label @ abi::ROOT_DMA_LEND..=abi::ROOT_PIN => {
                    let served = match (label, &mut linux.confined.lending) {
                        (abi::ROOT_PORT, _) => ports::serve(message.words),
                        (abi::ROOT_CONFIGURATION, _) => pci::serve(&plan.ecams, message.words),
                        (abi::ROOT_PIN, _) => pins::serve(boot, &mut linux.confined, message.words),
                        (_, Some(lending)) => lending.serve(boot, label, message.words).map(|()| 0),
                        (_, None) => Err(abi::Error::BadMethod),
                    };
                    answer = Some(served.unwrap_or_else(|error| error.status() as u64));
                    continue;
                }
                watchdog::EXPIRED if linux.watchdog.has_expired() => {
                    log::error!("Linux is silent for longer than its watchdog waits");
                    STATUS_SILENT
                }
                watchdog::EXPIRED => continue,
                label => {
                    log::warn!("Linux sent an unknown request, {label}");
                    continue;
                }
            };
            if crashed.is_none() && status != STATUS_REBOOT {
                crashed = Some(status);
                if let Some(saver) = crash::save(boot, plan, options, start, &mut linux) {
                    linux = saver;
                    continue;
                }
            }
            rt::exit(crashed.unwrap_or(status))
        }
    }
}

#[cfg(not(target_os = "none"))]
fn main() {
    eprintln!("The root task runs on Tacet's microkernel: build it with `mk build`, boot it with `mk shell`.");
    std::process::exit(2);
}
