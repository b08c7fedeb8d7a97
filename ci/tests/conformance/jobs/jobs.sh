#!/bin/sh
# However a command starts its solver, and whenever decouple comes, the solver gets a core, or the last line says that it had none.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
announce=progress sysfs=/sys/kernel/decouple
core=$(cut -d , -f 1 $sysfs/cores | cut -d - -f 1) last=$(sed 's/.*[,-]//' $sysfs/cores)

# seats COUNT COMMAND...: so many solvers have had a core.
seats() {
	count=$1
	shift
	timeout -k 10 400 "$@" >said 2>&1 </dev/null
	cat said
	[ "$(grep -c '^right' said)" = "$count" ]
}

has_core() { grep -qx "$1" $sysfs/core*/pid; }

# The first solver never ends, and keeps the only core.
names_the_second_solver() {
	prints 'spent on Linux, by .*solver .*(thread [0-9]*): .*--threads all' \
		decouple -c "$core" sh -c "./solver forever & until grep -qx \$! $sysfs/core$core/pid; do sleep 1; done
			./solver 2; kill \$!"
}

outliver_gives_way() {
	child=$(decouple -c "$core" sh -c './solver forever >/dev/null 2>&1 & echo $!' 2>/dev/null) || return
	soon has_core "$child" && seats 1 decouple -c "$core" ./solver 0 && soon has_core "$child"
	status=$?
	kill "$child" && soon '! pgrep -x decouple-watch' && return $status
}

mpirun='mpirun --allow-run-as-root --oversubscribe'
has_solvers() { [ "$(pgrep -cx solver)" = "$1" ]; }
has_seated() { [ "$(cat $sysfs/core*/threads | wc -l) $(cat $sysfs/core*/comm | grep -cx solver)" = "$1 $1" ]; }

# with_job RANKS COMMAND...: the command's last argument is the PID of a script with mpirun, whose ranks have wrappers.
with_job() {
	sh -c "$mpirun -n $1 sh -c './solver forever; :'; :" </dev/null &
	script=$! count=$1
	shift
	soon has_solvers "$count" && "$@" $script
	status=$?
	pkill -x solver
	wait && soon '! pgrep -x decouple-watch' && return $status
}

to_and_fro() { decouple -p "$1" && has_seated 2 && recouple -p "$1" && has_seated 0 && soon '! pgrep -x decouple-watch'; }
twice() { to_and_fro "$1" && to_and_fro "$(pgrep -d , -x solver)"; }
does_not_fit() { prints 'PID [0-9]* (solver).* compute core' decouple -c "$core,$last" -p "$1" && has_seated 0; }

# The shell computes when it gets its core, and later only waits for its solver.
watcher_follows() {
	rm -f go
	sh -c 'until [ -e go ]; do :; done; ./solver 60; echo done' >said &
	decouple -p $! && has_core $! && touch go && wait $! && grep '^right' said
}

check "jobs: behind timeout" seats 1 decouple timeout 300 ./solver 60
check "jobs: behind a shell" seats 1 decouple sh -c './solver 60; echo done'
check "jobs: behind a script that drops the preload library" seats 1 decouple sh -c 'env -u LD_PRELOAD ./solver 60; echo done'
check "jobs: ranks without MPI, with decouple before mpirun" seats 2 \
	decouple mpirun --allow-run-as-root --oversubscribe -n 2 ./solver 60
check "jobs: the last line names a thread that has stayed on Linux" names_the_second_solver
check "jobs: a process that has outlived its command gives way" outliver_gives_way
check "jobs: a running job moves as a whole, by its script or by its ranks" with_job 2 twice
check "jobs: a running job with too many ranks stays on Linux" with_job 3 does_not_fit
check "jobs: the watcher follows the work of a running program" watcher_follows
check "jobs: the last line says if a launcher has reached no rank" prints 'no rank has reached a compute core' \
	decouple mpirun --allow-run-as-root -x LD_PRELOAD= -n 1 true
plan
