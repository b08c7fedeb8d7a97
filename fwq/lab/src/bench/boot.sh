# shellcheck shell=sh
# The job of `mk bench boot` in boot mode. The core LAST is reserved and runs a program, so its number reaches through all layers.
found=$(decouple status --json | grep -o '"role":"compute"' | wc -l)
[ "$found" = "$COMPUTE" ] || exit 1
corectl reserve "$LAST" -- decouple -c "$LAST" sh -c "read tid </sys/kernel/decouple/core$LAST/tid; [ \$tid = \$\$ ]" || exit 2
for _ in 1 2 3; do
	start=$(date +%s%N)
	decouple status >/dev/null || exit 3
	echo $((($(date +%s%N) - start) / 1000000))
done | sort -n | head -n 1 >results/status
