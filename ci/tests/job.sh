#!/bin/sh
# The job of a machine of tests. Each line of the file `steps` has a name and a command, whose output and status go to
# results/NAME. The kernel's log is checked at the end.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
export OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1

while read -r step command <&3; do
	echo "progress: $step"
	{
		(eval "$command")
		echo "status $?"
	} >"results/$step" 2>&1 3<&-
done 3<steps
{
	check "the kernel's log is clean at the end" log_is_clean
	plan
	echo status 0
} >results/log
