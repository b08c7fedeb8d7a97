#!/bin/sh
# In boot mode `tacet` names the mode, and its verbs for the module change nothing.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh

has_core() { grep -qx "$1" /sys/kernel/decouple/core*/pid; }

# ends_with STATUS PATTERN WORDS-OF-TACET...: the job beside the command keeps its core.
ends_with() {
	status=$1 pattern=$2
	shift 2
	tacet "$@" >said 2>&1 </dev/null
	[ $? = "$status" ] && cat said && grep -q -e "$pattern" said && has_core "$job"
}

is_not_called_open() { ends_with 0 'boot mode' check && ! grep -F '(open)' said; }

decouple sleep 600 &
job=$!
check "tacet: a job has a core" soon has_core $job
check "tacet: check names boot mode, and does not call it open" is_not_called_open
check "tacet: check --json names boot mode" ends_with 0 '"mode": *"boot"' check --json
check "tacet: on says that the cores are there" ends_with 0 'on already: .*boot mode' on
check "tacet: on refuses to choose cores" ends_with 1 'corectl move' on --cores 1
check "tacet: off --force takes no core away" ends_with 1 'no module to unload' off --force
check "tacet: trial names what applies" ends_with 1 'corectl self-test' trial
kill $job
plan
