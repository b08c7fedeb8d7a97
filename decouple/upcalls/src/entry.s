# The entry of upcalls, and the way back. Below the interrupted code's red zone lie its address and its flags. The
# registers that a call destroys lie in the red zone below these, so the stack pointer is constant on the way back.

# Rust's own thread-local variables can need a call of the dynamic linker, which an interrupt must not make.
.section .tbss, "awT", @nobits
.p2align 4
.globl decouple_receiver
.hidden decouple_receiver
decouple_receiver:
    .zero {receiver_bytes}

.text
.globl decouple_upcall_entry, decouple_upcall_unmask, decouple_upcall_unmasked
.hidden decouple_upcall_entry, decouple_upcall_unmask, decouple_upcall_unmasked, {dispatch}, {call_saving}
.type decouple_upcall_entry, @function
decouple_upcall_entry:
    .cfi_startproc
    .cfi_signal_frame
    .cfi_undefined rip
    lea rsp, [rsp - 136]
    pushfq
    .set .Lplace, 0
    .irp register, rax, rcx, rdx, rsi, rdi, r8, r9, r10, r11
    .set .Lplace, .Lplace + 8
    mov [rsp - .Lplace], \register
    .endr
    # Abort an interrupted sequence of rseq. The module corrects the GS base before Linux forgets the sequence, so the
    # base is read second.
    mov rdi, [rip + decouple_receiver@GOTTPOFF]
    mov rcx, fs:[rdi + {sequence}]
    mov rcx, [rcx]
    rdgsbase rax
    jrcxz 2f
    mov rdx, rax
    sub rdx, [rcx + 8]
    cmp rdx, [rcx + 16]
    cmovb rax, [rcx + 24]
2:  mov [rsp + 8], rax
    # An upcall that meets the way back takes over the earlier frame. Otherwise a flood would fill the stack.
    lea rcx, [rip + .Lreturn]
    sub rcx, rax
    cmp rcx, [rip + .Lway_back_bytes]
    ja .Lagain
    neg rcx
    sbb ecx, ecx
    and ecx, 8
    lea rsp, [rsp + rcx + 136]
.Lagain:
    .cfi_def_cfa rsp, 144
    .cfi_offset rip, -136
    .set .Lplace, 144
    .irp register, rax, rcx, rdx, rsi, rdi, r8, r9, r10, r11
    .set .Lplace, .Lplace + 8
    .cfi_offset \register, -.Lplace
    .endr
    # A new thread inherits the base, and only this value is known to be no other use of the register.
    mov eax, {masked}
    wrgsbase rax
    mov rdi, [rsp + 8]
    sub rsp, 72
    .cfi_adjust_cfa_offset 72
    lea rcx, [rip + {dispatch}]
    call [rip + {call_saving}]
    add rsp, 72
    .cfi_adjust_cfa_offset -72
.Lway_back:
    xor eax, eax
    wrgsbase rax
    mov rdi, [rip + decouple_receiver@GOTTPOFF]
    mov rax, fs:[rdi + {next_stamp}]
    mov rax, [rax]
    cmp rax, fs:[rdi + {awaited_stamp}]
    je 3f
    cmp byte ptr fs:[rdi + {is_signalled}], 0
    jne 3f
    rdtsc
    shl rdx, 32
    or rax, rdx
    cmp rax, fs:[rdi + {due}]
    jb 4f
3:  mov eax, {masked}
    wrgsbase rax
    jmp .Lagain
4:  .set .Lplace, 0
    .irp register, rax, rcx, rdx, rsi, rdi, r8, r9, r10, r11
    .set .Lplace, .Lplace + 8
    mov \register, [rsp - .Lplace]
    .endr
    popfq
    .cfi_adjust_cfa_offset -8
.Lreturn:
    ret 128
    .cfi_endproc
.size decouple_upcall_entry, . - decouple_upcall_entry

# A function may destroy the registers of the frame, so this one need not fill their places.
decouple_upcall_unmask:
    .cfi_startproc
    add rsp, -128
    .cfi_adjust_cfa_offset 128
    call 5f
decouple_upcall_unmasked:
    .cfi_adjust_cfa_offset -128
    ret
5:  .cfi_adjust_cfa_offset 136
    pushfq
    .cfi_adjust_cfa_offset 8
    jmp .Lway_back
    .cfi_endproc

.section .rodata
.Lway_back_bytes:
    .quad .Lreturn - .Lway_back
.text
