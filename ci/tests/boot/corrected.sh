#!/bin/sh
# At the console's line `ready`, mk causes a corrected error of memory and presses the power button.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh

has_controller() {
	modprobe ipmi_si && modprobe ipmi_devintf && [ -c /dev/ipmi0 ] &&
		grep -Fx 2.0 /sys/bus/platform/drivers/ipmi/ipmi_bmc*/ipmi_version
}

check 'the management controller answers' has_controller
printf '#!/bin/sh\ntouch /run/pressed\n' >/run/off
chmod +x /run/off
echo /run/off >/proc/sys/kernel/poweroff_cmd
echo ready >/dev/hvc0
check 'the error is counted' soon grep -x 1 /sys/devices/system/edac/mc/mc0/ce_count
check 'the button runs the command that switches off' soon test -e /run/pressed
plan
