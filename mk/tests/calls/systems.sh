# shellcheck shell=bash
# The systems of calls.sh and bench.sh. The machine has two hardware threads in each core, and Linux uses the first.
chmod +x single race cases turns stepper

# Moves interrupts, unbound work and kernel threads to CPU 0, as a site can without a reboot.
confine() {
	local irq task
	echo off >/sys/devices/system/cpu/smt/control
	# Linux refuses to move an interrupt or a thread that belongs to one CPU.
	for irq in /proc/irq/[0-9]*; do echo 0 2>/dev/null >"$irq/smp_affinity_list" || true; done
	echo 1 >/sys/devices/virtual/workqueue/cpumask
	echo 0 >/proc/sys/kernel/watchdog_cpumask
	for task in 2 $(ps -o pid= --ppid 2); do taskset -pc 0 "$task" >/dev/null 2>&1 || true; done
}

siblings() { tacet on --module decouple.ko --siblings --accept-smt-risk >/dev/null; }
whole_cores() { tacet on --module decouple.ko --cores "$(seq -s , 2 2 $((2 * $1)))" >/dev/null; }

# job RANKS WORDS-OF-MPIRUN...: a rank on each core from the second on, with Open MPI's own settings.
job() {
	local rank
	for rank in $(seq "$1"); do echo "rank $((rank - 1))=localhost slot=$rank"; done >rankfile
	env -u OMPI_MCA_rmaps_base_oversubscribe mpirun -n "$1" --rankfile rankfile "${@:2}"
}

# over_tcp RANKS COMMAND...
over_tcp() { job "$1" --mca pml ob1 --mca btl self,tcp --mca btl_tcp_if_include lo "${@:2}"; }
