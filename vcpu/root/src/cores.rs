//! Prepares each core before Linux starts: the workarounds for errata, the defences against speculation, write-combining
//! and the clock. A register can be set only on its own core, so a thread visits each core in turn.

use core::arch::x86_64::{__cpuid, _rdtsc};

use abi::{MAP_READ, MAP_WRITE, RootBoot};
use plan::clock::{self, Clock, Registers};
use plan::defences::Defences;
use plan::errata;
use plan::options::{Options, Reason};
use plan::processor::{ARCH_CAPABILITIES, Processor, Setting, feature};

use crate::slots::{self, must, retype};

/// The stack of the visiting thread.
const STACK: u64 = 0x54_0000_0000;
const STACK_BYTES: u64 = 4 * 4096;

/// Makes entry 1 of the PAT write-combining, as Linux has it. The kernel uses only that one, and entries 0 and 2.
const COMBINING: Setting = Setting { name: "write-combining", register: 0x277, clear: 0xff00, set: 0x0100 };
const PRED_CMD: u32 = 0x49;
const SELECTIVE_BARRIER: u64 = 1 << 7;
/// Two counters: one runs at the rate of the TSC, and the other with the core's clock.
const MPERF: u32 = 0xe7;
const APERF: u32 = 0xe8;

/// The state of all cores after their preparation.
pub struct Prepared {
    processor: Processor,
    clock: Clock,
    pub defences: Defences,
    /// 0: the processor cannot measure its clock.
    pub clock_khz: u64,
}

/// The registers of the core that runs this code.
#[derive(Default)]
struct ThisCore {
    /// The register of the first setting that the processor has refused.
    refused: Option<u32>,
}

fn write(register: u32, value: u64) -> Option<()> {
    rt::invoke(abi::ROOT_CAP_MACHINE, abi::MACHINE_REGISTER, &[register.into(), 1, value]).ok().map(drop)
}

impl Registers for ThisCore {
    fn read(&self, register: u32) -> Option<u64> {
        rt::invoke(abi::ROOT_CAP_MACHINE, abi::MACHINE_REGISTER, &[register.into(), 0]).ok().map(|[value, _]| value)
    }

    fn apply(&mut self, setting: Setting) {
        if self.read(setting.register).and_then(|old| write(setting.register, setting.applied_to(old))).is_none() {
            self.refused.get_or_insert(setting.register);
        }
    }
}

fn identify(boot: &RootBoot) -> Processor {
    let mut processor = Processor { revision: boot.microcode as u32, ..Processor::here() };
    if processor.has(feature::HAS_CAPABILITIES) {
        processor.capabilities = ThisCore::default().read(ARCH_CAPABILITIES).unwrap_or(0);
    }
    // The microcode that has extended IBPB on Zen 3 and 4 does not say so in CPUID. It brought this command, too.
    let may_have_it = processor.amd_family() >= Some(0x19) && !processor.has(feature::HYPERVISOR);
    if may_have_it && write(PRED_CMD, SELECTIVE_BARRIER).is_some() {
        processor.with(feature::IBPB_BRTYPE)
    } else {
        processor
    }
}

/// The bits of a machine address. Where the firmware has switched the encryption of memory on, the upper ones choose a key,
/// and so lead to RAM again (AMD's APM, vol. 2, 7.10.1; Intel's specification 336907, 4.1.3).
pub fn address_bits() -> u32 {
    const SYSCFG: u32 = 0xc001_0010;
    const TME_ACTIVATE: u32 = 0x982;
    let with_bit = |register, bit: u32| ThisCore::default().read(register).filter(|value| value >> bit & 1 == 1);
    let of_amd = with_bit(SYSCFG, 23).map(|_| __cpuid(0x8000_001f).ebx >> 6 & 63);
    let of_intel = || with_bit(TME_ACTIVATE, 1).map(|value| (value >> 32) as u32 & 15);
    (__cpuid(0x8000_0008).eax & 0xff).saturating_sub(of_amd.or_else(of_intel).unwrap_or(0)).min(52)
}

/// Prepares all cores, or refuses a processor that needs the administrator's consent.
pub fn prepare(boot: &RootBoot, options: &Options) -> Result<Prepared, Reason> {
    // The workarounds come first, because they change what CPUID tells.
    for workaround in errata::workarounds(&identify(boot)) {
        ThisCore::default().apply(workaround);
        log::info!("workaround: {}", workaround.name);
    }
    let processor = identify(boot);
    let defences = Defences::choose(&processor, options.has_defences);
    if !defences.knows_processor() {
        log::warn!("{}", plan::defences::UNKNOWN);
    }
    match defences.gap() {
        Some(flaw) if !options.accepts_flaws => return Err(Reason::Flaw(flaw)),
        Some(flaw) => log::warn!("this processor has {flaw}, and boot mode has no defence against that flaw"),
        None => {}
    }
    must("the defences", abi::ROOT_CAP_MACHINE, abi::MACHINE_DEFEND, &[defences.chosen, defences.controls])?;
    let mut prepared = Prepared { processor, clock: options.clock, defences, clock_khz: 0 };
    let (refused, has_clock) = prepared.set_registers();
    check(0, refused, options)?;
    visit_others(boot, &prepared, options)?;
    prepared.clock_khz = measure_clock(boot, &processor).unwrap_or(0);
    match (has_clock, options.clock) {
        (true, Clock::Turbo) => log::info!("all cores ask for their highest clock"),
        (true, Clock::Fixed) => log::info!("all cores ask for their base clock"),
        (false, Clock::Turbo) => log::info!("the firmware or the hypervisor chooses the clock"),
        (false, Clock::Fixed) => {
            log::warn!("tacet.clock=fixed has no effect: the firmware or the hypervisor chooses the clock")
        }
    }
    if prepared.clock_khz != 0 {
        log::info!("core 0 runs at {} MHz", prepared.clock_khz / 1000);
    }
    Ok(prepared)
}

impl Prepared {
    /// Sets the registers of this core. Returns the first register that the processor has refused, and whether the core
    /// has asked for its clock.
    fn set_registers(&self) -> (Option<u32>, bool) {
        let mut core = ThisCore::default();
        let settings = self.defences.settings().chain(errata::workarounds(&self.processor)).chain([COMBINING]);
        settings.for_each(|setting| core.apply(setting));
        let has_clock = clock::request(&self.processor, self.clock, &mut core).is_some();
        (core.refused, has_clock)
    }
}

/// sysfs would claim a defence that a core lacks, so a refused one needs the administrator's consent.
fn check(core: u64, refused: Option<u32>, options: &Options) -> Result<(), Reason> {
    let Some(register) = refused else { return Ok(()) };
    log::warn!("core {core} refuses a value for its register {register:#x}: update the firmware");
    match plan::defences::REGISTERS.contains(&register) && options.has_defences && !options.accepts_flaws {
        true => Err(Reason::Flaw("Spectre, and refuses the controls that it has announced")),
        false => Ok(()),
    }
}

fn visit_others(boot: &RootBoot, prepared: &Prepared, options: &Options) -> Result<(), Reason> {
    let (what, thread, stack) = ("the preparation of a core", slots::VISITOR, slots::VISITOR_STACK);
    let delete = |slot| must(what, abi::ROOT_CAP_CSPACE, abi::CSPACE_DELETE, &[slot]).map(drop);
    retype(what, abi::KIND_RANGE, STACK_BYTES / 4096, stack)?;
    must(what, abi::ROOT_CAP_TASK, abi::TASK_MAP, &[stack, 0, STACK, STACK_BYTES, MAP_READ | MAP_WRITE])?;
    retype(what, abi::KIND_ENDPOINT, 0, slots::ENDPOINT)?;
    for core in 1..boot.cores {
        retype(what, abi::KIND_REPLY, 0, slots::REPLY)?;
        retype(what, abi::KIND_THREAD, 0, thread)?;
        must(what, thread, abi::THREAD_CONFIGURE, &[abi::ROOT_CAP_CSPACE, abi::ROOT_CAP_TASK, 0, 0, 0])?;
        must(what, thread, abi::THREAD_BIND, &[abi::ROOT_CAP_CPU + core, abi::LINUX_PRIORITY])?;
        let entry = visit as extern "C" fn(&Prepared) -> ! as usize as u64;
        must(what, thread, abi::THREAD_START, &[entry, STACK + STACK_BYTES - 8, core::ptr::from_ref(prepared) as u64])?;
        let report = rt::receive(slots::ENDPOINT, slots::REPLY).map_err(|error| Reason::Kernel(what, error))?;
        // The thread ends while it waits for its answer, so it never uses the stack again.
        [thread, slots::REPLY].into_iter().try_for_each(delete)?;
        check(core, Some(report.words[0] as u32).filter(|&register| register != 0), options)?;
    }
    [slots::ENDPOINT, stack].into_iter().try_for_each(delete)
}

extern "C" fn visit(prepared: &Prepared) -> ! {
    let (refused, _) = prepared.set_registers();
    let _ = rt::call(slots::ENDPOINT, 0, [refused.unwrap_or(0).into(), 0, 0, 0], 1);
    unreachable!("the call gets no answer")
}

/// The clock of this core in kHz, after it has had some milliseconds to follow the request.
fn measure_clock(boot: &RootBoot, processor: &Processor) -> Option<u64> {
    processor.has(feature::APERFMPERF).then_some(())?;
    let after_work = || {
        // SAFETY: reads a counter.
        let now = || unsafe { _rdtsc() };
        let end = now() + boot.tsc_hz / 100;
        while now() < end {}
        ThisCore::default().read(APERF).zip(ThisCore::default().read(MPERF))
    };
    let (first, last) = (after_work()?, after_work()?);
    (boot.tsc_hz / 1000).checked_mul(last.0.wrapping_sub(first.0))?.checked_div(last.1.wrapping_sub(first.1))
}
