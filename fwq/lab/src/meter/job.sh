# shellcheck shell=sh disable=SC2016 # other shells expand the quoted commands
# The functions of the job of `mk fwq --meter`. plan.rs appends the calls, and sets these variables:
#
#   COMMAND   starts mpi-fwq
#   STORM     further options of the storm
#   EVENTS    Linux's events that are traced, if any
#   TRACES    the files of tracefs that have these events
export OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1
failed=0 buffer=/sys/kernel/tracing/instances/mk

# gossip FILE: runs three node managers. The file gets the first one's status while all are there.
gossip() {
	mkdir -p /run/gossip && cd /run/gossip || exit 1
	(umask 077 && head -c 32 /dev/urandom >key)
	daemons=
	for port in 7601 7602 7603; do
		printf '[node]\nlisten = "127.0.0.1:%s"\nseeds = ["127.0.0.1:7601"]\nkey_file = "/run/gossip/key"\n' $port >$port.toml
		printf '[control]\nsocket = "/run/gossip/%s.sock"\n' $port >>$port.toml
		taskset -c 0 gossip-mgr run --config $port.toml 2>>$port.log &
		daemons="$daemons $!"
	done
	trap 'kill $daemons; wait; exit' TERM
	while sleep 0.3; do
		taskset -c 0 gossip-mgr status --config 7601.toml >said
		! grep -q '3 alive' said || cat said >>"$OLDPWD/$1"
	done
}

# storm ID: runs only during the quanta, because the start of mpirun would take ten times as long under the storm.
storm() {
	taskset -c 0 sh -c 'until [ -e $0/computes ]; do sleep 0.2; done' "$meeting"
	# shellcheck disable=SC2086 # a list of options
	tacet-storm --cpu 0 $STORM --ready "$meeting/ready" --out "results/storm-$1.json" --times "results/storm-$1.times" &
	case $STORM in
	*--hold*) taskset -c 0 sh -c 'until [ -e $0/ready ]; do sleep 0.5; kill -0 $1 || exit; done; kill -USR1 $1' "$meeting" $! ;;
	esac
	taskset -c 0 sh -c 'until [ -e $0/measured ]; do sleep 0.5; done' "$meeting"
	kill $! && wait $!
}

# The buffer has the recording's clock. The events stay on, because switching them off would patch the kernel again.
begin_trace() {
	if [ ! -e $buffer ]; then
		mkdir $buffer
		echo mono >$buffer/trace_clock
		echo 4096 >$buffer/buffer_size_kb
		for event in $EVENTS; do [ ! -e "$buffer/events/$event" ] || echo 1 >"$buffer/events/$event/enable"; done
	fi
	echo >$buffer/trace
	echo 1 >$buffer/tracing_on
}

end_trace() {
	echo 0 >$buffer/tracing_on
	for file in $TRACES; do cat "$buffer/$file"; done
}

# measure ID MODE ACTIVITY OPTIONS
measure() {
	echo "tacet-run: $1 $2 $3"
	meeting=/run/meet-$1
	case $3 in
	storm)
		mkdir "$meeting"
		storm "$1" &
		;;
	gossip)
		gossip "results/gossip-$1" &
		until [ -e "results/gossip-$1" ] || ! kill -0 $!; do sleep 0.1; done
		;;
	esac
	mkdir -p "results/run-$1"
	[ -z "$EVENTS" ] || begin_trace
	eval "$COMMAND $4 --out results/run-$1 --json results/run-$1.json" >"results/run-$1.log" 2>&1
	status=$?
	[ -z "$EVENTS" ] || end_trace >"results/events-$1"
	case $3 in
	storm) touch "$meeting/computes" "$meeting/measured" ;;
	gossip) kill $! ;;
	esac
	wait
	[ $status = 0 ] || { echo "tacet-run: $1 failed with status $status"; cat "results/run-$1.log"; failed=1; }
}

finish() {
	cat /proc/interrupts >results/interrupts
	uname -a >results/uname
	exit $failed
}
