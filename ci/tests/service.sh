#!/bin/sh
# gossip-mgr as a service of systemd. Each test depends on the state that the tests before it left.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
config=/etc/gossip-mgr.toml

shows() { [ "$(systemctl show -P "$1" gossip-mgr)" = "$2" ]; }
says() { journalctl -u gossip-mgr -o cat | grep -q "$1"; }
answers() { gossip-mgr status >/dev/null; }
life() { gossip-mgr status --json | python3 -c 'import json, sys; print(json.load(sys.stdin)["incarnation"])'; }
lives_after() { new=$(life) && [ "$new" -gt "$1" ]; }

waits_for_configuration() {
	systemctl start gossip-mgr
	shows ActiveState inactive && shows ConditionResult no
}

starts() {
	printf '[advice]\ninterval_s = 5\n' >$config && systemctl enable --now gossip-mgr && soon answers &&
		gossip-mgr status && systemctl status gossip-mgr &&
		grep -F ":$(life)}" /var/lib/gossip-mgr/127.0.0.1:7600.incarnation
}

restarts() { old=$(life) && systemctl kill -s KILL gossip-mgr && soon lives_after "$old" && shows NRestarts 1; }

stops() {
	systemctl stop gossip-mgr && shows Result success && shows ExecMainStatus 0 && [ ! -e /run/gossip-mgr.sock ] &&
		soon says leaving
}

gives_up() {
	echo 'wrong = 1' >$config && systemctl start gossip-mgr
	soon shows ActiveState failed && sleep 3 && shows ExecMainStatus 3 && shows NRestarts 0
}

check 'systemd is the first process' grep -qx systemd /proc/1/comm
check 'gossip-mgr is not started before it is configured' waits_for_configuration
check 'systemctl starts it, and it answers' starts
check 'killed, it is started again, in a new life' restarts
check 'systemctl stop ends it in order' stops
check 'with a wrong configuration it is not started again and again' gives_up
plan
