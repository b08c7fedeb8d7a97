# shellcheck shell=sh
# Prints the numbers of `Cores` in slurm.rs, in their order.
node=$(scontrol show node "$(hostname)")
decouple status | grep -cE '^ *[0-9]+ +(running|trapped)'
corectl list --json | grep -o '"state":"idle"' | wc -l
echo "$node" | sed -n 's/.*CPUAlloc=\([0-9]*\).*CPUTot=\([0-9]*\).*/\1 \2/p'
echo "$node" | grep -cE "$OUT_OF_SERVICE"
pgrep -c --runstates Z
# A count of 0 is no failure.
exit 0
