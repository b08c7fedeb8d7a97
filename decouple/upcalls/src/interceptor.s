# A core continues here instead of making a system call. rcx has the address after that call, and r11 its flags.

.section .tbss, "awT", @nobits
# The stack pointer of the block that runs, or 0. A flag would stay set after a longjmp out of the block.
.p2align 3
decouple_running_block:
    .zero 8

.text
.globl decouple_block_entry
.hidden decouple_block_entry, {answers}
.type decouple_block_entry, @function
decouple_block_entry:
    .cfi_startproc
    .cfi_signal_frame
    .cfi_def_cfa rsp, 0
    .cfi_register rip, rcx
    lea rsp, [rsp - 128]
    .cfi_adjust_cfa_offset 128
    push rcx
    .cfi_adjust_cfa_offset 8
    .cfi_offset rip, -136
    # The flags, the result, and a Call.
    .irp register, r11, rax, r9, r8, r10, rdx, rsi, rdi, rax
    push \register
    .cfi_adjust_cfa_offset 8
    .endr
    lea rdx, [rip + {answers}]
    sub rcx, [rdx + 8 * rax + {begins}]
    cmp rcx, [rdx + 8 * rax + {lengths}]
    jae 4f
    mov rcx, [rdx + 8 * rax]
    jrcxz 2f
    # The calls of a block itself go to Linux.
    mov rdx, [rip + decouple_running_block@GOTTPOFF]
    cmp rsp, fs:[rdx]
    jb 4f
    mov fs:[rdx], rsp
    mov rdi, rsp
    lea rsi, [rsp + 56]
    call decouple_call_saving_vectors
    mov rcx, [rip + decouple_running_block@GOTTPOFF]
    mov qword ptr fs:[rcx], 0
    mov ecx, eax
2:
    .cfi_remember_state
    .irp register, rax, rdi, rsi, rdx, r10, r8, r9, r11
    pop \register
    .cfi_adjust_cfa_offset -8
    .endr
    popfq
    .cfi_adjust_cfa_offset -8
    jrcxz 3f
    mov rax, r11
    ret 128
    # The caller's own SYSCALL hands the call on, because glibc cancels a thread only if it waits there. The core lets a
    # number with a bit in its upper half pass, and Linux ignores that half.
3:  movabs r11, 1 << 32
    lea rax, [rax + r11]
    pop rcx
    .cfi_adjust_cfa_offset -8
    .cfi_register rip, rcx
    lea rsp, [rsp + 128]
    .cfi_adjust_cfa_offset -128
    lea r11, [rcx - 2]
    notrack jmp r11
    .cfi_restore_state
4:  xor ecx, ecx
    jmp 2b
    .cfi_endproc
.size decouple_block_entry, . - decouple_block_entry
