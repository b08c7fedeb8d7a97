#!/bin/sh
# SPDX-License-Identifier: GPL-2.0
# Stray accesses of Linux meet the guard. The folder has decouple.ko, stray.ko and in-mode. The
# script needs only BusyBox, because it runs on Bochs, too. With the argument "devices" the machine
# has an IOMMU and QEMU's device edu, and the folder has edu.ko. With "lacking" and "switched-off"
# the machine has no SVM that Linux may use.
. ./busybox.sh

trust_is() { cat $driver/trust && [ "$(cat $driver/trust)" = "$1" ]; }
decouples() { ./in-mode decoupled /bin/sh -c : 2>&1 | grep 'decoupled 1 times'; }
hidden() { dmesg | sed -n 's/.*hides .mem \(.*\)-\(.*\)].*/first=\1 last=\2/p' | sed -n "$1p"; }

# strays "PAGES READS WRITES" OPTIONS...: so many accesses of stray.ko succeed.
strays() {
	expected=$1
	shift
	insmod stray.ko "$@" || return
	found=$(cd /sys/module/stray/parameters && cat pages reads writes | xargs)
	rmmod stray && echo "$found" && [ "$found" = "$expected" ]
}

# Linux reaches three pages of each compute core: two of the link, and the frame. The first chunk is the
# image of the microkernel.
memory_is_hidden() {
	shared=$((3 * ($(grep -c '^processor' /proc/cpuinfo) - 1)))
	# shellcheck disable=SC2046 # two words
	strays '511 0 0' $(hidden 1) && strays "511 $shared $shared" $(hidden 2)
}

# The symbols of modules come last. On Bochs sed would need a minute for all symbols.
guard_code() { tail -n 5000 /proc/kallsyms | sed -n 's/ . guard_code\t.*//p'; }
code_is_protected() { strays '1 1 0' "code=0x$code"; }

is_logged() { dmesg | grep 'the guard has refused .* a write of'; }

# Linux refuses the move until the CPU is online.
moves_to_cpu_1() { soon taskset -p 2 "$1"; }

# A CPU that was a compute core is a guest again when Linux has it back.
is_guarded_again() {
	echo 0 >/sys/module/decouple/parameters/keep_ms && read -r self _ </proc/self/stat || return
	for _ in $(seq 10); do
		taskset -p 1 "$self" && decouples && moves_to_cpu_1 "$self" &&
			code_is_protected || return
	done
}

# Under VMX the guard has to pass on each NMI.
nmis_arrive() {
	before=$(grep NMI: /proc/interrupts)
	echo l >/proc/sysrq-trigger && [ "$(grep NMI: /proc/interrupts)" != "$before" ]
}

# The device writes a word to the first hidden page, and reads it back.
device_finds() {
	first=$(hidden 2)
	first=${first%% *}
	insmod edu.ko "address=${first#first=}" value=0x5a5a5a5a || return
	found=$(cat /sys/module/edu/parameters/found)
	rmmod edu && echo "$found" && [ "$found" "$1" $((0x5a5a5a5a)) ]
}

device_is_refused() { device_finds -ne && dmesg | grep 'DMA Write.*fault addr'; }

# An administrator lets the device pass the IOMMU.
loses_iommu() {
	for device in /sys/bus/pci/devices/*; do
		[ "$(cat "$device/device")" != 0x11e8 ] || echo identity >"$device/iommu_group/type"
	done
	trust_is guarded
}

# Huge pages take all memory that is in one piece. Linux gives up at the first page that it does not
# find, and a later compaction can find more.
take_large_pieces() {
	taken=
	until [ "$taken" = "$(cat /proc/sys/vm/nr_hugepages)" ]; do
		taken=$(cat /proc/sys/vm/nr_hugepages)
		echo 3 >/proc/sys/vm/drop_caches
		echo 1 >/proc/sys/vm/compact_memory
		echo 1000 >/proc/sys/vm/nr_hugepages
	done
}

# insmod itself needs memory, or Linux kills this script. So two files get alternate pages, and one of them is
# removed. Pages of a ramfs cannot move, so compaction cannot join the holes.
is_refused_without_memory() {
	echo 0 0 0 0 >/proc/sys/vm/lowmem_reserve_ratio
	mkdir pinned && mount -t ramfs none pinned || return
	dd if=/dev/zero bs=4k count=4096 | tee pinned/kept >pinned/freed
	rm pinned/freed
	# The module's own compaction may find another piece. After rmmod a huge page takes it.
	for _ in 1 2 3 4 5 6 7 8; do
		take_large_pieces
		is_refused 'no free 2 MiB in one piece'
		refused=$?
		[ -e /sys/module/decouple ] || break
		rmmod decouple
	done
	echo 0 >/proc/sys/vm/nr_hugepages
	return $refused
}

case ${1-} in
lacking)
	check 'the guard is refused' is_refused 'neither SVM nor VMX' guarded=1
	check 'the module is refused without contiguous memory' is_refused_without_memory
	;;
switched-off)
	check 'the guard is refused' is_refused "switch it on in the firmware's settings" guarded=1
	;;
esac
case ${1-} in
lacking | switched-off)
	check 'the module works without the guard' eval 'insmod decouple.ko accept_cpu_flaws=1 && decouples'
	check 'the log has no complaint' log_is_clean
	plan
	echo status 0
	exit
	;;
esac

if [ "${1-}" = devices ]; then
	check 'with an IOMMU the guard starts' insmod decouple.ko iommu=1
	check 'the level of trust is the highest' trust_is 'guarded, devices too'
	check 'a device does not reach a hidden page, and the log says so' device_is_refused
else
	check 'the guard starts' insmod decouple.ko guarded=1 accept_cpu_flaws=1
	check 'the level of trust is guarded' trust_is guarded
fi
code=$(guard_code)
check 'an access to an ordinary page succeeds' strays '1 1 1'
check 'Linux neither reads nor writes the hidden pages' memory_is_hidden
check 'Linux does not write to the code of the guard' code_is_protected
check 'the log has the refusals' soon is_logged
check 'NMIs reach Linux' nmis_arrive
check 'a thread is decoupled after all that' decouples
check 'a core that comes back is guarded again, ten times' is_guarded_again
if [ "${1-}" = devices ]; then
	check 'the level falls when a device passes the IOMMU' loses_iommu
	# This spoils the memory of core 1, which Linux has back.
	check 'and then the device reaches the page' device_finds -eq
fi
check 'the guard withdraws' rmmod decouple
check 'the highest level is refused with a device that no IOMMU confines' \
	is_refused 'no IOMMU confines the device' iommu=1
check 'without the guard the level is open' eval 'insmod decouple.ko accept_cpu_flaws=1 && trust_is open'
check 'the log has no complaint' log_is_clean
plan
echo status 0
