# shellcheck shell=sh disable=SC2016 # other shells expand the quoted commands
# Runs one program of `mk bench apps --meter`. script.rs sets the variables in capitals.
. ./on.sh
export OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1 OMP_NUM_THREADS="$THREADS"
# shellcheck disable=SC2086,SC2163 # a list of words
export OPENBLAS_NUM_THREADS=1 $VARIABLES
job=$PWD results=$PWD/results/$NUMBER

refuse() {
	printf '%s\n' "$1" >"$results/refusal"
	exit
}

# Prints the program's libraries, and Open MPI's if the program loads that one at run time, as mpi-fwq does.
libraries() {
	ldd "$program" 2>&1 || return
	grep -ao 'libmpi\.so\.40' "$program" || true
}

# uses_mpi NAME ARGUMENTS. A statically linked program contains MPI's functions, whose names appear in their messages.
uses_mpi() {
	shift
	case $program in *python*) ! grep -qsw mpi4py -- "$@" </dev/null || return 0 ;; esac
	if libraries >"$job/ldd"; then grep -q 'libmpi[._]' "$job/ldd"; else grep -qa MPI_Init "$program"; fi
}

# The storm begins when the ranks compute, if they come through libmpi-waiting, which tells that. Python loads MPI late.
begin_storm() {
	now=true
	case "$ranks $program $(libraries)" in
	"0 "* | *libmpi_*fh*) ;;
	*libmpi[._]* | *python*) storm=MPI_STORM=/run now=false ;;
	esac
	for node in $NODES; do
		on "$node" "rm -f /run/ready /run/computes; ! $now || touch /run/computes"
		on "$node" 'echo $$ >/run/storm.pid; until test -e /run/computes; do sleep 0.1; done
			exec /usr/local/sbin/tacet-storm --cpu 0 --ready /run/ready --out /run/storm '"${DECOUPLED:+--before-job}" &
		! $now || until on "$node" 'test -e /run/ready' || ! kill -0 $!; do sleep 0.1; done
	done
}

# The meters of the other nodes count while a stopwatch runs there.
begin_other_meters() {
	longer=$((TIMEOUT + 60))
	for node in ${NODES#1}; do
		on "$node" "stopwatch --timeout $longer --json /run/beside --output /run/output -- \
			sh -c 'echo \$\$ >/run/beside.pid; exec sleep $longer'" &
		until on "$node" 'test -s /run/beside.pid' || ! kill -0 $!; do sleep 0.1; done
	done
}

save_status() { [ ! -e /dev/decouple ] || for node in $NODES; do on "$node" 'decouple status --json' >"$1.$node"; done; }

# run NAME ARGUMENTS
run() {
	echo "$NOW${program##*/}"
	stem=$results/run storm='' launcher=''
	[ "$LOAD" != storm ] || begin_storm
	timed="env FWQ_STEPS=$stem.steps LD_PRELOAD=/usr/local/lib/libfwq-steps.so"
	if [ "$ranks" != 0 ]; then
		launcher=mpirun
		[ "$LOAD" != storm ] || launcher=$MPIRUN_IN_STORM
		launcher="$launcher --bind-to none -n $ranks"
		# Each node gets the same number of ranks.
		last=${NODES##* }
		[ "$last" = 1 ] || launcher="$launcher --map-by ppr:$(((ranks + last - 1) / last)):node"
		timed="env FWQ_STEPS=$stem.steps LD_PRELOAD=/usr/local/lib/libmpi-waiting.so MPI_WAITING=$stem.waiting $storm"
	fi
	save_status "$stem.before"
	begin_other_meters
	output=$stem.output
	# shellcheck disable=SC2086 # lists of words
	$CONFINED stopwatch --timeout "$TIMEOUT" --json "$stem.json" --output "$output" -- $launcher $PLACED $timed $DECOUPLED "$@"
	[ -z "$ANSWER" ] || (eval "$ANSWER") >"$stem.answer"
	for node in ${NODES#1}; do on "$node" 'kill $(cat /run/beside.pid); rm /run/beside.pid'; done
	save_status "$stem.status"
	[ "$LOAD" != storm ] || for node in $NODES; do on "$node" 'kill $(cat /run/storm.pid)'; done
	wait
}

eval "set -- $COMMAND"
mkdir -p "$results" work && cd work && export PATH="$PATH:$job/work" || exit 1
[ -z "$BUILD" ] || sh -c "$BUILD" >"$job/build" 2>&1 || refuse "--build ended with status $?:
$(tail -n 20 "$job/build")"
program=$(command -v "$1") || refuse "there is no program $1 in the image: --install PACKAGE, or --copy FILE"
lacks=$(ldd "$program" 2>/dev/null | sed -n 's/^[[:space:]]*\(.*\) => not found.*/\1/p' | sort -u | tr '\n' ' ')
[ -z "$lacks" ] || refuse "$program needs libraries that the image does not have: $lacks(--install PACKAGE, or --copy them)"
ranks=${GIVEN_RANKS:-$(if uses_mpi "$@"; then echo "$ALL_RANKS"; else echo 0; fi)}
echo "$ranks" >"$results/ranks"
run "$@"
exit 0
