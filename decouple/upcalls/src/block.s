# A core continues here instead of making a system call. rcx has the address after that call, and r11 its flags.

.section .tbss, "awT", @nobits
decouple_is_in_block:
    .zero 1

.text
.globl decouple_block_entry, decouple_block_exit
.hidden decouple_block_entry, decouple_block_exit, {answers}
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
    mov rdx, [rip + decouple_is_in_block@GOTTPOFF]
    cmp byte ptr fs:[rdx], 0
    jne 4f
    mov byte ptr fs:[rdx], 1
    mov rdi, rsp
    lea rsi, [rsp + 56]
    call decouple_call_saving_vectors
    mov rcx, [rip + decouple_is_in_block@GOTTPOFF]
    mov byte ptr fs:[rcx], 0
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
3:  syscall
decouple_block_exit:
    ret 128
    .cfi_restore_state
4:  xor ecx, ecx
    jmp 2b
    .cfi_endproc
.size decouple_block_entry, . - decouple_block_entry
