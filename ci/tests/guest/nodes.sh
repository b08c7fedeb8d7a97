#!/bin/sh
# The NUMA nodes and the interrupts of a guest Linux with four CPUs.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
nodes=/sys/devices/system/node

gets_far_memory() { numactl --membind=1 cat /proc/self/numa_maps | grep 'stack.* N1='; }

moves_interrupt() {
	echo 2 >"$(dirname /proc/irq/*/virtio*-virtqueues)/smp_affinity_list" && echo >/dev/hvc0 && soon has_interrupted_cpu_2
}
has_interrupted_cpu_2() { awk '/virtqueues/ { count = $4; exit } END { exit !count }' /proc/interrupts; }

check 'sysfs has both nodes with their CPUs' test "$(cat $nodes/online $nodes/node1/cpulist | xargs)" = '0-1 2-3'
check 'distances are those of the firmware' grep -x '10 21' $nodes/node0/distance
check 'memory comes from the node that is asked for' gets_far_memory
check 'programs are bound to the CPUs of a node' test "$(numactl --cpunodebind=1 nproc)" = 2
check 'hwloc sees both nodes' test "$(lstopo-no-graphics --of console | grep -c NUMANode)" = 2
check 'each queue of a disk interrupts a CPU of its own' \
	test "$(sort /proc/irq/*/virtio0-req.*/../effective_affinity_list | xargs)" = '0 1 2 3'
check 'an interrupt goes to the CPU that it is sent to' moves_interrupt
plan
