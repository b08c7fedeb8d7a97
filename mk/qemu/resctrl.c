/*
 * The registers of resctrl for QEMU 7.2 with `-cpu max,resctrl=on,level=0x10,xlevel=0x80000022`. counters.sh puts this
 * file after counters.c. Masks and limits have no effect, so QEMU ignores them like all unknown registers.
 */

enum { CLASSES = 4, MONITORING_IDS = 32, CACHE_WAYS = 16, PQR_ASSOC = 0xc8f };
/* This leaf of CPUID shows a test the class of its CPU in EAX, and the monitoring id in EBX. */
#define LEAF_ASSOCIATION 0x54610101

static uint64_t association_of[256];

/* RDMSR or WRMSR. Returns false for any other register. */
bool resctrl_access(CPUX86State *env, uint32_t msr, uint64_t *value, bool writes)
{
    uint64_t *association = &association_of[env_cpu(env)->cpu_index];

    if (!env->resctrl || msr != PQR_ASSOC) {
        return false;
    }
    if (writes) {
        *association = *value;
    }
    *value = *association;
    return true;
}

/* Changes the answer that CPUID has just given. */
void resctrl_cpuid(CPUX86State *env, uint32_t leaf, uint32_t subleaf)
{
    uint64_t association = association_of[env_cpu(env)->cpu_index];
    bool is_intel = IS_INTEL_CPU(env);

    if (!env->resctrl) {
        return;
    }
    if (leaf == LEAF_ASSOCIATION) {
        answer_cpuid(env, association >> 32, association, 0, 0);
    } else if (leaf == 7 && subleaf == 0) {
        /* Monitoring and allocation. */
        env->regs[R_EBX] |= 1 << 12 | 1 << 15;
    } else if (leaf == 0xf && subleaf == 0) {
        answer_cpuid(env, 0, MONITORING_IDS - 1, 0, 1 << 1);
    } else if (leaf == 0xf && subleaf == 1) {
        /* The occupancy of the L3 cache, in units of 64 bytes. */
        answer_cpuid(env, 0, 64, MONITORING_IDS - 1, 1);
    } else if (leaf == 0x10 && subleaf == 0) {
        answer_cpuid(env, 0, 1 << 1 | is_intel << 3, 0, 0);
    } else if (leaf == 0x10 && subleaf == 1) {
        answer_cpuid(env, CACHE_WAYS - 1, 0, 0, CLASSES - 1);
    } else if (is_intel && leaf == 0x10 && subleaf == 3) {
        /* Linear delays of up to 90 %. */
        answer_cpuid(env, 90 - 1, 0, 1 << 2, CLASSES - 1);
    } else if (!is_intel && leaf == 0x80000008) {
        env->regs[R_EBX] |= 1 << 6;
    } else if (!is_intel && leaf == 0x80000020 && subleaf == 1) {
        /* A limit has 11 bits. */
        answer_cpuid(env, 11, 0, 0, CLASSES - 1);
    }
}
