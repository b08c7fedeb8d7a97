# SPDX-License-Identifier: GPL-2.0
# The frequency for which a compute core asks at its start, under models of Linux's cpufreq drivers
# (kernel/speeds.c). The script needs lib.sh, decouple.ko and speeds.ko in the current folder.
. ./lib.sh
model=/sys/module/speeds/parameters
limit=$cpus/cpu1/cpufreq/scaling_max_freq

# load_model NAME PARAMETER...
load_model() {
	[ ! -e $driver ] || tacet off || return
	[ ! -e $model ] || rmmod speeds || return
	log_is_clean && dmesg -C && insmod speeds.ko name="$@"
}

# The module starts after the driver, as on a real machine.
with_driver() { load_model "$@" && on 2>/tmp/warned; }
# The log tells only the first start of a core, which the self-test of `tacet on` would be.
without_self_test() { load_model "$@" && insmod decouple.ko; }

# asks_for MSR VALUE: Linux has tried this write, and core 1 has started with it.
asks_for() {
	decouple -c 1 true && dmesg | tail -n 5 && dmesg | grep -q "core 1 .* MSR $1 = $2\$" &&
		[ "$(cat $model/tried)" = $(($2)) ]
}

limit_to() { echo "$1" >$limit && soon "[ \$(cat $limit) = $1 ]"; }

# The lowest level becomes the highest, no level is desired, and the energy preference stays.
hwp() { with_driver intel_pstate msr=0x774 value=0x800c2308 && asks_for 0x774 0x80002323; }
cppc() {
	with_driver amd-pstate-epp feature=cppc msr=0xc00102b3 value=0x802013a6 &&
		asks_for 0xc00102b3 0x8000a6a6
}
ratio() { with_driver intel_cpufreq msr=0x199 value=0x800 && asks_for 0x199 0x1e00; }
turbo() { with_driver acpi-cpufreq feature=est msr=0x199 value=0x2400 && asks_for 0x199 0x2400; }
later_limit() {
	without_self_test acpi-cpufreq feature=hw_pstate msr=0xc0010062 value=2 && limit_to 2500000 &&
		asks_for 0xc0010062 0x1
}
moved() {
	without_self_test intel_pstate msr=0x774 value=0x2308 && echo 0x2008 >$model/value &&
		echo 0 >$cpus/cpu1/online && asks_for 0x774 0x2020 && echo 1 >$cpus/cpu1/online
}
warns() {
	with_driver "$@" && grep "^tacet: warning: .*may be slow.* under $1" /tmp/warned &&
		decouple -c 1 true && ! dmesg | grep MSR
}
was_offline() {
	with_driver intel_pstate msr=0x774 value=0x2308 && tacet off && echo 0 >$cpus/cpu1/online &&
		insmod decouple.ko cores=1,2 && online 0,2 && asks_for 0x774 0x2323 && echo 1 >$cpus/cpu1/online
}
module_first() { load_model intel_pstate && rmmod speeds && insmod decouple.ko; }
late_driver() { module_first && insmod speeds.ko name=intel_pstate msr=0x774 value=0x2308 && asks_for 0x774 0x2323; }
never_had_policy() {
	module_first && echo 0 >$cpus/cpu1/online && insmod speeds.ko name=intel_pstate cpu=0 msr=0x774 value=0x2108 &&
		asks_for 0x774 0x2121 && soon "echo 1 >$cpus/cpu1/online"
}
# The model begins with boost off. Bit 38 forbids boost.
no_boost() {
	without_self_test acpi-cpufreq feature=est msr=0x199 value=0x800 has_boost=1 && decouple -c 1 true &&
		dmesg | grep -E 'core 1 switches boost off by MSR 0x1a0 = 0x40.{8}$'
}
reports() { tacet check | grep "^speed: .*$1"; }

check "a core asks HWP for its highest level" hwp
check "tacet on does not warn then" test ! -s /tmp/warned
check "tacet check knows the driver" reports 'highest frequency that intel_pstate'
check "a core asks CPPC for its highest level" cppc
check "without HWP a core asks for the highest ratio" ratio
check "a core at a turbo frequency keeps it" turbo
check "a core obeys a limit that was set after the module's start" later_limit
check "a core that the administrator has taken offline is fast, too" moved
check "a core that was offline before tacet on is fast, too" was_offline
check "a core is fast although cpufreq's driver came after tacet on" late_driver
check "a core that cpufreq has never seen is as fast as Linux's first CPU" never_had_policy
check "under acpi-cpufreq a core does not boost while boost is off" no_boost
check "tacet on warns of an unknown driver" warns pcc-cpufreq
check "tacet check warns of it, too" reports 'may be slow under pcc-cpufreq'
check "tacet on warns of a register that cannot be written" warns intel_pstate msr=0x774 read_only=1
plan
