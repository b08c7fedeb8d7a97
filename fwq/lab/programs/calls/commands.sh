#!/bin/bash
# commands.sh CPU: the time of a node's commands, each after its nearest peer. CPU belongs to the first compute core.
set -e
cpu=$1
# Linux derives this limit from the memory, of which the emulated machine has little.
echo 30000 >/proc/sys/kernel/threads-max

# again NAME COMMAND...: the first run fills the page cache.
again() { ./timed "$@" >/dev/null && sleep 0.1 && ./timed "$@"; }

# begin COMMAND...: starts a crowd.
begin() {
	"$@" >ready &
	until [ -s ready ]; do kill -0 $! && sleep 0.1 || exit; done
}

end() {
	kill $! && rm ready
	wait $! || :
}

# move TITLE THREADS MAPPINGS
move() {
	begin taskset -c "$cpu" ./crowd "$2" "$3"
	./timed "taskset -ap, $1" taskset -apc "$cpu" $!
	./timed "decouple -p, $1" decouple -p $!
	./timed "ps ax, $1" ps ax
	./timed "decouple status, $1" decouple status
	./timed "recouple -p, $1" recouple -p $!
	end
}

# pause TITLE THREADS
pause() {
	local group=/sys/fs/cgroup/frozen
	mkdir $group
	begin sh -c "echo \$\$ >$group/cgroup.procs && exec ./crowd $2 0"
	./timed "freeze a cgroup, $1" ./freeze $group 1
	./timed "thaw it, $1" ./freeze $group 0
	end
	rmdir $group
	begin cell run bench -- decouple ./crowd "$2" 0
	./timed "cell pause, $1" cell pause bench
	./timed "cell resume, $1" cell resume bench
	end
}

cells() {
	cell create warm-up --cores 1 >/dev/null
	cell delete warm-up >/dev/null
	sleep 0.1
	./timed 'cell create' cell create bench --cores 1 --processes 20000
	mkdir /sys/fs/cgroup/peer
	again 'enter a cgroup, true' sh -c 'echo $$ >/sys/fs/cgroup/peer/cgroup.procs && exec /bin/true'
	again 'cell run true' cell run bench -- /bin/true
	again 'cell list' cell list
	pause warm-up 0 >/dev/null
	pause '100 threads' 100
	pause '10,000 threads' 10000
	./timed 'cell delete' cell delete bench
}

again 'taskset true' taskset -c "$cpu" /bin/true
again 'decouple true' decouple /bin/true
again 'ps ax' ps ax
again 'decouple status' decouple status
again 'corectl list' corectl list
move warm-up 0 0 >/dev/null
move '100 threads' 100 0
move '10,000 threads' 10000 0
move '3,000 mappings' 0 3000
move '30,000 mappings' 0 30000
./library "$cpu"

# The small guest Linux lacks this controller, which each cell needs.
! grep -qw pids /sys/fs/cgroup/cgroup.controllers || cells

again 'tacet health' tacet health
[ -d /sys/module/decouple/holders ] || exit 0
# The check's status tells of the emulated machine.
again 'tacet check' sh -c 'tacet check || :'
layout=()
[ "$(cat /sys/kernel/decouple/layout)" != siblings ] || layout=(--siblings --accept-smt-risk)
./timed 'tacet off' tacet off
./timed 'tacet on' tacet on --module decouple.ko "${layout[@]}"
