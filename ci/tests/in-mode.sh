# shellcheck shell=sh
# in_mode SECONDS NAME MODE START: runs a program of modes/programs, and prints its result. START is a launcher, or empty.
# `timeout` leads a process group, in which the function kills all that the program has left: a decoupled child would
# keep its core from the next program.
in_mode() {
	# shellcheck disable=SC2086 # START is a list of words
	timeout -k 5 "$1" $4 modes/in-mode "$3" "modes/programs/$2" >modes/output 2>&1 &
	wait $!
	status=$?
	kill -9 -$! 2>/dev/null && sleep 1
	case $status in
	0) echo "ok $2 $3" ;;
	# A program that cannot test anything here ends with 77, as in Automake and Meson.
	77) echo "ok $2 $3 # SKIP status 77: $(head -n 1 modes/output)" ;;
	*)
		sed 's/^/# /' modes/output
		echo "not ok $2 $3: status $status"
		;;
	esac
}
