# Calls the function in rcx with two arguments, returns its result, and keeps errno and the extended state. The function
# gets the state that the calling convention promises, whatever the stack's alignment and the interrupted code were.
.text
.hidden {xsave_bytes}, {bytes_without_tiles}, {errno_offset}
.macro call_saving name, components, bytes
.globl \name
.hidden \name
.type \name, @function
\name:
    .cfi_startproc
    push rbp
    .cfi_def_cfa_offset 16
    .cfi_offset rbp, -16
    mov rbp, rsp
    .cfi_def_cfa_register rbp
    mov rax, [rip + {errno_offset}]
    push qword ptr fs:[rax]
    sub rsp, \bytes
    and rsp, -64
    # XRSTOR refuses a header whose unused bits are not 0, and XSAVE writes only some bits of the header's first word.
    mov qword ptr [rsp + 512], 0
    mov eax, \components
    mov edx, eax
    xsave64 [rsp]
    xorps xmm0, xmm0
    .irp offset, 520, 528, 544, 560
    movups [rsp + \offset], xmm0
    .endr
    emms
    ldmxcsr [rip + .Lfirst_mxcsr]
    cld
    call rcx
    mov esi, eax
    mov rax, [rip + {errno_offset}]
    mov edx, [rbp - 8]
    mov fs:[rax], edx
    mov eax, \components
    mov edx, eax
    xrstor64 [rsp]
    mov eax, esi
    leave
    .cfi_def_cfa rsp, 8
    ret
    .cfi_endproc
.size \name, . - \name
.endm

call_saving decouple_call_saving, -1, "[rip + {xsave_bytes}]"
call_saving decouple_call_saving_no_tiles, ~{tiles}, "[rip + {bytes_without_tiles}]"

# AMX's tiles take 8 KB, which a small stack lacks. XGETBV tells whether they are in use (SDM volume 1, 13.6).
.globl decouple_call_saving_used
.hidden decouple_call_saving_used
.type decouple_call_saving_used, @function
decouple_call_saving_used:
    .cfi_startproc
    mov r11, rcx
    mov ecx, 1
    xgetbv
    mov rcx, r11
    test eax, {tiles}
    jnz decouple_call_saving
    jmp decouple_call_saving_no_tiles
    .cfi_endproc
.size decouple_call_saving_used, . - decouple_call_saving_used

# A block switches no context, and may meet a signal's small stack. So this form keeps only the state that compilers use:
# all up to AVX-512, and APX, which lies in MPX's place.
call_saving decouple_call_saving_vectors, 0x800ff, 2688

.section .rodata
.Lfirst_mxcsr:
    .long 0x1f80
.text
