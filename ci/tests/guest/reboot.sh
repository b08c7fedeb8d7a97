#!/bin/sh
# Leaves files on the disk, and finds them in the next boot: reboot.sh before|after
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh

has_daemon() { soon gossip-mgr status --config /etc/gossip-mgr.toml || { cat /var/log/gossip-mgr.log && false; }; }

if [ "$1" = before ]; then
	head -c 3000000 /dev/urandom >/root/kept && sha256sum /root/kept >/root/kept.sum || exit
	check 'gossip-mgr does not start without a configuration' eval '! gossip-mgr status'
	printf '[advice]\ninterval_s = 5\n' >/etc/gossip-mgr.toml
else
	check 'a file has survived' sha256sum -c /root/kept.sum
	check 'gossip-mgr has started' has_daemon
fi
plan
