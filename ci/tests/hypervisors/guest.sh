#!/bin/bash
# The module as a guest, on three cores with two hardware threads each: guest.sh kvm|hyper-v|plain|x2apic
# shellcheck source=ci/tests/trial/lib.sh
. ./lib.sh

is_logged() { for line; do dmesg | grep "$line" || return; done; }
is_as_named() {
	case $1 in
	x2apic) is_logged 'APIC routing to.*x2apic' ;;
	kvm) is_logged 'APIC routing to.*x2apic' 'TSC deadline timer' 'Hypervisor detected: KVM' 'setup PV IPIs' 'pv remote TLB flush' ;;
	hyper-v) is_logged 'Hypervisor detected: Microsoft' 'Using IPI hypercalls' 'hypercall for remote TLB flush' ;;
	plain) is_logged 'TSC deadline timer' && ! is_logged 'Hypervisor detected' ;;
	esac
}

ranks_reply() {
	timeout 900 mpirun --oversubscribe -n 2 --bind-to none decouple ./mpi_upcalls >lines && [ "$(grep -c 'replies are right' lines)" = 2 ]
}
goes_off() { tacet off && grep -x 0-5 /sys/devices/system/cpu/online; }

# layout TITLE OPTIONS...
layout() {
	check "$1: tacet on passes its self-test" tacet on --module decouple.ko --cores 3,5 "${@:2}"
	check "$1: a core gets its timer's upcalls, and messages from Linux" prints 'core: an upcall' corectl self-test --only upcalls
	check "$1: the ranks of an MPI job interrupt each other" ranks_reply
	if [ "$guest" != x2apic ]; then
		check "$1: unmaps and barriers of other threads reach a core" corectl self-test --only unmap,barrier --seconds 3
		check "$1: counters that the guest lacks are left out" prints 'off here: a count' corectl self-test --only counters
	fi
	check "$1: tacet off returns all CPUs" goes_off
	if [ "$guest" = kvm ]; then
		check "$1: tacet trial passes" reports 0 "${@:2}"
		check "$1: the trial has reached its figures" has_passed all-cores upcalls stress figures
	fi
}

guest=$1
# mk may have booted with maxcpus=1.
for cpu in /sys/devices/system/cpu/cpu[1-5]; do echo 1 >"$cpu/online"; done
check 'Linux uses the features of this machine' is_as_named "$guest"
layout siblings "${siblings[@]}"
layout 'whole cores'
plan
