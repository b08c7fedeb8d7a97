# shellcheck shell=bash
# The systems of tests in which Linux and the module take turns. The machine has two hardware threads in each core, and Linux uses the first.
# shellcheck source=mk/emulator/guest/confine.sh
. ./confine.sh

confined_linux() { echo off >/sys/devices/system/cpu/smt/control && confine 0; }
siblings() { tacet on --module decouple.ko --siblings --accept-smt-risk >/dev/null; }
whole_cores() { tacet on --module decouple.ko --cores "$(seq -s , 2 2 $((2 * $1)))" >/dev/null; }

# job RANKS WORDS-OF-MPIRUN...: a rank on each core from the second on, with Open MPI's own settings.
job() {
	local rank
	for rank in $(seq "$1"); do echo "rank $((rank - 1))=localhost slot=$rank"; done >rankfile
	mpirun -n "$1" --rankfile rankfile "${@:2}"
}

# over_tcp RANKS COMMAND...
over_tcp() { job "$1" --mca pml ob1 --mca btl self,tcp --mca btl_tcp_if_include lo "${@:2}"; }
