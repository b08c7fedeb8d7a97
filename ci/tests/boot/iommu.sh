#!/bin/sh
# Root makes a device write into the microkernel: iommu.sh ADDRESS VALUE confined|open. If Linux is confined, the device
# also writes next to Linux's memory. results/found has the values that the device has read back.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
value=$2

uses_disk() { head -c 8000000 /dev/urandom >a && cp a /root/a && sync && cmp a /root/a; }
uses_network() { python3 -c 'import socket; socket.create_connection(("10.0.2.2", 9), 60)' 2>&1 | grep ConnectionRefused; }

writes_to() {
	modprobe edu address="$1" value="$value" &&
		printf '%#x %#x\n' "$1" "$(cat /sys/module/edu/parameters/found)" >>results/found && rmmod edu
}

lend() {
	modprobe vfio_iommu_type1 && modprobe vfio-pci &&
		echo vfio-pci >"/sys/bus/pci/devices/$device/driver_override" && echo "$device" >/sys/bus/pci/drivers_probe
}

check 'Linux uses its disk' uses_disk
check 'Linux uses the network' uses_network
check 'a program runs decoupled' runs_on_core 1
decouple status >results/status
device=$(grep -l 0x11e8 /sys/bus/pci/devices/*/device | cut -d / -f 6 | tee results/device)
check 'the device aims at the microkernel' writes_to "$1"
if [ "$3" = confined ]; then
	end=$(($(tr -d '\0' </dev/mklog | sed -n 's/.*Linux: \([0-9]*\) MiB at \(0x[0-9a-f]*\).*/\2 + \1 * 1048576/p' | head -n 1)))
	check "the device aims next to Linux's memory" writes_to $end
	check 'VFIO gets the device' lend
	check 'a program controls the device' python3 vfio.py "$device"
	check "the program cannot raise another device's interrupt" python3 interrupts.py "$device"
fi
plan
