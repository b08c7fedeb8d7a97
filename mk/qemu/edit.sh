# shellcheck shell=sh
# edit FILE PATTERN COMMAND: applies a command of sed to the only line that has the pattern.
edit() {
	[ "$(grep -c "$2" "$1")" = 1 ] || { echo "$1 of this QEMU does not have exactly one line with: $2" >&2 && exit 1; }
	sed -i "/$2/$3" "$1"
}
