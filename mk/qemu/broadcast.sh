#!/bin/sh
# Changes QEMU 7.2's sources, in the current folder, so that its processor `max` has the family, the PCIDs, the
# INVLPGB and the SYSRET of AMD's Zen 3. The folder above has broadcast.c.
set -e
cd target/i386

# add FILE PATTERN TEXT: adds a line after the only line that has the pattern.
add() {
	[ "$(grep -c "$2" "$1")" = 1 ] || { echo "$1 of this QEMU does not have exactly one line with: $2" >&2 && exit 1; }
	sed -i "/$2/a $3" "$1"
}

cat ../../../broadcast.c >>tcg/sysemu/misc_helper.c
add cpu.h 'uint64_t ucode_rev;' 'GSList *broadcasts;'
add helper.h '(flush_page,' 'DEF_HELPER_1(invlpgb, void, env)\nDEF_HELPER_1(tlbsync, void, env)'
add tcg/translate.c 'gen_helper_rdtscp(' 'break;\
case 0xfe: if (check_cpl0(s)) { gen_update_cc_op(s); gen_helper_invlpgb(cpu_env); } break;\
case 0xff: if (check_cpl0(s)) { gen_update_cc_op(s); gen_helper_tlbsync(cpu_env); s->base.is_jmp = DISAS_EOB_NEXT; }'

# CPUID: the family; PCIDs; INVLPGB for eight pages at once; the bit of the VMCB that lets a guest use it.
add cpu.c '"model", 107' 'object_property_set_int(OBJECT(cpu), "family", 0x19, \&error_abort);'
add cpu.c 'define TCG_EXT_FEATURES' 'CPUID_EXT_PCID | \\'
add cpu.c '\*ebx = env->features.FEAT_8000_0008_EBX' '*ebx |= 1 << 3;'
sed -i '/\*ebx |= 1 << 3;/,/break;/s/\*edx = 0/*edx = 7/' cpu.c
add cpu.c '\*edx = env->features.FEAT_SVM' '*edx |= 1 << 24;'

# Bit 63 of a value for CR3 allows a processor to keep translations. QEMU keeps none.
add tcg/sysemu/misc_helper.c '^void helper_write_crN' '{ if (reg == 3 \&\& env->cr[4] \& CR4_PCIDE_MASK) t0 \&= ~(1ULL << 63);'
sed -i '/^{ if (reg == 3/{n;d}' tcg/sysemu/misc_helper.c

# AMD's SYSRET takes SS from STAR as it is, without forcing privilege level 3 (APM volume 3).
sed -i '/^void helper_sysret/,/^}/s/R_SS, (selector + 8) | 3/R_SS, selector + 8/' tcg/seg_helper.c
grep -q 'R_SS, selector + 8' tcg/seg_helper.c || { echo "helper_sysret of this QEMU sets SS in another way" >&2 && exit 1; }
