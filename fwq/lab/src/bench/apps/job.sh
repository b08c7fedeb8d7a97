# shellcheck shell=sh
# The job of `mk bench apps --meter`: runs the scripts PROGRAMS on the machines NODES.
. ./on.sh
mkdir -p results
# These symbols tell the reason of each entry into Debian's kernel.
for node in $NODES; do
	on "$node" 'grep -E " (asm_|entry_|irq_entries|spurious_entries)" /proc/kallsyms' >"results/symbols.$node"
done
for script in $PROGRAMS; do sh "$script"; done
exit 0
