//! Properties that differ between machines: the number of cores, and which of them devices can
//! interrupt.

use abi::{Error, KIND_NOTIFICATION, RIGHT_ALL};
use rt::{invoke, println, receive, send};

use crate::support::{
    self, Outcome, Shared, Test, copy, cores, equal, holds, object, slot, thread, tsc, tsc_hz, wait_for,
};

pub const TESTS: &[Test] = &[
    Test { name: "every_core_runs_a_thread_and_wakes_another_core", cores: 1, run: every_core },
    Test { name: "a_log_line_is_not_waited_for", cores: 1, run: log_line },
    Test { name: "an_interrupt_for_a_core_goes_to_that_core_or_is_refused", cores: 2, run: destinations },
    Test { name: "of_its_own_cores_registers_one_reads_those_that_measure", cores: 2, run: sensors },
    Test { name: "registers_and_controls_of_speculation_are_set_on_the_own_core", cores: 2, run: own_registers },
];

/// Waits for the notification in the low half, then signals the one in the high half.
extern "C" fn relay(slots: u64) -> ! {
    let _ = receive(slots & 0xffff_ffff, 0);
    let _ = send(slots >> 32, 0, [0; 4], 0);
    loop {
        let _ = receive(slots & 0xffff_ffff, 0);
    }
}

fn every_core() -> Outcome {
    let done = object(KIND_NOTIFICATION, 0)?;
    for core in 0..cores() {
        let go = object(KIND_NOTIFICATION, 0)?;
        let badged = copy(done, RIGHT_ALL, 1 << core)?;
        thread(core, 250, 0, relay, go | badged << 32)?;
        // The other core sleeps until this signal wakes it, and this core until the other one's
        // signal.
        send(copy(go, RIGHT_ALL, 1)?, 0, [0; 4], 0)?;
        equal(receive(done, 0)?.badge, 1 << core)?;
    }
    Ok(())
}

/// At 115,200 baud a line of 480 characters takes 42 ms. (The shortest of several writes counts,
/// since the host may delay any of them. QEMU's line takes no time; that of Bochs takes as long as
/// a real one.)
fn log_line() -> Outcome {
    // The kernel draws on the screen only until its user takes that over.
    invoke(abi::ROOT_CAP_LOG, abi::LOG_LEAVE_SCREEN, &[])?;
    let mut shortest = u64::MAX;
    for _ in 0..8 {
        let start = tsc();
        println!("{:.>479}", "");
        shortest = shortest.min(tsc() - start);
    }
    holds(shortest < tsc_hz() / 200)
}

/// For a register that the processor lacks, Bochs raises a fault, and QEMU returns 0.
fn sensors() -> Outcome {
    const TIME_STAMP_COUNTER: u64 = 0x10;
    const TEMPERATURE: u64 = 0x19c;
    const ENERGY_OF_AMDS_PACKAGE: u64 = 0xc001_029b;
    let read =
        |core, register| invoke(abi::ROOT_CAP_CPU + core, abi::CPU_REGISTER, &[register]).map(|answer| answer[0]);
    support::refused(read(0, TIME_STAMP_COUNTER), Error::BadArgument)?;
    support::refused(read(0, TEMPERATURE | 1 << 32), Error::BadArgument)?;
    support::refused(read(1, TEMPERATURE), Error::BadState)?;
    holds(matches!(read(0, ENERGY_OF_AMDS_PACKAGE), Ok(0) | Err(Error::BadArgument)))?;
    read(0, TEMPERATURE)?;
    Ok(())
}

fn own_registers() -> Outcome {
    /// The kernel does not use this register.
    const SYSENTER_ESP: u64 = 0x175;
    let register = |words: &[u64]| invoke(abi::ROOT_CAP_MACHINE, abi::MACHINE_REGISTER, words).map(|answer| answer[0]);
    register(&[SYSENTER_ESP, 1, 0x1230])?;
    equal(register(&[SYSENTER_ESP, 0])?, 0x1230)?;
    support::refused(register(&[SYSENTER_ESP | 1 << 32, 0]), Error::BadArgument)?;
    let sleep = |core, manner: u32| invoke(abi::ROOT_CAP_CPU + core, abi::CPU_SLEEP, &[manner.into(), 0]);
    sleep(0, abi::SLEEP_HALT)?;
    support::refused(sleep(0, abi::SLEEP_PORT + 1), Error::BadArgument)?;
    support::refused(sleep(1, abi::SLEEP_HALT), Error::BadState)?;
    let set_controls = |core| invoke(abi::ROOT_CAP_CPU + core, abi::CPU_SPECULATION, &[0, 1]);
    set_controls(0)?;
    support::refused(set_controls(1), Error::BadState)
}

static SPINS: Shared = Shared::new();

extern "C" fn spin(_: u64) -> ! {
    loop {
        SPINS.set(SPINS.get() + 1);
    }
}

/// `kexit` on the command line: the run ends while other cores compute.
pub fn exit_while_others_compute() -> ! {
    for core in 1..cores() {
        SPINS.set(0);
        let started = thread(core, 100, 0, spin, 0).is_ok();
        if !started || !wait_for(|| SPINS.get() > 0) {
            rt::exit(1);
        }
    }
    rt::exit(0)
}

/// `kflood` on the command line: logs more than a serial line takes that is not read, then some
/// more lines.
pub fn flood() -> ! {
    for part in 0..2 {
        for i in 0..10_000 {
            println!("flood {part} {i:04} {:.>60}", "");
        }
        // Gives the reader at the other end time to catch up.
        let end = tsc() + 5 * tsc_hz();
        while tsc() < end {}
    }
    rt::exit(0)
}

fn destinations() -> Outcome {
    let mut seen = [0; abi::MAX_CORES];
    let handler = slot();
    invoke(abi::ROOT_CAP_MACHINE, abi::MACHINE_MSI, &[handler])?;
    for core in 0..cores() {
        match invoke(handler, abi::IRQ_MSI, &[abi::ROOT_CAP_CPU + core]) {
            Ok([address, _]) => {
                equal(u64::from(seen.contains(&address)), 0)?;
                seen[core as usize] = address;
            }
            // (On a machine whose cores have ids of more than 8 bits.)
            Err(error) => {
                equal(u64::from(core > 0), 1)?;
                support::refused::<()>(Err(error), Error::BadArgument)?;
            }
        }
    }
    Ok(())
}
