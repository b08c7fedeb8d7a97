#!/bin/sh
# Loads the guest Linux: torture.sh SECONDS CPUS NAME COMMAND. The command is a function of this file with its arguments.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
seconds=$1 cpus=$2 name=$3
shift 3
announce=progress
# The modules print their parameters, which include stalls.
tolerated='torture:--- '

# The module gives its verdict when it is removed.
module() { modprobe "$@" && sleep "$seconds" && modprobe -r "$1" && dmesg | grep 'End of test: SUCCESS'; }

stress() {
	class=$1
	shift
	stress-ng "--$class" "$cpus" "$@" --verify --timeout "$seconds" --temp-path /tmp
}

messages() {
	end=$(($(date +%s) + seconds))
	while [ "$(date +%s)" -lt $end ]; do
		hackbench -g "$cpus" -l 20 && hackbench -g "$cpus" -l 20 -T -p || return
	done
}

unpack() { tar --keep-directory-symlink -xf load.tar -C /; }

# mk compares the sums with those of vendor Linux.
build_lua() {
	unpack && mkdir /var/tmp/lua && tar -xf /usr/src/lua.tar.gz -C /var/tmp/lua --strip-components 1 &&
		cd /var/tmp/lua/src && make -j"$(nproc)" linux && sha256sum ./*.o lua luac liblua.a >/run/job/results/sums &&
		./lua -e 'print(6 * 7)' | grep -x 42
}

# A failed load also shows the log's complaint, because the log is cleared for the next load.
without_complaint() {
	"$@"
	status=$?
	log_is_clean && return $status
}

# In boot mode Linux stops if a Task keeps a page that it has lost. Debian's kernel builds Lua, too.
[ ! -e /dev/decouple ] || echo 1 >/sys/kernel/page_tables/check || exit
check "$name" without_complaint "$@"
dmesg -C
plan
