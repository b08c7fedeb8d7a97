#!/bin/sh
# However a command starts its solver, the solver gets a core, or the last line says that it had none.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
announce=progress sysfs=/sys/kernel/decouple
core=$(cut -d , -f 1 $sysfs/cores | cut -d - -f 1)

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

check "jobs: behind timeout" seats 1 decouple timeout 300 ./solver 60
check "jobs: behind a shell" seats 1 decouple sh -c './solver 60; echo done'
check "jobs: behind a script that drops the preload library" seats 1 decouple sh -c 'env -u LD_PRELOAD ./solver 60; echo done'
check "jobs: ranks without MPI, with decouple before mpirun" seats 2 \
	decouple mpirun --allow-run-as-root --oversubscribe -n 2 ./solver 60
check "jobs: the last line names a thread that has stayed on Linux" names_the_second_solver
check "jobs: a process that has outlived its command gives way" outliver_gives_way
plan
