#!/bin/bash
# Debian's own programs, and gossip-mgr, in the guest Linux: programs.sh PORT GREETING. The host greets at that port.
# shellcheck disable=SC2016 # other shells expand the quoted commands
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh

sorts() { mapfile -t numbers < <(seq 100 | sort -rn) && [[ ${#numbers[@]} == 100 && ${numbers[0]} == 100 ]]; }

has_threads_and_processes() {
	python3 - <<-END
		import multiprocessing, threading
		results = []
		thread = threading.Thread(target=lambda: results.append(1))
		thread.start()
		thread.join()
		assert results == [1]
		assert multiprocessing.Pool(2).map(abs, range(-5, 0)) == [5, 4, 3, 2, 1]
	END
}

lists_packages() { apt list --installed | grep '^openmpi-bin/'; }
traces() { strace -f -o /tmp/trace sh -c true && grep execve /tmp/trace; }

stops_at_breakpoint() {
	gdb -q -batch -ex 'set breakpoint pending on' -ex 'break write' -ex run -ex bt --args /bin/echo hi 2>&1 |
		tee /dev/stderr | grep '^Breakpoint 1, '
}

runs_ranks() { mpirun -n 2 sh -c 'echo rank $OMPI_COMM_WORLD_RANK' | sort | xargs | grep 'rank 0 rank 1'; }
sleeps() { python3 -c 'import time; a = time.monotonic(); time.sleep(0.2); b = time.monotonic(); assert 0.2 <= b - a < 20, b - a'; }
shows() { gossip-mgr status | grep " $1 "; }

follows_free_cores() {
	gossip-mgr run &
	daemon=$!
	trap 'kill $daemon; wait $daemon' EXIT
	soon shows 2/2 || return
	decouple sh -c 'while :; do :; done' &
	soon shows 1/2 && kill $! && soon shows 2/2
}

has_no_daemon() { gossip-mgr --version && ! gossip-mgr status; }

# The shell starts no program, since the watcher would give that one the core on a busy host.
runs_tasks() {
	# shellcheck disable=SC2016
	cd "$(mktemp -d)" && gossip-mgr tasks run --each a b c -- \
		sh -c 'for file in /sys/kernel/decouple/core*/pid; do read pid <$file; [ "$pid" != $$ ] || exit 0; done; false' {}
}

# On a busy host the pool's network thread seems to compute for long, and without `-t main` the watcher gives it the core.
runs_small_tasks() {
	prints '^100 tasks on compute cores, 1 lost$' gossip-mgr tasks start -j 2 -- decouple -t main "$PWD/bin/small_tasks"
}

is_greeted() { [ "$(timeout 60 cat <"/dev/tcp/10.0.2.2/$1")" = "$2" ]; }

check 'bash runs a pipeline' sorts
check 'python3 runs threads and processes' has_threads_and_processes
check 'apt lists packages' lists_packages
check 'strace sees a system call' traces
check 'gdb stops at a breakpoint' stops_at_breakpoint
check 'mpirun runs two ranks undecoupled' runs_ranks
check 'a sleep lasts as long as it was asked to' sleeps
check 'gossip-mgr shows which compute cores are free' follows_free_cores
# Later tests start their own daemon on the same port.
check 'gossip-mgr has ended on SIGTERM' has_no_daemon
check 'gossip-mgr runs tasks on compute cores without being asked' runs_tasks
check 'small tasks run on compute cores, and survive a worker there' runs_small_tasks
check 'the wall clock is of this decade' test "$(date +%Y)" -ge 2026
check 'TCP reaches the outside' is_greeted "$1" "$2"
plan
