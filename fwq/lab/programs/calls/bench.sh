# shellcheck shell=bash
# The figures of `mk bench calls`. mk writes a job that sets `ranks` and `parts`, and then calls `measure` for each system.
set -e
# shellcheck source=mk/emulator/guest/systems.sh
. ./systems.sh
export OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1
ranks=${ranks:?} parts=${parts:?}

# measure SYSTEM [DECOUPLE...]
measure() {
	for part in $parts; do
		echo "progress: $1, $part" >/dev/console
		case $part in
		single) taskset -c 2 "${@:2}" ./single "$1" 0 1000 100000 ;;
		steps) job "$ranks" "${@:2}" ./stepper "$1" 100 400 none clock line ;;
		tcp) over_tcp "$ranks" "${@:2}" ./stepper "$1" 800 20 halo ;;
		esac
	done >>results/figures
}

confined_linux
