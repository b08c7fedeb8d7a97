# shellcheck shell=sh
[ ! -x /usr/local/sbin/tacet-io ] || /usr/local/sbin/tacet-io check 2>&1
[ ! -e /run/clock-fault ] || echo "its clock was set wrong: mk cluster fault heal"
[ ! -e /run/slow ] || echo "it is slow: mk cluster fault slow"
