#!/bin/sh
# forward.sh [SECONDS]: DPDK's testpmd sends packets from one Intel 82574L card to another and back, by a thread that polls both on core 2.
#
# mk bench apps --meter --full-linux --cores 3 --ranks 0 --copy fwq/lab/programs/apps/forward.sh --install dpdk-dev,librte-net-e1000-23,librte-mempool-ring23 \
#     --figure 'RX-packets: ([0-9]+)' --qemu '-netdev hubport,id=a,hubid=1 -device e1000e,netdev=a -netdev hubport,id=b,hubid=1 -device e1000e,netdev=b' -- ./forward.sh
set -e
driver=uio_pci_generic
if [ -n "$(ls /sys/kernel/iommu_groups 2>/dev/null)" ]; then
    driver=vfio-pci
    modprobe vfio_iommu_type1
fi
modprobe $driver
allow=
for id in $(grep -l 0x10d3 /sys/bus/pci/devices/*/device); do
    folder=${id%/device}
    card=${folder##*/}
    echo $driver >"$folder/driver_override"
    [ ! -e "$folder/driver" ] || echo "$card" >"$folder/driver/unbind"
    echo "$card" >/sys/bus/pci/drivers_probe
    allow="$allow -a $card"
done
echo 64 >/proc/sys/vm/nr_hugepages
mkdir -p /dev/hugepages
grep -q /dev/hugepages /proc/mounts || mount -t hugetlbfs none /dev/hugepages

# shellcheck disable=SC2086 # a list of words
dpdk-testpmd --lcores '0@0,1@2' $allow -- --forward-mode=io --tx-first --nb-cores=1 --total-num-mbufs=4096 --stats-period 3600 </dev/null &
until worker=$(grep -l rte-worker /proc/$!/task/*/comm 2>/dev/null); do
    kill -0 $!
    sleep 0.2
done
# The thread polls once it has used a fifth of a second of its core. Before that it sets up the
# cards, which takes long under the storm.
until [ "$(cut -d' ' -f14 "${worker%comm}stat")" -ge 20 ]; do
    kill -0 $!
    sleep 0.2
done
case $LD_PRELOAD in
*decouple*) decouple -c 2 -p $! -t "$(basename "${worker%/comm}")" ;;
esac
sleep "${1:-20}"
kill -INT $!
wait $!
