#!/bin/sh
# firmware.sh SCENE: the checks inside one machine of the suite `firmware`. The host answers the lines of `tell`.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh

pci=/sys/bus/pci/devices
tell() { echo "$1" >/dev/hvc0; }
logs() { dmesg | grep -e "$1"; }
cards_are_in_order() { readlink -f /sys/class/net/eth*/device/.. | sed 's,.*/,,' | tee cards && sort -c cards && grep :41: cards; }
pin_count() { awk '/MK-pin.*virtio/ { sum += $2 } END { print sum + 0 }' /proc/interrupts; }

reads_by_a_pin() {
	disk=$(basename "$pci"/0000:00:10.0/virtio*/block/*) before=$(pin_count)
	dd "if=/dev/$disk" of=/dev/null bs=4k count=20 iflag=direct && [ "$(pin_count)" -ge $((before + 20)) ]
}

# The host looks which cores halt, and presses the button when they are the right ones.
halted() { rm -f /run/pressed && tell "halted $1" && soon test -e /run/pressed; }

second_card_reads_the_first() {
	modprobe edu peer=1 value=$((0x12345678)) && grep -x $((0xedcba987)) /sys/module/edu/parameters/found
}

printf '#!/bin/sh\n: >/run/pressed\n' >/run/off
chmod +x /run/off
echo /run/off >/proc/sys/kernel/poweroff_cmd

case $1 in
nodes)
	check 'a card has the node that AML computes' grep -x 1 $pci/0000:81:00.0/numa_node
	check 'a card without a _PXM has no node' grep -x -e -1 $pci/0000:41:00.0/numa_node
	check 'cards are named in the order of their addresses' cards_are_in_order
	check 'the per-CPU variables of each node are a group' logs 'pcpu-alloc: \[0\] 0 *\[1\] 1'
	check 'Linux tells the firmware what it supports of PCI Express' logs '_OSC: OS supports'
	;;
pins)
	check 'a disk without MSI interrupts by its pin' reads_by_a_pin
	tell press
	check 'the power button runs its command' soon test -e /run/pressed
	;;
harmful)
	for address in 0x100000 0xfec00000 0xfed90018; do
		check "AML does not reach $address" logs "$address is not mapped"
	done
	check 'AML does not end the machine' logs 'port 0xf4 was not written'
	check 'the root disk is found without its AML' logs 'AML does not describe bus 0000:00'
	check 'a program runs decoupled' runs_on_core 1
	;;
endless)
	check 'the loop is ended' logs AE_AML_LOOP_TIMEOUT
	;;
off)
	check 'ACPICA does not run' test ! -e /sys/firmware/acpi
	check 'a program runs decoupled' runs_on_core 1
	;;
sleep)
	check 'only the service core halts' halted 0
	exec 5>/dev/cpu_dma_latency
	printf 18f >&5
	check 'all cores halt if they must wake in 399 us' halted '0 1 2'
	printf 190 >&5
	check 'they sleep again if 400 us are allowed' halted 0
	decouple --now -c 2 sh -c ': >/run/waits; exec sleep 600' &
	soon test -e /run/waits
	check 'the core of a rank that waits only halts' halted '0 2'
	recouple -p $!
	check 'it sleeps again when it has lost that rank' halted 0
	kill $!
	;;
peers)
	check 'a device reaches the register of another one' second_card_reads_the_first
	;;
confined-peers)
	check 'an IOMMU refuses that' refuses 'not supported' modprobe edu peer=1
	check 'the log has the remedy' logs 'needs tacet.iommu=off'
	;;
errors)
	check 'at first there is no report' test -z "$(logs 'Hardware Error')"
	modprobe edu address=$((0x9f008)) value=2
	check 'a source that would send an NMI is read' soon logs 'event severity: corrected'
	;;
dkms)
	check 'the headers are unpacked' tar -xf tacet.headers -C /
	check "Debian's package is built" dkms autoinstall
	check 'its module loads' modprobe acpi_call
	printf '%s\n' '\_S5' >/proc/acpi/call
	check 'it reads the object of the power-off' grep -a '^.0x0, 0x0' /proc/acpi/call
	;;
plug)
	tell plug
	check 'a card that is plugged in gets its driver' soon "ls $pci/0000:01:00.0/virtio*/net"
	;;
esac
plan
