#!/bin/sh
# The figures of `mk bench upcalls`: bench.sh RANKS
set -e
chmod +x costs server rights
tacet on --module decouple.ko --siblings --accept-smt-risk
{
	./server none 0
	for way in signals upcalls; do
		echo "progress: $way" >/dev/console
		./costs $way
		for slice in 5 10 20 50 100; do ./server $way $slice; done
	done
	./rights 2
	./rights "$1"
} >results/figures
