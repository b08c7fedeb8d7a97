#!/bin/bash
# Uses the root disk and the network card: devices.sh PORT. The host sends data at that port, and reads the results.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh

keeps_data() {
	dd if=/dev/urandom of=/root/data bs=1M count=32 conv=fsync status=none && sha256sum /root/data >sum &&
		echo 3 >/proc/sys/vm/drop_caches && sha256sum -c sum
}

drivers_come_again() {
	modprobe i2c_i801 && modprobe -r i2c_i801 || return
	if grep -q 0000:00:1f.2 results/disk || [ ! -e /sys/bus/pci/devices/0000:00:1f.2 ]; then return; fi
	echo 0000:00:1f.2 >/sys/bus/pci/drivers/ahci/unbind && echo 0000:00:1f.2 >/sys/bus/pci/drivers/ahci/bind
}

receives() { soon ip route get 10.0.2.2 && cat <"/dev/tcp/10.0.2.2/$1" >results/received; }

readlink -f "/sys/dev/block/$(mountpoint -d /)" >results/disk
basename "$(readlink /sys/class/net/eth0/device/driver)" >results/driver
check 'the disk gives its data back' keeps_data
check 'other drivers go, and come again' drivers_come_again
check 'data comes from the network' receives "$1"
check 'a program runs decoupled' runs_on_core 1
plan
