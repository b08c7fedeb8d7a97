# shellcheck shell=bash
# Makes a node look hot to its gossip-mgr, and then cool again.

slurm_shows() { prints "$1" scontrol show node "$(hostname)"; }

sensor=/run/hot/class/hwmon/hwmon0 config=/etc/gossip-mgr.toml
mkdir -p $sensor
echo 99000 >$sensor/temp1_input
sed -i 's/^dry_run = true/dry_run = false\ninterval_s = 1/' $config
printf '[sensors]\nsys = "/run/hot"\n' >>$config
pkill -x gossip-mgr
soon '! pgrep -x gossip-mgr >/dev/null' || exit
setsid gossip-mgr run --config $config </dev/null >/dev/null 2>>/var/log/gossip-mgr.log &
check 'Slurm has the reason' soon slurm_shows 'Reason=gossip-mgr: too hot'
check 'the node is drained' soon slurm_shows 'State=IDLE+DRAIN'
echo 40000 >$sensor/temp1_input
check 'the cool node is resumed' soon slurm_shows 'State=IDLE '
plan
