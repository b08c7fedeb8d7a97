# shellcheck shell=bash
# The beginning of each script of Study::check. Standard error is the file `log`.
set -eE
trap 'echo "FAILED: $BASH_COMMAND, called in line ${BASH_LINENO[*]}" >&2; jobs -p | xargs -r kill' ERR
run() { gossip-mgr tasks run "$@"; }
resume() { run --continue "$@"; }
output() { gossip-mgr tasks output "$@"; }
show() { gossip-mgr tasks show "$@"; }
# Compares two texts. A line end in the first text counts as a blank.
same() { [ "${1//$'\n'/ }" = "$2" ] || { echo "'$1' is not '$2'" >&2; false; }; }
# Runs a command, which must end with the status $1.
ends() { local status=0; "${@:2}" || status=$?; same "status $status" "status $1"; }
# Checks the last message.
said() { tail -n 5 log | grep -qF -- "$1"; }
await() { until "$@"; do sleep 0.05; done; }
# Checks which tasks have added their names to the file `calls` since the last check.
called() { touch calls; same "$(sort calls)" "$1"; rm calls; }
# Prints a task of a graph: name, script, one input, one output.
task() {
    printf '[[task]]\nname = "%s"\ncommand = ["sh", "-c", "echo %s >>calls; %s"]\n' "$1" "$1" "$2"
    printf 'inputs = [%s]\noutputs = [%s]\n' "${3:+\"$3\"}" "${4:+\"$4\"}"
}
