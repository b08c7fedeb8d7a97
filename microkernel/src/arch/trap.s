# Entry from and return to user mode. A core in user mode has its registers' home in the frame (abi::Regs) at
# gs:[FRAME]; the CPU (through TSS.RSP0) and the code here push straight into it. The kernel itself runs on one
# stack per core and is not preemptible; the only interrupts in kernel mode come from the idle loop and from spin waits.

.text
.code64
.global syscall_entry, trap_stubs, call_load_in_context, sleep, sleeping, halted, nmi_of_linux
.global return_to_current, return_from_current_syscall, return_from_other_syscall, return_to_upcall
.global __x86_return_thunk, __x86_indirect_thunk_r11
.global clear_buffers, await_change, checked, xrstor_checked, rdmsr_checked, wrmsr_checked, read_user, write_user, write_user_16, refused

.set THIS, 0             # Core::this
.set CURRENT, 32         # Core::current
.set FRAME, 8            # Core::frame_top: address just behind Regs::ss of the current frame
.set KSTACK, 16          # Core::kernel_stack
.set SCRATCH, 24         # Core::scratch

# Offsets in abi::Regs.
.set at, 0
.irp name, r15, r14, r13, r12, rbp, rbx, r11, r10, r9, r8, rax, rcx, rdx, rsi, rdi, orig_rax, rip, cs, rflags, rsp, ss, fs_base, gs_base
.set at_\name, at
.set at, at + 8
.endr
.set REGS_TOP, at_fs_base     # size of the frame up to and with ss

.set FLAGS_TF, 1 << 8
.set FLAGS_RF, 1 << 16

.macro EACH instruction, registers:vararg
    .irp register, \registers
    \instruction \register
    .endr
.endm

# An instruction that `speculation::choose` replaces by NOPs if one of these defences is chosen. The instruction mostly leaves
# the code, and the defence follows it. So a processor that does not need the defence executes nothing for it.
.macro UNLESS defences, instruction:vararg
90: \instruction
91: .pushsection .rodata.unless, "a"
    .quad 90b, 91b - 90b, \defences
    .popsection
.endm

# The compiler returns like this, too.
.macro RETURN
    jmp __x86_return_thunk
.endm

# Calls a handler that does not return, after a program has run.
.macro HANDLE_BY handler
    UNLESS {safe_return}, call \handler
    call untrain_return
    call \handler
.endm

# VERW must come after the last load of another's data.
.macro LEAVE_BY instruction
    UNLESS {clear_buffers}, \instruction
    verw [rip + data_selector]
    \instruction
.endm

# Completes the frame of a trap, and makes it the handler's second argument.
.macro SAVE_FROM_RSI
    EACH push, rsi, rdx, rcx, rax, r8, r9, r10, r11, rbx, rbp, r12, r13, r14, r15
    mov rsi, rsp
    cld
.endm

# Loads registers from the frame in rdi.
.macro LOAD registers:vararg
    .irp register, \registers
    mov \register, [rdi + at_\register]
    .endr
.endm

# Saves most registers that a system call preserves into the current frame, whose end is in rsp.
.macro SAVE_MOST
    .irp register, rsi, rdx, rax, r8, r9, r10, rbx, rbp, r12, r13, r14, r15
    mov [rsp - REGS_TOP + at_\register], \register
    .endr
.endm

# Saves the others. On
# entry rcx holds rip, r11 holds rflags, and SCRATCH the stack pointer. Afterwards rdi and rsi hold
# the first two arguments of the handler: the core and its thread. If a register is named, it gets
# the frame's address.
.macro SAVE_TO_RSP frame
    mov [rsp - REGS_TOP + at_rip], rcx
    mov [rsp - REGS_TOP + at_rflags], r11
    mov [rsp - REGS_TOP + at_rdi], rdi
    mov rcx, gs:[SCRATCH]
    mov [rsp - REGS_TOP + at_rsp], rcx
    .ifnb \frame
    lea \frame, [rsp - REGS_TOP]
    .endif
    mov rsp, gs:[KSTACK]
    xor ebp, ebp                    # ends backtraces
    mov rdi, gs:[THIS]
    mov rsi, gs:[CURRENT]
.endm

# The first four system calls of an ordinary thread have a fast path, which returns only if the slow
# path has to do the call. Until registers are saved, only the stack pointer is free to work with.
syscall_entry:
    swapgs
    mov gs:[SCRATCH], rsp
    mov rsp, gs:[CURRENT]
    test byte ptr [rsp + {thread_home}], {thread_special}
    jnz syscall_of_special
    mov rsp, gs:[FRAME]
    SAVE_MOST
    SAVE_TO_RSP rdx
    cmp rax, [rip + {fast_calls}]
    jae 8f
    UNLESS {basic}, call [fast_path + rax*8]
    mov rdi, gs:[THIS]
    mov rsi, gs:[CURRENT]
8:  UNLESS {basic}, call handle_syscall     # does not return
    lfence                          # a program comes here only by speculation
    call handle_syscall

# A system call of a vCPU or decoupled thread. If a user context made it, Linux answers it, and
# needs a complete frame.
syscall_of_special:
    cmp byte ptr [rsp + {thread_in_user}], 0
    je 5f
    mov rsp, gs:[FRAME]
    mov [rsp - REGS_TOP + at_rcx], rcx
    mov [rsp - REGS_TOP + at_r11], r11
    mov [rsp - REGS_TOP + at_orig_rax], rax
    mov qword ptr [rsp - REGS_TOP + at_cs], {user_code}
    mov qword ptr [rsp - REGS_TOP + at_ss], {user_data}
    SAVE_MOST
    SAVE_TO_RSP
    HANDLE_BY handle_user_syscall
5:  mov rsp, gs:[FRAME]
    cmp rax, {resume}
    jne 6f
    test rdi, ~{decoupled}          # RESUME_USER is 0. These two operations return only to tell of an error.
    jz 7f
6:  SAVE_MOST
7:  SAVE_TO_RSP
    cmp rax, {resume}
    jne 8b
    call handle_resume              # does not return

.section .rodata
.align 8
fast_path:
    .quad fast_call, fast_reply_receive, fast_send, fast_receive
.text

# One 16-byte stub per vector. From user mode, the stack here is the frame, which may be shared with
# Linux and so changed at any time by another core: the kernel never reads a pushed value back to
# base a decision on it. The vector is in a register.
.align 16
trap_stubs:
.set v, 0
.rept 256
    .align 16
    .ifeq v == 8 || v == 10 || v == 11 || v == 12 || v == 13 || v == 14 || v == 17 || v == 21 || v == 29 || v == 30
        push -1
    .endif
    push rdi
    mov edi, v
    .if v == 2 || v == 8
        jmp paranoid_common
    .elseif v == 18
        jmp machine_check
    .elseif v == 1
        jmp debug_exception
    .elseif v == 17 || v == 21 || v == 29 || v == 30
        jmp exception_or_message
    .else
        jmp trap_common
    .endif
    .set v, v + 1
.endr

# These exceptions push an error code; a device's message with the same vector does not. The
# processor begins to push at a multiple of 16 (SDM vol. 3, 6.14.2), so the stack pointer tells them
# apart. For a message, RDI moves one word down and -1 takes the place of the error code.
exception_or_message:
    test spl, 8
    jnz trap_common
    push qword ptr [rsp]
    mov qword ptr [rsp + 8], -1

.align 16
trap_common:
    bt rsp, {kernel_stack_bit}      # kernel stacks lie outside the direct map, frames inside it
    jc trap_from_kernel
    swapgs
    lfence                          # the branch before decides whose GS base the code uses
    # An interrupt gate leaves the flag AC as the program set it, and with AC set SMAP is off.
    UNLESS {no_smap}, clac
    SAVE_FROM_RSI
    mov rsp, gs:[KSTACK]
    xor ebp, ebp
    HANDLE_BY handle_trap

# A debug exception has its own stack. If the operand of a MOV SS is watched, the exception comes
# one instruction late (SDM vol. 3, 7.8.3). That can be the first instruction of syscall_entry,
# which still has the user's stack pointer. Such an exception is ignored. All others continue like
# other exceptions.
debug_exception:
    test byte ptr [rsp + 24], 3
    jz 5f
    bt rsp, {kernel_stack_bit}
    jnc trap_common                 # in an emulator: see init_idt
from_own_stack:
    swapgs
    mov gs:[SCRATCH], rdi
    mov rdi, gs:[FRAME]
    .irp place, 56, 48, 40, 32, 24, 16, 8
    pop qword ptr [rdi - \place]
    .endr
    lea rsp, [rdi - 56]
    mov rdi, gs:[SCRATCH]
    swapgs
    jmp trap_common
5:  pop rdi
    add rsp, 8
    iretq

# After a late start Linux asks by NMI. In user mode that is an interrupt like any other.
nmi_of_linux:
    push -1
    push rdi
    mov edi, 2
machine_check:
    test byte ptr [rsp + 24], 3
    jnz from_own_stack
# NMI, double fault, and machine check in the kernel. They have stacks of their own (IST), and can
# come at any instruction, with the kernel's or the user's GS base. Neither cs nor the sign of the
# base tells which one it is, since user mode may set a base in the upper half. So the code saves
# the base, loads the kernel's, which Tables::load stored above the frame, and restores the old one
# at the end.
paranoid_common:
    UNLESS {no_smap}, clac
    SAVE_FROM_RSI
    mov ecx, 0xc0000101             # GS base (by MSR: FSGSBASE is not on yet while a core starts)
    rdmsr
    mov r12d, eax
    mov r13d, edx
    mov eax, [rsp + REGS_TOP]
    mov edx, [rsp + REGS_TOP + 4]
    wrmsr
    mov rbx, rsp
    and rsp, -16
    call handle_kernel_trap
    mov rsp, rbx
    mov ecx, 0xc0000101
    mov eax, r12d
    mov edx, r13d
    wrmsr
    jmp restore_and_iret

trap_from_kernel:
    lfence
    SAVE_FROM_RSI
    mov rbx, rsp
    and rsp, -16
    call handle_kernel_trap
    mov rsp, rbx
restore_and_iret:
    EACH pop, r15, r14, r13, r12, rbp, rbx, r11, r10, r9, r8, rax, rcx, rdx, rsi, rdi
    add rsp, 8
    iretq

# Returns to the address in rcx with the flags in r11. All other registers come from the frame in
# rdi.
.macro RETURN_BY_SYSRET
    LOAD r15, r14, r13, r12, rbp, rbx, r10, r9, r8, rax, rdx, rsi, rsp, rdi
    LEAVE_BY sysretq
.endm

# Load the current frame. The frame may be shared with Linux, which may write it at any time from
# another core: the values that decide about privilege (cs, ss, rip, rflags) are checked in
# registers, and loaded from there or from the kernel's own stack.
return_to_current:
    mov rdi, gs:[FRAME]
    sub rdi, REGS_TOP
    mov rcx, [rdi + at_rip]
    mov r11, [rdi + at_rflags]
    cmp rcx, [rip + {user_end}]
    jae 3f                          # not in the lower half: see below
2:  and r11d, {flags_user}
    or r11d, 0x202
    # At the end of a system call rcx and r11 are what SYSRET leaves there, which is much faster than IRETQ.
    cmp [rdi + at_rcx], rcx
    jne 4f
    cmp [rdi + at_r11], r11
    jne 4f
    test r11d, FLAGS_RF | FLAGS_TF  # RF does not survive SYSRET, and TF would trap an instruction early
    jnz 4f
    swapgs
    RETURN_BY_SYSRET
4:  mov rsp, gs:[KSTACK]
    push {user_data}
    push qword ptr [rdi + at_rsp]
    push r11
    push {user_code}
    push rcx
    LOAD r15, r14, r13, r12, rbp, rbx, r11, r10, r9, r8, rax, rcx, rdx, rsi, rdi
    swapgs
    LEAVE_BY iretq
    # IRETQ to a non-canonical address would fault in kernel mode; an upper-half address faults in user mode as it
    # should, but is folded likewise: the user sees a fault at the last byte of the lower half.
3:  mov rcx, 0x00007fffffffffff
    jmp 2b

# Return from a system call to the private frame in rdi, which nobody else writes; rcx and r11 do not survive.
# SYSRET to a non-canonical address would fault in kernel mode, with the user's stack pointer (SDM vol. 2, SYSRET).
.macro RETURN_FROM_SYSCALL
    mov rcx, [rdi + at_rip]
    mov r11, [rdi + at_rflags]
    and r11d, {flags_user}
    or r11d, 0x202
    RETURN_BY_SYSRET
.endm

return_from_current_syscall:
    test dword ptr [rdi + at_rip + 4], 0xffff8000
    jnz return_to_current
    swapgs
    RETURN_FROM_SYSCALL

# The same, to another thread's frame than the one that entered: FS and GS base are its own, too. Bases of a private
# frame came from the CPU: they are canonical.
return_from_other_syscall:
    mov rax, [rdi + at_fs_base]
    wrfsbase rax
    mov rax, [rdi + at_gs_base]
    swapgs
    wrgsbase rax
    test dword ptr [rdi + at_rip + 4], 0xffff8000
    jnz 7f
    RETURN_FROM_SYSCALL
7:  swapgs
    jmp return_to_current

# Upcall into a vCPU's kernel mode: rdi = rip, rsi = rsp, rdx = GS base. Both addresses lose their upper bits, with which
# SYSRET or WRGSBASE would fault in the kernel. All other registers are cleared: they hold kernel values.
return_to_upcall:
    mov rcx, 0x00007fffffffffff
    and rdx, rcx
    and rcx, rdi
    swapgs
    wrgsbase rdx
    mov rsp, rsi
    mov r11d, 0x202
    .irp register, eax, ebx, edx, esi, edi, ebp, r8d, r9d, r10d, r12d, r13d, r14d, r15d
    xor \register, \register
    .endr
    sysretq

# Calls load_in_context([rsp + 8]) and keeps all registers, since the compiler does not know of this
# call.
call_load_in_context:
    push rbp
    mov rbp, rsp
    EACH push, rax, rcx, rdx, rsi, rdi, r8, r9, r10, r11
    mov rdi, [rbp + 16]
    and rsp, -16
    call load_in_context
    lea rsp, [rbp - 72]
    EACH pop, r11, r10, r9, r8, rdi, rsi, rdx, rcx, rax
    pop rbp
    RETURN

# A hardware thread that stops leaves its return predictions to its sibling on Zen 1 and 2, and its
# part of the store buffer on processors with MSBDS or TSA. So both are overwritten first.
.macro LEAVE_NOTHING
    mov ecx, 32
1:  call 2f
    int3
2:  loop 1b
    add rsp, 32 * 8
    lfence
    verw [rip + data_selector]
.endm

# void clear_buffers()
clear_buffers:
    LEAVE_NOTHING
    RETURN

# void await_change(const u32 *word, u32 value)
await_change:
    LEAVE_NOTHING
    jmp 4f

# void sleep(u32 manner, u32 argument)
sleep:
    LEAVE_NOTHING
# From here on an NMI skips to `halted`.
sleeping:
    cmp byte ptr gs:[{reschedule}], 0
    jne halted
    cmp edi, {sleep_mwait}
    jb halt
    mov edx, esi
    ja 3f
    mov rax, rsp
    xor edx, edx
    monitor
    mov eax, esi
    sti
    mwait
    jmp halted
# An interrupt ends this sleep although it is not allowed.
3:  in al, dx
    sti
    jmp halted
4:  mov rax, rdi
    xor edx, edx
    monitor
    cmp [rdi], esi
    jne halted
    cmp byte ptr gs:[{reschedule}], 0
    jne halted
    xor eax, eax
    mwait
    RETURN

# Waits for an interrupt. The interrupt enters trap_from_kernel, and returns to the instruction
# after the hlt. An NMI can also come before the STI: handle_kernel_trap then skips to `halted`.
halt:
    sti
    hlt
halted:
    cli
    RETURN

# If an instruction from here to `refused` raises a general protection fault, the function returns 0
# (handle_kernel_trap).
checked:
# bool xrstor_checked(const u8 *area, u32 mask)
xrstor_checked:
    mov eax, esi
    xor edx, edx
    xrstor64 [rdi]
    jmp 1f
# bool wrmsr_checked(u32 register, u64 value)
wrmsr_checked:
    mov ecx, edi
    mov eax, esi
    mov rdx, rsi
    shr rdx, 32
    wrmsr
    jmp 1f
# bool rdmsr_checked(u32 register, u64 *value)
rdmsr_checked:
    mov ecx, edi
    rdmsr
    mov [rsi], eax
    mov [rsi + 4], edx
1:  mov eax, 1
    RETURN
# These three also return 0 after a page fault. An address beyond the user half becomes one that faults, without a
# branch that the processor could mispredict. As in Linux, that is the half's last page, which no program has. AMD's
# processors may speculate with the low bits of an address that is not canonical, and those would be the kernel's.
.macro INTO_USER_HALF
    mov rax, [rip + {user_end}]
    sub rax, 4096
    cmp rdi, rax
    cmova rdi, rax
.endm
# (bool, u64) read_user(u64 address)
read_user:
    INTO_USER_HALF
    mov rdx, [rdi]
    mov eax, 1
    RETURN
# bool write_user(u64 address, u64 value)
write_user:
    INTO_USER_HALF
    mov [rdi], rsi
    jmp 1b
# bool write_user_16(u64 address, u16 value)
write_user_16:
    INTO_USER_HALF
    mov [rdi], si
    jmp 1b
refused:
    xor eax, eax
    RETURN

# AMD's safe return for Zen 3 and Zen 4. The processor predicts that RET follows the CALL just before it, and so speculates
# into UD2. A program could train another prediction for that place. But `untrain_return` shares its entry of the predictor,
# and evicts it. For that `memory::protect_image` maps this page a second time, at the beginning of the image's addresses.
.section .thunks, "ax", @progbits
    .byte 0x66, 0x90                # untrain_return: a NOP of two bytes
    lfence
    jmp __x86_return_thunk + ({safe_offset} & ~4095)
data_selector: .word {user_data}
# Indirect Target Selection can steer only returns in the lower half of a cache line.
.org 32, 0xcc
__x86_return_thunk:
    UNLESS {safe_return}, ret
    call 1f
    ud2
.org {safe_offset} & 4095, 0xcc
1:  lea rsp, [rsp + 8]
    ret
    int3
# The compiler's indirect branches. The return goes to the address in r11, while speculation stays behind the CALL.
__x86_indirect_thunk_r11:
    call 1f
    int3
1:  mov [rsp], r11
    RETURN
.text
