#!/bin/bash
# commands.sh CPU: the time of a node's commands, each after its nearest peer. CPU belongs to the first compute core.
set -e
cpu=$1
# Linux derives this limit from the memory, of which the emulated machine has little.
echo 30000 >/proc/sys/kernel/threads-max

# again NAME COMMAND...: the first run fills the page cache.
again() { ./timed "$@" >/dev/null && sleep 0.1 && ./timed "$@"; }

# move TITLE THREADS MAPPINGS
move() {
	taskset -c "$cpu" ./crowd "$2" "$3" >ready &
	until [ -s ready ]; do kill -0 $! && sleep 0.1 || exit; done
	./timed "taskset -ap, $1" taskset -apc "$cpu" $!
	./timed "decouple -p, $1" decouple -p $!
	./timed "ps ax, $1" ps ax
	./timed "decouple status, $1" decouple status
	./timed "recouple -p, $1" recouple -p $!
	kill $! && rm ready
	wait $! || :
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
