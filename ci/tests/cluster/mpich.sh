# shellcheck shell=bash

places_ranks() {
	mpiexec.hydra -n 4 decouple --now -v true 2>&1 | tee /dev/stderr | grep -o 'onto core [12]' | sort | uniq -c | xargs |
		grep -x '2 onto core 1 2 onto core 2'
}

check 'each node gives both cores to its ranks' places_ranks
plan
