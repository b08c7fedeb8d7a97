# shellcheck shell=bash
# Functions of the scripts of the suite `slurm`.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
announce=progress
export PATH=/usr/sbin:/usr/bin

# from_manual PATTERN: the first indented block of the manual's page that has such a line.
from_manual() {
	awk -v pattern="$1" '/^    / { block = block substr($0, 5) "\n"; if ($0 ~ pattern) found = 1; next }
		found { exit } { block = "" } END { printf "%s", block; exit !found }' /run/job/cluster.md
}
