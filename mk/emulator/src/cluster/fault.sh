# shellcheck shell=sh
# Causes the fault FAULT on this node, or heals all faults.
case $FAULT in
partition) ip link set eth1 down ;;
disk-full)
	# fallocate reserves the space without writing zeros: the host's disk has no room for them.
	fallocate -l $(($(df --output=avail -B1 / | tail -n 1))) /var/tmp/full 2>/dev/null
	cat /dev/zero >>/var/tmp/full 2>/dev/null
	sync
	;;
clock)
	[ ! -e /run/clock-fault ] || exit 0
	kill -STOP "$(cat /run/chrony/chronyd.pid)"
	date -s '1 hour' >/dev/null && touch /run/clock-fault
	;;
slow)
	[ -e /run/slow ] || for _ in $(seq $((4 * $(nproc)))); do
		setsid sh -c 'while :; do :; done' </dev/null >/dev/null 2>&1 &
		echo $! >>/run/slow
	done
	;;
heal)
	ip link set eth1 up
	[ ! -e /run/slow ] || while read -r pid; do kill "$pid"; done </run/slow
	if [ -e /run/clock-fault ]; then
		date -s '1 hour ago' >/dev/null
		kill -CONT "$(cat /run/chrony/chronyd.pid)"
	fi
	rm -f /var/tmp/full /run/slow /run/clock-fault
	# Resume the node now. Slurm looks at a node that it has given up only every few minutes, or never.
	scontrol update NodeName="$(hostname)" State=RESUME >/dev/null 2>&1 || true
	;;
esac
