//! User mode tries to crash, stall or read the kernel. Every attempt must end in a fault of the
//! program itself. These tests run after a late start, too (`late.rs`).

use crate::check::{CODE, DATA, Failure, Outcome, Test, bytes, equal, holds};
use crate::code;
#[cfg(target_os = "linux")]
use crate::late::{Program, begin_anew};
#[cfg(target_os = "none")]
use crate::support::{Program, begin_anew};

const IS_LATE: bool = cfg!(target_os = "linux");

pub const TESTS: &[Test] = &[
    Test { name: "privileged_instructions_fault", cores: 1, run: privileged },
    Test {
        name: "invd_and_wbinvd_fault",
        cores: 1,
        run: || all_fault(&[&[0x0f, 0x08], &[0x0f, 0x09]], GENERAL_PROTECTION),
    },
    Test {
        name: "into_and_vmxon_are_undefined",
        cores: 1,
        run: || all_fault(&[&[0xce], &[0xf3, 0x0f, 0xc7, 0x30]], INVALID_OPCODE),
    },
    Test {
        name: "vmcall_and_vmrun_are_undefined",
        cores: 1,
        run: || all_fault(&[&[0x0f, 0x01, 0xc1], &[0x0f, 0x01, 0xd8]], INVALID_OPCODE),
    },
    Test { name: "instructions_of_other_modes_are_undefined", cores: 1, run: undefined },
    Test { name: "sysenter_leads_nowhere", cores: 1, run: sysenter },
    Test { name: "icebp_is_a_debug_exception_of_the_program", cores: 1, run: icebp },
    Test { name: "no_io_port_can_be_used", cores: 1, run: ports },
    Test { name: "descriptor_tables_cannot_be_read", cores: 1, run: umip },
    Test { name: "debug_registers_are_out_of_reach", cores: 1, run: debug_registers },
    Test { name: "no_selector_leads_out_of_user_mode", cores: 1, run: selectors },
    Test { name: "no_far_return_leads_out_of_user_mode", cores: 1, run: far_returns },
    Test { name: "no_far_return_brings_privileged_flags", cores: 1, run: flags_of_far_returns },
    Test { name: "popf_brings_no_privileged_flags", cores: 1, run: flags_of_popf },
    Test { name: "kernel_addresses_cannot_be_read_written_or_run", cores: 1, run: kernel_addresses },
    Test { name: "stack_pointers_of_any_value_are_harmless", cores: 1, run: stacks },
    Test { name: "flags_at_a_system_call_do_not_reach_the_kernel", cores: 1, run: flags },
    Test { name: "any_segment_base_is_kept_and_harmless", cores: 1, run: bases },
    Test { name: "software_interrupts_reach_no_handler_but_the_breakpoint", cores: 1, run: software_interrupts },
];

/// Each program must fault at its first instruction, with this vector.
fn all_fault(programs: &[&[u8]], vector: u64) -> Outcome {
    for code in programs {
        let program = Program::start(code)?;
        let [saw, _, _, rip] = program.fault()?;
        equal(saw, vector)?;
        equal(rip, CODE)?;
    }
    Ok(())
}

pub const GENERAL_PROTECTION: u64 = 13;
pub const INVALID_OPCODE: u64 = 6;
pub const PAGE_FAULT: u64 = 14;

fn privileged() -> Outcome {
    all_fault(
        &[
            &[0xf4],                   // hlt
            &[0xfa],                   // cli
            &[0xfb],                   // sti
            &[0x0f, 0x20, 0xc0],       // mov rax, cr0
            &[0x0f, 0x22, 0xc0],       // mov cr0, rax
            &[0x0f, 0x22, 0xd8],       // mov cr3, rax
            &[0x0f, 0x22, 0xe0],       // mov cr4, rax
            &[0x44, 0x0f, 0x22, 0xc0], // mov cr8, rax
            &[0x0f, 0x06],             // clts
            &[0x0f, 0x01, 0xf0],       // lmsw ax
            &[0x0f, 0x32],             // rdmsr
            &[0x0f, 0x30],             // wrmsr
            &[0x0f, 0x01, 0x10],       // lgdt [rax]
            &[0x0f, 0x01, 0x18],       // lidt [rax]
            &[0x0f, 0x00, 0xd0],       // lldt ax
            &[0x0f, 0x00, 0xd8],       // ltr ax
            &[0x0f, 0x01, 0x38],       // invlpg [rax]
            &[0x0f, 0x01, 0xf8],       // swapgs
            &[0x0f, 0x01, 0xd1],       // xsetbv
            &[0x48, 0x0f, 0x07],       // sysretq
            &[0x0f, 0x33],             // rdpmc
        ],
        GENERAL_PROTECTION,
    )
}

fn undefined() -> Outcome {
    all_fault(
        &[
            &[0x0f, 0x01, 0xca], // clac
            &[0x0f, 0x01, 0xcb], // stac
            &[0x0f, 0x01, 0xc8], // monitor
            &[0x0f, 0x01, 0xc9], // mwait
            &[0x0f, 0x01, 0xc2], // vmlaunch
            &[0x0f, 0x37],       // getsec
            &[0x0f, 0xaa],       // rsm
        ],
        INVALID_OPCODE,
    )
}

fn sysenter() -> Outcome {
    // SYSENTER is undefined in 64-bit mode on AMD's CPUs, and on Intel's the kernel gives it no
    // code segment. SYSEXIT is privileged.
    for code in [&[0x0f, 0x34], &[0x0f, 0x35]] {
        let [vector, error, _, rip] = Program::start(code)?.fault()?;
        holds(vector == GENERAL_PROTECTION || vector == INVALID_OPCODE)?;
        equal(error, 0)?;
        equal(rip, CODE)?;
    }
    Ok(())
}

fn icebp() -> Outcome {
    let [vector, _, _, rip] = Program::start(&[0xf1])?.fault()?;
    equal(vector, 1)?;
    equal(rip, CODE + 1)
}

fn ports() -> Outcome {
    // in al, 0x60; out 0x20, al; in eax, dx (0); out dx, eax; insb; outsb
    let any: [&[u8]; 6] = [&[0xe4, 0x60], &[0xe6, 0x20], &[0xed], &[0xef], &[0x6c], &[0x6e]];
    all_fault(&any, GENERAL_PROTECTION)?;
    // The debug-exit port, which would end the run, PCI's configuration port, and the last port.
    for port in [0xf4u16, 0xcf8, 0xffff] {
        let [low, high] = port.to_le_bytes();
        // mov dx, port; out dx, eax
        let program = Program::start(&[0x66, 0xba, low, high, 0xef])?;
        let [vector, _, _, rip] = program.fault()?;
        equal(vector, GENERAL_PROTECTION)?;
        equal(rip, CODE + 4)?;
    }
    Ok(())
}

fn umip() -> Outcome {
    // sgdt, sidt, sldt, str, smsw: into the data page
    let stores: [&[u8]; 5] = [
        &[0x0f, 0x01, 0x04, 0x25, 0, 0, 0x80, 0],
        &[0x0f, 0x01, 0x0c, 0x25, 0, 0, 0x80, 0],
        &[0x0f, 0x00, 0x04, 0x25, 0, 0, 0x80, 0],
        &[0x0f, 0x00, 0x0c, 0x25, 0, 0, 0x80, 0],
        &[0x0f, 0x01, 0x24, 0x25, 0, 0, 0x80, 0],
    ];
    all_fault(&stores, GENERAL_PROTECTION)
}

fn debug_registers() -> Outcome {
    for register in 0..8 {
        // mov drN, rax and mov rax, drN. (4 and 5 are 6 and 7 by another name.)
        for direction in [0x23, 0x21] {
            let program = Program::start(&[0x0f, direction, 0xc0 | register << 3])?;
            equal(program.fault()?[0], GENERAL_PROTECTION)?;
        }
    }
    Ok(())
}

fn selectors() -> Outcome {
    // Loads every selector of the GDT and some beyond it into DS, GS and SS. All but user data
    // segments must fault.
    for selector in 0..0x80u8 {
        for (load, name) in [(0xd8, "ds"), (0xe8, "gs"), (0xd0, "ss")] {
            // mov eax, selector; mov SEGMENT, ax; ud2
            let program = Program::start(&[0xb8, selector, 0, 0, 0, 0x8e, load, 0x0f, 0x0b])?;
            let [vector, error, _, rip] = program.fault()?;
            // Null for DS and GS; else user data (0x28), and for DS and GS readable user code (0x30); SS needs RPL 3.
            let null = selector < 4;
            // After a late start the limit of the last segment tells the core's number, as on Linux.
            let is_readable = matches!(selector & 0xfc, 0x28 | 0x30) || (IS_LATE && selector & 0xfc == 0x78);
            let good = if name == "ss" { selector == 0x2b } else { null || is_readable };
            if good {
                equal(vector, INVALID_OPCODE)?;
            } else {
                equal(vector, GENERAL_PROTECTION)?;
                equal(error, u64::from(selector & 0xfc))?;
                equal(rip, CODE + 5)?;
            }
        }
        begin_anew();
    }
    // Far jumps and calls to the kernel's code, data, the TSS, an LDT, and behind the table.
    for selector in [0x08u8, 0x0b, 0x0c, 0x10, 0x2b, 0x40, 0x43, 0x50, 0x7c] {
        for transfer in [0x2c, 0x1c] {
            // jmp far [CODE + 16] or call far [CODE + 16]; at CODE + 8, UD2
            let mut code = [0u8; 22];
            code[..7].copy_from_slice(&[0xff, transfer, 0x25, 16, 0, 0x40, 0]);
            code[8..10].copy_from_slice(&[0x0f, 0x0b]);
            code[16..20].copy_from_slice(&(CODE as u32 + 8).to_le_bytes());
            code[20] = selector;
            let program = Program::start(&code)?;
            let [vector, error, ..] = program.fault()?;
            equal(vector, GENERAL_PROTECTION)?;
            equal(error, u64::from(selector & 0xfc))?;
            // The same transfer to user code works, so the selector was the reason. (Not tried for
            // the call, since QEMU gets its push wrong.)
            if transfer == 0x2c {
                code[20] = 0x33;
                equal(Program::start(&code)?.fault()?[0], INVALID_OPCODE)?;
            }
        }
    }
    Ok(())
}

/// IRETQ and RETFQ.
const IRET: [u8; 2] = [0x48, 0xcf];
const RETF: [u8; 2] = [0x48, 0xcb];
/// Target of the far returns, should they succeed: `pushfq; pop [DATA]; ud2`.
const TARGET: u64 = CODE + 64;
const TELL_FLAGS: [u8; 10] = [0x9c, 0x8f, 0x04, 0x25, 0, 0, 0x80, 0, 0x0f, 0x0b];

/// Runs `begin`, then pushes these words and returns by them.
fn return_by(begin: &[u8], words: &[u64], instruction: [u8; 2]) -> Result<(Program, [u64; 4]), abi::Error> {
    let mut code = [0x90; 64 + TELL_FLAGS.len()];
    code[..begin.len()].copy_from_slice(begin);
    let mut end = begin.len();
    for word in words {
        code[end] = 0x68; // push imm32
        code[end + 1..end + 5].copy_from_slice(&(*word as u32).to_le_bytes());
        end += 5;
    }
    code[end..end + 2].copy_from_slice(&instruction);
    code[64..].copy_from_slice(&TELL_FLAGS);
    let program = Program::start(&code)?;
    let fault = program.fault()?;
    Ok((program, fault))
}

const USER_CODE: u64 = 0x33;
const USER_DATA: u64 = 0x2b;
const STACK: u64 = DATA + 2048;

fn far_returns() -> Outcome {
    // To the kernel's code and data, null, user data, the TSS, an LDT, and behind the table.
    for selector in [0x08, 0x0b, 0x10, 0, 3, 0x2b, 0x40, 0x43, 0x0c, 0x0f, 0x50, 0x7b] {
        let (_, iret) = return_by(&[], &[USER_DATA, STACK, 2, selector, TARGET], IRET)?;
        let (_, retf) = return_by(&[], &[selector, TARGET], RETF)?;
        for [vector, error, _, rip] in [iret, retf] {
            equal(vector, GENERAL_PROTECTION)?;
            equal(error, selector & 0xfc)?;
            holds(rip < TARGET)?;
        }
    }
    // The same transfer to user code works, so the selector was the reason; and a stack segment of
    // the kernel's is refused as well.
    equal(return_by(&[], &[USER_DATA, STACK, 2, USER_CODE, TARGET], IRET)?.1[3], TARGET + 8)?;
    equal(return_by(&[], &[USER_CODE, TARGET], RETF)?.1[3], TARGET + 8)?;
    equal(return_by(&[], &[0x10, STACK, 2, USER_CODE, TARGET], IRET)?.1[0], GENERAL_PROTECTION)
}

/// IOPL 3, VM; the interrupt flag is off.
const BAD_FLAGS: u64 = 0x2_3002;
/// The same bits of RFLAGS, and the interrupt flag.
const PRIVILEGED_FLAGS: u64 = 0x2_3200;

fn flags_of_far_returns() -> Outcome {
    let (program, fault) = return_by(&[], &[USER_DATA, STACK, BAD_FLAGS, USER_CODE, TARGET], IRET)?;
    equal(fault[3], TARGET + 8)?;
    equal(program.word(0) & PRIVILEGED_FLAGS, 0x200)?;
    // pushfq; or dword ptr [rsp], NT; popfq: with it, an IRET would be the return of a task.
    let nested_task = [0x9c, 0x81, 0x0c, 0x24, 0, 0x40, 0, 0, 0x9d];
    let (_, [vector, error, _, rip]) = return_by(&nested_task, &[USER_DATA, STACK, 2, USER_CODE, TARGET], IRET)?;
    equal(vector, GENERAL_PROTECTION)?;
    equal(error, 0)?;
    holds(rip < TARGET)
}

fn flags_of_popf() -> Outcome {
    let mut code = [0; 6 + TELL_FLAGS.len()];
    code[0] = 0x68; // push imm32; popfq
    code[1..5].copy_from_slice(&(BAD_FLAGS as u32).to_le_bytes());
    code[5] = 0x9d;
    code[6..].copy_from_slice(&TELL_FLAGS);
    let program = Program::start(&code)?;
    equal(program.fault()?[0], INVALID_OPCODE)?;
    equal(program.word(0) & PRIVILEGED_FLAGS, 0x200)
}

fn kernel_addresses() -> Outcome {
    // The direct map, the stacks, the kernel's text, and the last byte.
    for kernel in [0xffff_8000_0000_0000u64, 0xffff_a000_0000_7000, 0xffff_ffff_8010_0000, u64::MAX] {
        let mut read = [0x48, 0xb8, 0, 0, 0, 0, 0, 0, 0, 0, 0x8a, 0x00]; // mov rax, imm64; mov al, [rax]
        read[2..10].copy_from_slice(&kernel.to_le_bytes());
        let mut write = read;
        write[10] = 0x88;
        let mut jump = read;
        jump[10..].copy_from_slice(&[0xff, 0xe0]);
        for (code, kind) in [(read, 0), (write, 2), (jump, 0x10)] {
            let [vector, error, place, _] = Program::start(&code)?.fault()?;
            equal(vector, PAGE_FAULT)?;
            equal(error & 0x16, 4 | kind)?;
            // The fault of a jump may be reported at its target.
            equal(place, kernel)?;
        }
    }
    // Not canonical at all.
    for wild in [0x8000_0000_0000u64, 0x0123_4567_89ab_cdef, 0xffff_7fff_ffff_ffff] {
        let mut jump = [0x48, 0xb8, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xe0];
        jump[2..10].copy_from_slice(&wild.to_le_bytes());
        let mut read = jump;
        read[10..].copy_from_slice(&[0x8a, 0x00]);
        for code in [jump, read] {
            let vector = Program::start(&code)?.fault()?[0];
            // (QEMU 7.2 raises a page fault for some of these, hardware a general protection fault.)
            holds(vector == GENERAL_PROTECTION || vector == PAGE_FAULT)?;
        }
    }
    Ok(())
}

code!(STACK_CALLS, "mov rsp, rdi", "mov eax, 99", "syscall", "mov ebx, eax", "ud2");
code!(STACK_PUSH, "mov rsp, rdi", "push rax");

fn stacks() -> Outcome {
    for sp in [0, 1, 7, DATA + 13, u64::MAX, 0x8000_0000_0000, 0xffff_8000_0000_0000, 0x0123_4567_89ab_cdef] {
        let run = |code| -> Result<[u64; 4], Failure> {
            let program = Program::start(&[0x90, 0x0f, 0x0b])?; // nop; ud2: then with rdi set
            program.fault()?;
            drop(program);
            let mut with_rdi = [0u8; 64];
            with_rdi[..2].copy_from_slice(&[0x48, 0xbf]); // mov rdi, imm64
            with_rdi[2..10].copy_from_slice(&sp.to_le_bytes());
            with_rdi[10..10 + <[u8]>::len(code)].copy_from_slice(code);
            Ok(Program::start(&with_rdi)?.fault()?)
        };
        // System calls and exceptions work with any stack pointer.
        equal(run(bytes(&raw const STACK_CALLS))?[0], INVALID_OPCODE)?;
        if sp != DATA + 13 {
            let vector = run(bytes(&raw const STACK_PUSH))?[0];
            holds((12..=14).contains(&vector))?;
        }
    }
    Ok(())
}

// AC, DF and NT are set at a system call that runs much code (it copies the capability in slot 1 to
// an impossible slot), and must still be set after it. For Linux the call is a read from a closed descriptor.
code!(
    FLAGS,
    "pushfq",
    "or qword ptr [rsp], 0x44400",
    "popfq",
    "mov eax, 0",
    "mov edi, 1",
    "mov rsi, 0x400000010",
    "mov edx, 1",
    "mov r10, -1",
    "mov r8d, 15",
    "xor r9d, r9d",
    "syscall",
    "mov [0x800000], rax",
    "pushfq",
    "pop rbx",
    "mov [0x800008], rbx",
    "ud2",
);

fn flags() -> Outcome {
    let program = Program::start(bytes(&raw const FLAGS))?;
    equal(program.fault()?[0], INVALID_OPCODE)?;
    const EBADF: i64 = 9;
    equal(program.word(0), if IS_LATE { -EBADF as u64 } else { abi::Error::BadArgument.status() as u64 })?;
    // NT is cleared, since the kernel returns by IRET.
    equal(program.word(1) & 0x40400, 0x40400)
}

// Bases in the upper half are canonical, so WRGSBASE accepts them. System calls and exceptions must
// still work, and keep both bases.
code!(
    BASES,
    "mov rax, 0xffff800000000000",
    "wrgsbase rax",
    "mov rbx, 0xffffffff80000000",
    "wrfsbase rbx",
    "mov eax, 99",
    "syscall",
    "rdgsbase rcx",
    "rdfsbase rdx",
    "mov [0x800000], rcx",
    "mov [0x800008], rdx",
    "mov rax, 0x100000000000000", // not canonical, even with five levels of page tables
    "wrgsbase rax",
);

fn bases() -> Outcome {
    let program = Program::start(bytes(&raw const BASES))?;
    equal(program.fault()?[0], GENERAL_PROTECTION)?;
    equal(program.word(0), 0xffff_8000_0000_0000)?;
    equal(program.word(1), 0xffff_ffff_8000_0000)
}

fn software_interrupts() -> Outcome {
    for vector in 0..=255u8 {
        let program = Program::start(&[0xcd, vector])?;
        let [saw, error, _, rip] = program.fault()?;
        // After a late start Linux executes these two itself.
        if !IS_LATE && (vector == 3 || vector == 4) {
            equal(saw, u64::from(vector))?;
            equal(rip, CODE + 2)?;
        } else {
            equal(saw, GENERAL_PROTECTION)?;
            equal(error & 7, 2)?; // the error code names the IDT
        }
        begin_anew();
    }
    Ok(())
}
