#!/bin/sh
# Gives QEMU 7.2's sources, in the current folder, the processor's properties `counters` and `resctrl`. Both are off by
# default. The folder above has counters.c and resctrl.c.
set -e
# shellcheck source=mk/qemu/edit.sh
. ../edit.sh
cat ../counters.c ../resctrl.c >>target/i386/tcg/sysemu/misc_helper.c
cd target/i386

edit cpu.h 'uint64_t xss;' 'a uint64_t retired[2]; uint8_t counters; bool resctrl;'
edit cpu.h '^void cpu_clear_apic_feature' 'a bool counters_access(CPUX86State *, uint32_t, uint64_t *, bool);\
bool resctrl_access(CPUX86State *, uint32_t, uint64_t *, bool);\
void counters_cpuid(CPUX86State *, uint32_t), resctrl_cpuid(CPUX86State *, uint32_t, uint32_t);'
edit cpu.c 'DEFINE_PROP_BOOL("pmu"' 'a DEFINE_PROP_UINT8("counters", X86CPU, env.counters, 0),\
DEFINE_PROP_BOOL("resctrl", X86CPU, env.resctrl, false),'

# An instruction counts when it begins. The count is taken back if the instruction faults, or must begin again.
edit tcg/translate.c 'if (disas_insn(dc, cpu))' 'i if (X86_CPU(cpu)->env.counters) {\
int offset = offsetof(CPUX86State, retired[CPL(dc) == 3]); TCGv_i64 count = tcg_temp_new_i64();\
tcg_gen_ld_i64(count, cpu_env, offset); tcg_gen_addi_i64(count, count, 1); tcg_gen_st_i64(count, cpu_env, offset);\
tcg_temp_free_i64(count); }'
edit tcg/tcg-cpu.c 'uint64_t new_pc;' 'a env->retired[(tb->flags \& HF_CPL_MASK) == 3]--;'

echo 'DEF_HELPER_1(read_counter, void, env)' >>helper.h
edit tcg/translate.c 'gen_helper_rdpmc(' 'i if (env->counters) { gen_helper_read_counter(cpu_env); break; }'
edit tcg/misc_helper.c 'cpu_x86_cpuid(env' 'i uint32_t leaf = env->regs[R_EAX], subleaf = env->regs[R_ECX];'
edit tcg/misc_helper.c 'R_EDX. = edx;' 'a counters_cpuid(env, leaf); resctrl_cpuid(env, leaf, subleaf);'
edit tcg/sysemu/misc_helper.c 'SVM_EXIT_MSR, 1' 'a val = deposit64(env->regs[R_EAX], 32, 32, env->regs[R_EDX]);\
if (counters_access(env, env->regs[R_ECX], \&val, true) || resctrl_access(env, env->regs[R_ECX], \&val, true)) return;'
edit tcg/sysemu/misc_helper.c 'SVM_EXIT_MSR, 0' \
	'a if (counters_access(env, env->regs[R_ECX], \&val, false) || resctrl_access(env, env->regs[R_ECX], \&val, false)) {\
env->regs[R_EAX] = (uint32_t)val; env->regs[R_EDX] = val >> 32; return; }'
