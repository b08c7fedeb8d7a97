# shellcheck shell=sh
# Bad input for mk on another host, for `sh -e`. $0 is the checkout, and the cache has only the compiled mk.
# $mock is a server that answers for nothing but /debian/dists/bookworm/InRelease.
tree=$0

# refuses PATTERN [VARIABLE=VALUE]...: ./mk/fwq says this, and has neither compiled nor fetched anything.
refuses() {
	pattern=$1 status=0
	shift
	env "$@" CARGO_BUILD_RUSTC_WRAPPER=/bin/false "$tree/mk/fwq" >said 2>&1 || status=$?
	cat said
	[ $status = 2 ] && [ "$(wc -l <said)" = 1 ] && grep -q "$pattern" said && [ "$(ls "$TACET_CACHE")" = mk ]
}

lacks_program() {
	mkdir bin
	ln -s /usr/bin/* bin
	rm bin/xz
	refuses '^mk: this host lacks programs: sudo apt install xz-utils$' PATH="$PWD/bin:$CARGO_HOME/bin"
}

# Prints the path of a configuration with which the host's apt names no mirror.
without_sources() {
	echo 'Dir::Etc::sourcelist "/dev/null"; Dir::Etc::sourceparts "-";' >apt.conf
	echo "$PWD/apt.conf"
}

# shellcheck disable=SC2154 # the suite sets it
lacks_mirror() {
	refuses 'names no mirror.*export TACET_MIRROR=' TACET_MIRROR= APT_CONFIG="$(without_sources)"
	refuses 'must begin with http' TACET_MIRROR="${mock#http://}/debian"
	refuses "$mock/dead does not answer.*export TACET_MIRROR=" TACET_MIRROR="$mock/dead"
	refuses "security updates: export TACET_MIRROR='$mock/debian http" TACET_MIRROR="$mock/debian"
}

# start_until TEXT: starts a build in the background, and returns when a new log has this text.
start_until() {
	rm -rf "$TACET_CACHE/logs"
	env --default-signal=INT "$tree/mk/mk" build meter &
	until grep -qrs "$1" "$TACET_CACHE/logs"; do
		kill -0 $!
		sleep 0.1
	done
}

ends_with() {
	status=0
	wait $! || status=$?
	[ $status = "$1" ]
}

# The disk is a tmpfs, which needs a namespace. Its size is only a limit.
goes_on() {
	# shellcheck disable=SC2016 # for the inner shell
	unshare --map-root-user --mount sh -ec '. "$0/ci/tests/hosts.sh"; goes_on_in_tmpfs' "$tree"
}

goes_on_in_tmpfs() {
	compiled=$(readlink "$TACET_CACHE/mk")
	mount -n -t tmpfs -o size=9G none "$TACET_CACHE"
	ln -s "$compiled" "$TACET_CACHE/mk"
	# Release 0.6.0 has left builds of the host's compilers, beside files of the user's.
	builds='trees/0123456789abcdef0123 qemu-tree/0123456789abcdef0123' users='thesis trees/notes shell/disk.ext4'
	# shellcheck disable=SC2086 # lists of words
	(cd "$TACET_CACHE" && mkdir -p locks shell $builds && touch locks/qemu-tree $users)

	start_until 'Codename: bookworm'
	kill -INT $!
	ends_with 130

	start_until 'Unpacking gcc-12 '
	until mount -n -o remount,size="$(df --output=used "$TACET_CACHE" | tail -n 1 | tr -d ' ')k" none "$TACET_CACHE"; do kill -0 $!; done
	ends_with 2
	"$tree/mk/mk" build meter 2>&1 | grep 'has 0 GiB free'
	mount -n -o remount,size=9G none "$TACET_CACHE"

	start_until Unpacking
	kill -KILL $!
	ends_with 137

	# The cache remembers its mirror.
	TACET_MIRROR='' APT_CONFIG=$(without_sources) "$tree/mk/mk" build meter
	for build in $builds; do [ ! -e "$TACET_CACHE/$build" ]; done
	for file in $users; do [ -e "$TACET_CACHE/$file" ]; done
}
