# shellcheck shell=bash
# Causes the possible troubles of the second node one after the other, and mends each.

restart_sshd() { pid=$(</run/sshd.pid) && rm /run/sshd.pid && kill -HUP "$pid" && soon test -e /run/sshd.pid; }
fake_uname() { printf '#!/bin/sh\necho "%s"\n' "$1" >/run/other/uname && chmod +x /run/other/uname; }
check_with_fake() { PATH=/run/other:$PATH tacet-cluster check; }

mkdir -p /run/other
check 'the export is synchronous' soon prints '[(,]sync,' ssh node1 exportfs -v
check 'a wrong clock is told' soon prints '^its clock is 4[0-9]* s ahead' tacet-cluster check $(($(date +%s) - 4000))
chmod 644 /etc/munge/munge.key
check 'a readable key is told' soon prints 'can read /etc/munge/munge.key' tacet-cluster check
chmod 400 /etc/munge/munge.key

# The date of a kernel that was built early in a month has two spaces. The first node's ssh finds this uname, too.
fake_uname 'Linux of Jan  1'
ssh node1 'cat >/usr/local/bin/uname; chmod +x /usr/local/bin/uname' </run/other/uname
check "the first node's version keeps its spaces" prints 'not Linux of Jan  1' tacet-cluster check
check 'equal versions with two spaces are no trouble' eval "! prints 'another version' check_with_fake"
ssh node1 rm /usr/local/bin/uname
fake_uname 'Linux of yesterday'
check 'another version is told' soon prints 'another version than node1, Linux of yesterday' check_with_fake

key=/etc/ssh/ssh_host_ed25519_key
cp -p $key /run/other/own
ssh-keygen -q -t ed25519 -N '' -f /run/other/new
cat /run/other/new >$key
restart_sshd
check 'another host key is told' soon prints 'node2 has another host key' ssh node1 tacet-cluster check
cat /run/other/own >$key
restart_sshd

head -c 32 /dev/urandom >/run/other/key
chmod 600 /run/other/key
cat >/run/other/config <<'END'
node = { listen = "10.1.0.2:7700", seeds = ["10.1.0.1:7600"], key_file = "/run/other/key", state_dir = "/run/other" }
control = { socket = "/run/other/socket" }
END
gossip-mgr run --config /run/other/config </dev/null >/dev/null 2>/run/other/log &
check "another cluster's machine is told" soon prints "a machine with another cluster's key" ssh node1 tacet-cluster check
kill $!
plan
