#!/bin/sh
# On 8 equal nodes with 4 service cores, 8 NVMe disks, and network cards on two root buses. At the line `ready` mk sends an NMI.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh

pci=/sys/bus/pci/devices

nodes_are_alike() {
	grep -h MemTotal /sys/devices/system/node/node*/meminfo | sort -k4n |
		awk '{ print } NR == 1 { least = $4 } END { exit NR != 8 || least < 0.85 * $4 }'
}

all_have_messages() {
	for device in "$pci"/0000:00:1[0-8].0 "$pci"/0000:81:00.0; do
		[ "$(find "$device/msi_irqs" -type f | wc -l)" -ge 2 ] || { echo "$device" && return 1; }
	done
}

disks_answer() {
	for disk in 0 1 2 3 4 5 6 7; do
		soon taskset -c 0-3 dd if=/dev/nvme${disk}n1 of=/dev/null bs=4k count=1 iflag=direct || return 1
	done
}

# The messages that the CPUs from $1 to $2 have handled.
handled() {
	awk -v from="$1" -v to="$2" '/nvme/ { for (cpu = from; cpu <= to; cpu++) sum += $(cpu + 2) } END { print sum }' /proc/interrupts
}

spares_compute_cores() {
	service=$(handled 0 3) compute=$(handled 4 7)
	disks_answer && [ "$(handled 0 3)" -gt "$service" ] && [ "$(handled 4 7)" = "$compute" ]
}

echo ready >/dev/hvc0
check 'equal nodes have about equal memory' nodes_are_alike
check 'each disk answers' disks_answer
check 'each disk and card has message interrupts of its own' all_have_messages
check 'reads on service cores interrupt no compute core' spares_compute_cores
check 'a card has the node of its root bus' grep -x 5 $pci/0000:81:00.0/numa_node
check 'an AMD processor has no Meltdown' grep -x 'Not affected' /sys/devices/system/cpu/vulnerabilities/meltdown
plan
