// SPDX-License-Identifier: GPL-2.0
/*
 * /sys/devices/system/cpu/vulnerabilities. Neither this port nor the microkernel defends against
 * speculation, except that the microkernel loads microcode and switches TSX off. So a flaw is
 * absent only if the processor's maker never had it, or the processor denies it. Where only a
 * list of models would tell, the answer is "Unknown".
 */
#include <linux/bits.h>
#include <linux/cpu.h>
#include <linux/string.h>
#include <linux/sysfs.h>
#include <asm/cpufeature.h>
#include <asm/mk.h>

/* Bits of IA32_ARCH_CAPABILITIES (SDM volume 4) */
#define RDCL_NO		BIT_ULL(0)
#define RSBA		BIT_ULL(2)
#define SSB_NO		BIT_ULL(4)
#define MDS_NO		BIT_ULL(5)
#define PSCHANGE_MC_NO	BIT_ULL(6)
#define TSX_CTRL	BIT_ULL(7)
#define TAA_NO		BIT_ULL(8)
#define SBDR_SSDP_NO	BIT_ULL(13)
#define MMIO_NO		GENMASK_ULL(15, 13)
#define GDS_NO		BIT_ULL(26)
#define RFDS_NO		BIT_ULL(27)
#define RFDS_CLEAR	BIT_ULL(28)
#define ITS_NO		BIT_ULL(62)

#define ABSENT		"Not affected"
#define PRESENT		"Vulnerable"
#define UNKNOWN		"Unknown: No mitigations"

static bool is_amd(void)
{
	return !strcmp(boot_cpu_data.vendor_id, "AuthenticAMD") ||
	       !strcmp(boot_cpu_data.vendor_id, "HygonGenuine");
}

static bool says(u64 bits)
{
	return (mk_boot->arch_capabilities & bits) == bits;
}

/* Whether one of AMD's leaves of CPUID has all these bits in register @index. */
static bool amd_says(u32 leaf, unsigned int index, u32 bits)
{
	u32 r[4];

	mk_cpuid(0x80000000, 0, r);
	if (!is_amd() || r[0] < leaf)
		return false;
	mk_cpuid(leaf, 0, r);
	return (r[index] & bits) == bits;
}

/* A flaw that AMD's processors never had, and that others can deny by @bits. */
static const char *unless_denied(u64 bits, const char *otherwise)
{
	return is_amd() || says(bits) ? ABSENT : otherwise;
}

static const char *tsx_state(void)
{
	if (boot_cpu_has(X86_FEATURE_RTM))
		return unless_denied(TAA_NO, PRESENT);
	return says(TSX_CTRL) ? unless_denied(TAA_NO, "Mitigation: TSX disabled") : ABSENT;
}

static const char *retbleed_state(void)
{
	if (is_amd())
		return boot_cpu_data.x86 >= 0x19 ? ABSENT : PRESENT;
	return says(RSBA) ? PRESENT : UNKNOWN;
}

/* TSA came with Zen 3. */
static const char *tsa_state(void)
{
	if (!is_amd() || boot_cpu_data.x86 < 0x19 || amd_says(0x80000021, 2, BIT(1) | BIT(2)))
		return ABSENT;
	return boot_cpu_data.x86 == 0x19 ? PRESENT : UNKNOWN;
}

#define FLAW(name, state)								\
ssize_t cpu_show_##name(struct device *dev, struct device_attribute *attr, char *buf)	\
{											\
	return sysfs_emit(buf, "%s\n", state);						\
}

FLAW(meltdown, unless_denied(RDCL_NO, PRESENT))
FLAW(l1tf, unless_denied(RDCL_NO, PRESENT))
FLAW(mds, unless_denied(MDS_NO, PRESENT))
FLAW(spectre_v1, PRESENT)
FLAW(spectre_v2, PRESENT)
FLAW(spec_store_bypass, says(SSB_NO) || amd_says(0x80000008, 1, BIT(26)) ? ABSENT : PRESENT)
FLAW(tsx_async_abort, tsx_state())
FLAW(itlb_multihit, unless_denied(PSCHANGE_MC_NO, "Processor vulnerable"))
FLAW(srbds, unless_denied(SBDR_SSDP_NO, UNKNOWN))
FLAW(mmio_stale_data, unless_denied(MMIO_NO, UNKNOWN))
FLAW(retbleed, retbleed_state())
FLAW(spec_rstack_overflow, !is_amd() || amd_says(0x80000021, 0, BIT(29)) ? ABSENT : PRESENT)
FLAW(gds, unless_denied(GDS_NO, UNKNOWN))
FLAW(reg_file_data_sampling, unless_denied(RFDS_NO, says(RFDS_CLEAR) ? PRESENT : UNKNOWN))
FLAW(indirect_target_selection, unless_denied(ITS_NO, UNKNOWN))
FLAW(tsa, tsa_state())
FLAW(vmscape, UNKNOWN)
