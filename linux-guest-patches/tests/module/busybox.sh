# SPDX-License-Identifier: GPL-2.0
# Functions of the scripts that run on machines that have only BusyBox.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
driver=/sys/kernel/decouple
# These machines include other emulators and old kernels, of which Linux warns without the module, too.
warnings='WARNING.*decouple'

# is_refused WORDS OPTIONS...: the module does not start, and the log has these words.
is_refused() {
	words=$1
	shift
	! insmod decouple.ko accept_cpu_flaws=1 "$@" && [ ! -e $driver ] && dmesg | grep "decouple: .*$words"
}
