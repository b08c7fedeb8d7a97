# shellcheck shell=bash
# confine CPU: keeps Linux's other work on the CPU without a rank, as far as a site can without a reboot.
confine() {
	local spare_cpu=$1 mask irq task word
	mask=$(printf %x $((1 << spare_cpu % 32)))
	for ((word = 0; word < spare_cpu / 32; word++)); do mask+=,00000000; done
	echo "$mask" | tee /proc/irq/default_smp_affinity >/sys/devices/virtual/workqueue/cpumask
	sysctl -q kernel.watchdog_cpumask="$spare_cpu" vm.stat_interval=120
	# Linux refuses the interrupts and kernel threads that belong to one CPU.
	for irq in /proc/irq/[0-9]*; do echo "$mask" 2>/dev/null >"$irq/smp_affinity" || :; done
	for task in 1 2 $(pgrep -P 2); do taskset -pc "$spare_cpu" "$task" >/dev/null 2>&1 || :; done
}
