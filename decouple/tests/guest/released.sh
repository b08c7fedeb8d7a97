# The commands of an earlier release on this release's kernel: released.sh RELEASE FOLDER
# FOLDER has those commands and their preload library.
. "$(dirname "$0")/lib.sh"

release=$1
PATH=$2:$PATH
run decouple --version
is "$release: these are its commands" "0 $2/decouple" "$status $(command -v decouple)"
if [ "$release" = 9a6c987 ]; then
	# Its commands accept only their own number of the interface (docs/releases.md).
	abi=/sys/module/decouple/parameters/abi
	now=$(cat $abi)
	trap 'echo "$now" >$abi; kill -9 $workers 2>/dev/null; rm -rf "$work"' EXIT
	echo 1 >$abi
fi

run decouple -c 2 sh -c 'read -r pid </sys/kernel/decouple/core2/pid; [ "$pid" = $$ ] && exit 7'
is "$release: a command runs decoupled" '7 ' "$status $said"
run mpirun -n 2 decouple "$BIN/mpi_hello"
has "$release: ranks are decoupled after MPI_Init" 'rank 1 of 2: before 0 after 2 sum 2' "$said"
run corectl reserve 2 -- cat $sysfs/core2/state
is "$release: a core is reserved" '0 reserved' "$status $said"

worker
run decouple -c 1 -p "$pid"
becomes "$release: a running process is decoupled" thread_on 1 "$pid"
has "$release: the status names it" "\"pid\":$pid," "$(decouple status --json)"
run setpriv --reuid 65534 --regid 65534 --clear-groups decouple true
is "$release: another user gets the other core" '0 ' "$status $said"
run recouple -p "$pid"
becomes "$release: the process comes back" state_is 1 idle
end_worker "$pid"
becomes "$release: all cores are free again" state_is 2 idle
plan
