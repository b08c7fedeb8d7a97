/*
 * Performance counters for QEMU 7.2 with `-cpu max,counters=1`. counters.sh adds this file to its sources.
 *
 * AMD's processor has the six counters and the global control of PerfMonV2 (APM volume 2, 13.2). With Intel as its
 * vendor it has version 2 of the architectural counters: four general and three fixed ones (SDM volume 3).
 * An instruction takes one cycle, and other events never happen. An overflow raises no interrupt.
 * `counters=2` is a faulty processor, which counts everything twice.
 */

enum { AMD_COUNTERS = 6, INTEL_COUNTERS = 4, FIXED_COUNTERS = 3, FIRST_FIXED = 32, COUNTER_BITS = 48 };
enum { COUNTS_USER = 1 << 16, COUNTS_KERNEL = 1 << 17, IS_ENABLED = 1 << 22 };
/* No real processor has the event FAST. It happens 2^20 times in each instruction, so that a counter soon wraps. */
enum { INSTRUCTIONS = 0xc0, AMD_CYCLES = 0x76, INTEL_CYCLES = 0x3c, FAST = 0xfe };
#define AMD_FIRST_PAIR 0xc0010200
#define AMD_GLOBAL_CONTROL 0xc0000301
/* This leaf of CPUID shows a test the number of counters that count or have a value. */
#define LEAF_COUNTERS_IN_USE 0x54610100

/* The index of a counter is its bit in the global control. INIT changes none of these registers. */
static struct Counters {
    uint64_t value[FIRST_FIXED + FIXED_COUNTERS], select[AMD_COUNTERS], fixed_control, global_control;
    uint64_t counted[2];
} counters_of[256];

static uint64_t events_per_instruction(CPUX86State *env, struct Counters *all, int index, bool is_user)
{
    uint64_t select = index < AMD_COUNTERS ? all->select[index] : 0;
    uint64_t event = select & 0xf0000ffff;

    if (!(all->global_control >> index & 1)) {
        return 0;
    }
    if (index >= FIRST_FIXED) {
        return all->fixed_control >> (4 * (index - FIRST_FIXED) + is_user) & 1;
    }
    if (!(select & IS_ENABLED) || !(select & (is_user ? COUNTS_USER : COUNTS_KERNEL))) {
        return 0;
    }
    return event == FAST ? 1 << 20 : event == INSTRUCTIONS || event == (IS_INTEL_CPU(env) ? INTEL_CYCLES : AMD_CYCLES);
}

static struct Counters *updated_counters(CPUX86State *env)
{
    struct Counters *all = &counters_of[env_cpu(env)->cpu_index];

    for (int is_user = 0; is_user < 2; is_user++) {
        uint64_t executed = (env->retired[is_user] - all->counted[is_user]) * env->counters;

        all->counted[is_user] = env->retired[is_user];
        for (int i = 0; i < ARRAY_SIZE(all->value); i++) {
            all->value[i] += executed * events_per_instruction(env, all, i, is_user);
            all->value[i] &= MAKE_64BIT_MASK(0, COUNTER_BITS);
        }
    }
    return all;
}

static uint64_t *amd_register(struct Counters *all, uint32_t msr)
{
    uint32_t index = (msr - AMD_FIRST_PAIR) / 2;

    if (index < AMD_COUNTERS) {
        return msr % 2 ? &all->value[index] : &all->select[index];
    }
    return msr == AMD_GLOBAL_CONTROL ? &all->global_control : NULL;
}

static uint64_t *intel_register(struct Counters *all, uint32_t msr)
{
    switch (msr) {
    case MSR_P6_PERFCTR0 ... MSR_P6_PERFCTR0 + INTEL_COUNTERS - 1:
        return &all->value[msr - MSR_P6_PERFCTR0];
    case MSR_P6_EVNTSEL0 ... MSR_P6_EVNTSEL0 + INTEL_COUNTERS - 1:
        return &all->select[msr - MSR_P6_EVNTSEL0];
    case MSR_CORE_PERF_FIXED_CTR0 ... MSR_CORE_PERF_FIXED_CTR0 + FIXED_COUNTERS - 1:
        return &all->value[FIRST_FIXED + msr - MSR_CORE_PERF_FIXED_CTR0];
    case MSR_CORE_PERF_FIXED_CTR_CTRL:
        return &all->fixed_control;
    case MSR_CORE_PERF_GLOBAL_CTRL:
        return &all->global_control;
    default:
        return NULL;
    }
}

/* RDMSR or WRMSR. Returns false for a register that is not of the counters. */
bool counters_access(CPUX86State *env, uint32_t msr, uint64_t *value, bool writes)
{
    struct Counters *all = &counters_of[env_cpu(env)->cpu_index];
    uint64_t *place = IS_INTEL_CPU(env) ? intel_register(all, msr) : amd_register(all, msr);

    if (!env->counters || !place) {
        return false;
    }
    updated_counters(env);
    if (!writes) {
        *value = *place;
    } else {
        /* Intel's general counters take 32 bits with a sign. */
        *place = msr - MSR_P6_PERFCTR0 < INTEL_COUNTERS ? (int32_t)*value : *value;
    }
    return true;
}

/* RDPMC. */
void helper_read_counter(CPUX86State *env)
{
    uint32_t index = env->regs[R_ECX], fixed = index - (1 << 30);
    bool is_fixed = IS_INTEL_CPU(env) && fixed < FIXED_COUNTERS;
    uint64_t value;

    if ((env->hflags & HF_CPL_MASK && !(env->cr[4] & CR4_PCE_MASK)) ||
        (!is_fixed && index >= (IS_INTEL_CPU(env) ? INTEL_COUNTERS : AMD_COUNTERS))) {
        raise_exception_ra(env, EXCP0D_GPF, GETPC());
    }
    value = updated_counters(env)->value[is_fixed ? FIRST_FIXED + fixed : index];
    env->regs[R_EAX] = (uint32_t)value;
    env->regs[R_EDX] = value >> 32;
}

static void answer_cpuid(CPUX86State *env, uint32_t eax, uint32_t ebx, uint32_t ecx, uint32_t edx)
{
    env->regs[R_EAX] = eax;
    env->regs[R_EBX] = ebx;
    env->regs[R_ECX] = ecx;
    env->regs[R_EDX] = edx;
}

static int counters_in_use(CPUX86State *env)
{
    struct Counters *all = updated_counters(env);
    int count = 0;

    for (int i = 0; i < ARRAY_SIZE(all->value); i++) {
        count += all->value[i] || events_per_instruction(env, all, i, true);
    }
    return count;
}

/* Changes the answer that CPUID has just given. AMD's processor needs `xlevel=0x80000022`. */
void counters_cpuid(CPUX86State *env, uint32_t leaf)
{
    if (!env->counters) {
        return;
    }
    if (leaf == LEAF_COUNTERS_IN_USE) {
        answer_cpuid(env, counters_in_use(env), 0, 0, 0);
    } else if (IS_INTEL_CPU(env) && leaf == 0xa) {
        answer_cpuid(env, 7 << 24 | COUNTER_BITS << 16 | INTEL_COUNTERS << 8 | 2, 0, 0, COUNTER_BITS << 5 | FIXED_COUNTERS);
    } else if (!IS_INTEL_CPU(env) && leaf == 0x80000001) {
        env->regs[R_ECX] |= CPUID_EXT3_PERFCORE;
    } else if (!IS_INTEL_CPU(env) && leaf == 0x80000022) {
        answer_cpuid(env, 1, AMD_COUNTERS, 0, 0);
    }
}
