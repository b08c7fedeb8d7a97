# `tacet noise` under the module. An emulator's times mean nothing, so none is checked.
# shellcheck source=lib.sh
. "$(dirname "$0")/lib.sh"

json() { python3 -c "import json; r=json.load(open('$work/$1/report.json')); print($2)"; }

run tacet noise --rounds 2 --duration 20ms --no-trace --out "$work/fwq"
has 'the table has decoupled ranks' '1 ms, decoupled' "$said"
is 'both systems finish their rounds' '0 2 2' "$status $(json fwq 'len(r["linux"]["noise"]), len(r["other"]["noise"])')"
is 'each rank is decoupled on its own CPU' '{True}' \
	"$(json fwq '{int(cpu) == core["compute_core"] for cpu, core in r["nodes"][0]["cores"].items()}')"
is 'Linux has its cores back' 1 "$(cat /sys/devices/system/cpu/cpu1/online)"
run tacet noise --rounds 2 --out "$work/dd" -- dd if=/dev/zero of=/dev/null count=50 status=none
is "a program's calls are counted in the timed runs" '0 100' "$status $(json dd 'r["program"]["waits"]["write"]["count"]')"
