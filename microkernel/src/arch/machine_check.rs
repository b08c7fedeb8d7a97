//! Machine checks: errors that the hardware records in its banks (SDM volume 3, chapter 16).

use core::ops::Range;
use core::sync::atomic::{AtomicU64, Ordering};

use kcore::machine_check::{Status, Verdict, judge};
use x86::msr::{IA32_FEATURE_CONTROL, IA32_MCG_CAP, IA32_MCG_CTL, IA32_MCG_STATUS, rdmsr, wrmsr};

use super::late;

const IA32_MCG_EXT_CTL: u32 = 0x4d0;
/// Control register of the first bank. Each bank has four registers: control, status, address and
/// one more.
const CONTROL: u32 = 0x400;

/// IA32_MCG_CAP; 0 where a hypervisor hides the banks.
static ABILITIES: AtomicU64 = AtomicU64::new(0);

/// The banks that are read: at most 32, since further banks have their registers elsewhere.
fn banks() -> Range<u32> {
    0..(ABILITIES.load(Ordering::Relaxed) as u32 & 0xff).min(32)
}

/// Makes this core report all errors. Errors recorded before the boot stay in the banks, for Linux.
pub fn init() {
    if !x86::cpuid::CpuId::new().get_feature_info().is_some_and(|features| features.has_mca()) {
        return;
    }
    // SAFETY: the registers exist, and only affect how errors are reported.
    unsafe {
        let abilities = rdmsr(IA32_MCG_CAP);
        ABILITIES.store(abilities, Ordering::Relaxed);
        // Linux has set the controls for this processor, and an INIT leaves them as they are.
        if late::is_late() {
            return;
        }
        if abilities >> 8 & 1 == 1 {
            wrmsr(IA32_MCG_CTL, u64::MAX);
        }
        // Deliver this core's machine checks to it alone (LMCE), if the firmware has enabled and
        // locked that.
        if abilities >> 27 & 1 == 1 && rdmsr(IA32_FEATURE_CONTROL) & 0x10_0001 == 0x10_0001 {
            wrmsr(IA32_MCG_EXT_CTL, 1);
        }
        banks().for_each(|bank| wrmsr(CONTROL + 4 * bank, u64::MAX));
    }
}

fn status(bank: u32) -> Status {
    // SAFETY: the bank is there.
    Status::from_bits_retain(unsafe { rdmsr(CONTROL + 4 * bank + 1) })
}

/// Reads a bank's status and, if it has one, machine address, and clears the bank for the next
/// error.
fn empty(bank: u32) -> [u64; 2] {
    let status = status(bank);
    // SAFETY: as above. The address register may be missing if the status says that there is no
    // address.
    unsafe {
        let address = if status.contains(Status::HAS_ADDRESS) { rdmsr(CONTROL + 4 * bank + 2) } else { 0 };
        wrmsr(CONTROL + 4 * bank + 1, 0);
        [status.bits(), address]
    }
}

/// Judges a machine check. The result is error and address for `abi::TrapFrame` if the interrupted
/// code has lost memory; zeros if it can go on; `None` if the machine cannot. One error may
/// interrupt all cores, and every core reads its own banks. Errors in shared banks stay recorded
/// until `take`.
#[cold]
pub fn outlive(is_user: bool) -> Option<(u64, u64)> {
    // SAFETY: a processor that raises machine checks has the register.
    let global = unsafe { rdmsr(IA32_MCG_STATUS) };
    let can_judge = ABILITIES.load(Ordering::Relaxed) >> 24 & 1 == 1;
    let worst = banks().map(|bank| (judge(status(bank).bits(), global, is_user), bank)).max().filter(|_| can_judge);
    let lost = match worst? {
        (Verdict::GoesOn, _) if global & 1 == 1 => (0, 0),
        (Verdict::Lost, bank) => {
            let [status, address] = empty(bank);
            (status & !Status::VALID.bits() | global << 63, address)
        }
        _ => return None,
    };
    // SAFETY: as above. After this the next machine check can be delivered.
    unsafe { wrmsr(IA32_MCG_STATUS, 0) };
    Some(lost)
}

/// Takes the next error out of this core's banks: the bank's number, status and machine address.
pub fn take() -> Option<(u32, [u64; 2])> {
    banks().find(|&bank| status(bank).contains(Status::VALID)).map(|bank| (bank, empty(bank)))
}
