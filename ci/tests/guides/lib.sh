# shellcheck shell=bash
# Records the transcripts that the guides show. mk compares each file results/NAME.transcript with the manual.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
announce=progress
job=$PWD

# transcript NAME: the next commands belong to this transcript.
transcript() { recording=$job/results/$1.transcript; }

# record PROMPT COMMAND WRAPPER...: shows the line of shell, runs it, and tests its exit status. If the variable
# `lines` has a script for sed, the transcript gets only the lines that this script prints, between two marks.
record() {
	local status=0
	echo "progress: $2" >/dev/console
	# A file in place of a pipe, because a command may leave a process in the background.
	"${@:3}" bash -c "$2" </dev/null >"$job/said" 2>&1 || status=$?
	{
		echo "$1 $2"
		if [ -z "${lines-}" ]; then cat "$job/said"; else echo '[...]' && sed -n "$lines" "$job/said" && echo '[...]'; fi
	} >>"$recording"
	if ((status == 0)); then ok "$2"; else not_ok "$2" "status $status: $(tail -n 5 "$job/said")"; fi
}

as_alice() { setpriv --reuid alice --regid alice --init-groups env -C /home/alice HOME=/home/alice "$@"; }

# root COMMAND, user COMMAND
root() { record '#' "$1"; }
user() { record '$' "$1" as_alice; }

# has PATTERN: the last command has printed such a line. The comparison masks numbers, so it would miss a wrong one.
has() { check "${recording##*/} has: $1" grep -Ee "$1" "$job/said"; }
