#!/bin/sh
# The job of `mk bench scale`: guest.sh RANKS "PARTS" SYSTEM:TACET-ON:DECOUPLE...
# Core 0 has the launcher, and each further core a rank. Linux has booted without SMT.
# Each system's programs get the settings that decouple --keep-heap would make: those of malloc, in $HEAP, and OpenMP's.
set -e
ranks=$1 parts=$2
shift 2
export OMP_NUM_THREADS=1 OMPI_MCA_rmaps_base_oversubscribe=0

# stencil NAME RANKS PREFIX...
stencil() {
	name=$1 count=$2
	shift 2
	# shellcheck disable=SC2016 # for the rank's shell
	./probe time "$name" mpirun --bind-to none -n "$count" sh -c \
		'exec taskset -c $((2 + 2 * OMPI_COMM_WORLD_LOCAL_RANK)) env $HEAP LD_PRELOAD=/run/job/stamps.so "$@" mpi-stencil 64 20' - "$@"
}

# timed NAME RANKS THREADS COMMAND...: without ranks, the command runs alone. All output goes to $output.
output=/run/job/output
timed() {
	name=$1 launcher="mpirun --bind-to none -n $2" start=$prefix width=$3
	[ "$2" != 0 ] || launcher=''
	[ "$3" = 1 ] || start="env OMP_PROC_BIND=true OMP_WAIT_POLICY=active ${prefix:+$prefix -t $3}"
	shift 3
	# shellcheck disable=SC2016,SC2086 # for the rank's shell; lists of words
	OMP_NUM_THREADS=$width timeout "${seconds:-600}" /run/job/probe time "$name" $launcher sh -c '
		first=$((2 + 2 * OMP_NUM_THREADS * ${OMPI_COMM_WORLD_LOCAL_RANK:-0}))
		exec taskset -c $first-$((first + 2 * OMP_NUM_THREADS - 2)):2 env $HEAP "$@"' - $start "$@" >$output 2>&1 ||
		{ tail -n 30 $output >&2 && exit 1; }
	tail -n 1 $output
}

checkpoints() {
	timed checkpoints "$ranks" 1 ./checkpoints
	awk '/decoupled for/ { print "checkpoints-on-linux", 100 - $5 }' $output
}

# Each file in programs/ sets the variables and arguments of one program.
# shellcheck disable=SC1090,SC2120,SC2154
programs() (
	mkdir -p work && cd work
	PATH=$PATH:$PWD
	for file in ../programs/*; do
		. "$file"
		name=program-${file##*/}
		# The first run fills the page cache.
		if [ ! -e "/run/$name" ]; then
			sh -c "$build" >&2
			timed "$name" "$count" "$threads" "$@" >"/run/$name"
			(eval "$answer") >/dev/null
		fi
		sync && sleep 3
		timed "$name" "$count" "$threads" "$@"
		echo "answer: $(eval "$answer" | cksum)"
	done
)

# Each system shall find all files in the page cache. Two ranks load all parts of Open MPI.
warm_up() { (stencil warm $((ranks > 1 ? 2 : 1)) decouple --policy prefer && cat /usr/local/lib/libdecouple-preload.so) >/dev/null 2>&1; }

for word; do
	system=${word%%:*} tacet_on=${word#*:} prefix=${word##*:} mode=linux
	echo "progress: $system"
	[ ! -e /dev/decouple ] || tacet off
	${tacet_on%:*}
	[ -z "$prefix" ] || mode=decoupled
	grep -i ' t ' /proc/kallsyms >"results/$system.symbols"
	for part in $parts; do
		# shellcheck disable=SC2086 # the prefix is a list of words
		case $part,$system in
		stencil,*) warm_up && warm_up && sync && sleep 3 && stencil whole "$ranks" $prefix ;;
		checkpoints,*) warm_up && checkpoints ;;
		programs,*) warm_up && programs ;;
		*,steady) ;;
		phases,*) ./probe $mode "$ranks" calls yields write small unmap huge ;;
		huge,*) ./probe $mode "$ranks" huge ;;
		esac
	done >"results/$system"
done
