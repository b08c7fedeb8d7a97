# shellcheck shell=bash
# The loads of `mk fwq`. Each operation adds a line "NAME UPTIME" to results/operations.
# `settings` has set these. The storm and the second job run on the CPU without a rank.
spare_cpu=${spare_cpu:?} seed=${seed:?} others_seconds=${others_seconds:?}
operations=$PWD/results/operations
touch "$operations"
any_cpu=$(sed -n 's/^Cpus_allowed_list:\s*//p' /proc/self/status)

note() { read -r uptime _ </proc/uptime && echo "$1 $uptime" >>"$operations"; }

# Prometheus asks the exporter for the node's metrics.
scrape() {
	exec 3<>/dev/tcp/127.0.0.1/9100
	printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3
	grep -c '^node_' <&3 && note scrape
}

check_health() {
	df && ps ax && cat /proc/cpuinfo /proc/meminfo && date >>/var/log/health && sync /var/log/health &&
		note health-check && logger -t health "$uptime"
}

# every SECONDS OFFSET COMMAND: runs where the daemons may. The seed chooses the first time, which is the same on all systems.
every() {
	taskset -pc "$any_cpu" $BASHPID
	sleep "0.$(((seed * 377 + $2) % 700 + 100))"
	while "$3"; do sleep "$1"; done
} >/dev/null 2>&1

has_daemons() { [[ $1 = daemons || $1 = second-job ]]; }

# Only confined Linux binds these to a CPU.
start_daemons() {
	cat >/run/rsyslog.conf <<-'END'
		module(load="imuxsock")
		template(name="operation" type="string" string="log-message%msg%\n")
		*.* /var/log/syslog
		if $programname == "health" then /var/log/health-messages;operation
	END
	mkdir -p /etc/cron.d /var/spool/cron/crontabs
	echo "* * * * * root du -s /etc /var/log >/dev/null && echo cron-job \$(cut -d ' ' -f 1 /proc/uptime) >>$operations" >/etc/cron.d/usage
	taskset -c "$any_cpu" rsyslogd -f /run/rsyslog.conf -i /run/rsyslog.pid
	taskset -c "$any_cpu" prometheus-node-exporter --web.listen-address=127.0.0.1:9100 >/dev/null 2>&1 &
	daemons="$! $(</run/rsyslog.pid)"
	# The first operations read their programs and files from the disk.
	until (scrape); do sleep 0.1; done >/dev/null 2>&1
	check_health >/dev/null
	du -s /etc /var/log >/dev/null
}

# cron acts once a minute, and a pass lasts seconds. So a minute ends before each pass, and cron is held until the quanta.
start_cron() {
	date -s "$(date +%H:%M):59" >/dev/null
	taskset -c "$any_cpu" cron -f &
	cron=$!
	sleep 0.3
	kill -STOP $cron
	sleep 2
}

release_cron() { kill -CONT "$cron"; }

# prepare_load LOAD RUN: before the quanta.
prepare_load() {
	if has_daemons "$1"; then
		start_cron
	elif [ -n "${daemons-}" ]; then
		# shellcheck disable=SC2086 # a list of words
		kill $daemons && daemons='' && sleep 2
	fi
	case $1 in
	storm)
		# The profiler starts its timers by calls to one CPU after the other. Coarse rounds would decide their phases.
		./control fine-rounds
		tacet-storm --cpu "$spare_cpu" --without "${storm_lacks-}" --before-job --hold --ready "pass-$2/storm" --out "results/storm-$2.json" --times "$operations" &
		storm=$!
		./control await-file "pass-$2" storm
		sleep "0.0$((seed * 37 % 90 + 10))"
		;;
	second-job)
		echo +cpuset >/sys/fs/cgroup/cgroup.subtree_control
		mkdir -p /sys/fs/cgroup/second
		echo "$spare_cpu" >/sys/fs/cgroup/second/cpuset.cpus
		;;
	esac
}

# release_load LOAD RUN: just after the first measured quantum.
release_load() {
	others=() timers=()
	if has_daemons "$1"; then
		every 1 0 scrape &
		timers+=($!)
		every 2 230 check_health &
		timers+=($!)
		every 60 460 release_cron &
		timers+=($!)
	fi
	case $1 in
	storm) kill -USR1 "$storm" ;;
	busy)
		for _ in 1 2 3 4; do
			taskset -c "$any_cpu" ./busy "$others_seconds" >>"results/speeds-$2" &
			others+=($!)
		done
		;;
	second-job)
		(echo 0 >/sys/fs/cgroup/second/cgroup.procs && exec ./busy "$others_seconds") >"results/speeds-$2" &
		others+=($!)
		;;
	esac
}

stop_load() {
	if has_daemons "$1"; then
		kill "$cron" "${timers[@]}"
		wait "$cron" "${timers[@]}" || :
	fi
	[ "$1" != storm ] || { kill "$storm" && wait "$storm"; }
	[ ${#others[@]} = 0 ] || wait "${others[@]}"
}
