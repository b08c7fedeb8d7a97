# shellcheck shell=sh
# on NODE SCRIPT. The job itself runs on the first node.
on() { if [ "$1" = 1 ]; then sh -c "$2"; else ssh -n "node$1" "$2"; fi; }
