#!/bin/sh
# The job of Linux on Bochs. Linux's log is the only way out.
# shellcheck source=mk/emulator/guest/tap.sh
. /usr/local/sbin/tap.sh
tap_console=/dev/null

# bochs.rs sets the registers. Linux's values are thousandths of a degree, and microjoules.
has_sensors() {
	cat /sys/class/hwmon/*/temp1_label /sys/class/hwmon/*/temp1_input /sys/class/powercap/intel-rapl:0/energy_uj |
		xargs | tee /dev/stderr | grep -x 'Package id 0 50000 16383958056'
}

{
	check 'a program runs decoupled' runs_on_core 1
	check "Linux reads the processor's sensors" has_sensors
	check "the kernel's log is clean" log_is_clean
	plan
} | while read -r line; do echo "<1>result: $line" >/dev/kmsg; done
poweroff
