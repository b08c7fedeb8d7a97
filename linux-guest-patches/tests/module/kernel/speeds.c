// SPDX-License-Identifier: GPL-2.0
/*
 * A cpufreq driver with the name of a real one, and a model of its register: no emulator has
 * either. As the real drivers do, it slows a CPU down that goes offline. Only one CPU has the
 * register. The parameter "tried" is the value that was last written there and replaced again.
 * With "idle_hint" there is also an intel_idle, which no CPU uses.
 */
#include <linux/cpufreq.h>
#include <linux/cpuidle.h>
#include <linux/kprobes.h>
#include <linux/module.h>
#include <asm/cpufeature.h>
#include <asm/msr.h>

static char *name, *feature = "";
static unsigned int msr, modelled = 1, idle_hint;
static unsigned long value, tried, levels;
static bool read_only, has_boost;
module_param(name, charp, 0444);
module_param(feature, charp, 0444);
module_param(msr, uint, 0444);
module_param(value, ulong, 0644);
module_param(tried, ulong, 0644);
module_param(levels, ulong, 0444);
module_param_named(cpu, modelled, uint, 0444);
module_param(idle_hint, uint, 0444);
module_param(read_only, bool, 0444);
module_param(has_boost, bool, 0444);

static struct cpufreq_frequency_table states[] = {
	{ .driver_data = 0, .frequency = 3000000 },
	{ .driver_data = 1, .frequency = 2500000 },
	{ .driver_data = 2, .frequency = 1500000 },
	{ .frequency = CPUFREQ_TABLE_END },
};

static int begin(struct cpufreq_policy *policy)
{
	policy->freq_table = states;
	return 0;
}

static int set_state(struct cpufreq_policy *policy, unsigned int index)
{
	return 0;
}

static int set_boost(struct cpufreq_policy *policy, int state)
{
	return 0;
}

static unsigned long value_online;

static int go_offline(struct cpufreq_policy *policy)
{
	if (policy->cpu == modelled)
		value_online = xchg(&value, 0);
	return 0;
}

static int come_online(struct cpufreq_policy *policy)
{
	if (policy->cpu == modelled)
		value = value_online;
	return 0;
}

/* Linux 6.8 calls this function even if it is NULL. Later kernels expect no result. */
static int finish(struct cpufreq_policy *policy)
{
	return 0;
}

static struct cpufreq_driver driver = {
	.init		= begin,
	.exit		= (void *)finish,
	.verify		= cpufreq_generic_frequency_table_verify,
	.target_index	= set_state,
	.offline	= go_offline,
	.online		= come_online,
};

static struct cpuidle_driver idle_driver = { .name = "intel_idle", .state_count = 2 };

static int read_register(unsigned int cpu, u32 number, u64 *read)
{
	if (levels && number == MSR_HWP_CAPABILITIES) {
		*read = levels;
		return 0;
	}
	*read = cpu == modelled ? value : 0;
	return number == msr ? 0 : -EIO;
}

static int write_register(unsigned int cpu, u32 number, u64 written)
{
	if (number != msr || read_only)
		return -EIO;
	if (cpu == modelled)
		tried = xchg(&value, written);
	return 0;
}

static int to_read(struct kprobe *probe, struct pt_regs *regs)
{
	regs->ip = (unsigned long)read_register;
	return 1;
}

static int to_write(struct kprobe *probe, struct pt_regs *regs)
{
	regs->ip = (unsigned long)write_register;
	return 1;
}

/* Without a post handler, kprobes may be optimized, and cannot change the instruction pointer. */
static void after(struct kprobe *probe, struct pt_regs *regs, unsigned long flags)
{
}

#ifdef LACKS_RDMSRQ
#define SAFE_ON_CPU	"msrl_safe_on_cpu"
#else
#define SAFE_ON_CPU	"msrq_safe_on_cpu"
#endif

static struct kprobe reads = {
	.symbol_name = "rd" SAFE_ON_CPU, .pre_handler = to_read, .post_handler = after
}, writes = {
	.symbol_name = "wr" SAFE_ON_CPU, .pre_handler = to_write, .post_handler = after
}, *probes[] = { &reads, &writes };

static void claim_feature(const char *claimed)
{
	unsigned long *features = (unsigned long *)boot_cpu_data.x86_capability;

	assign_bit(X86_FEATURE_CPPC, features, !strcmp(claimed, "cppc"));
	assign_bit(X86_FEATURE_HW_PSTATE, features, !strcmp(claimed, "hw_pstate"));
	assign_bit(X86_FEATURE_EST, features, !strcmp(claimed, "est"));
}

static int __init start(void)
{
	int err;

	if (!name)
		return -EINVAL;
	strscpy(driver.name, name, sizeof(driver.name));
	driver.set_boost = has_boost ? set_boost : NULL;
	idle_driver.states[1].flags = idle_hint << 24;
	err = idle_hint ? cpuidle_register_driver(&idle_driver) : 0;
	if (err)
		return err;
	err = register_kprobes(probes, ARRAY_SIZE(probes));
	if (!err) {
		err = cpufreq_register_driver(&driver);
		if (err)
			unregister_kprobes(probes, ARRAY_SIZE(probes));
	}
	if (!err)
		claim_feature(feature);
	else if (idle_hint)
		cpuidle_unregister_driver(&idle_driver);
	return err;
}
module_init(start);

static void __exit end(void)
{
	claim_feature("");
	cpufreq_unregister_driver(&driver);
	unregister_kprobes(probes, ARRAY_SIZE(probes));
	if (idle_hint)
		cpuidle_unregister_driver(&idle_driver);
}
module_exit(end);

MODULE_DESCRIPTION("A cpufreq driver for the tests of Tacet's module");
MODULE_LICENSE("GPL");
