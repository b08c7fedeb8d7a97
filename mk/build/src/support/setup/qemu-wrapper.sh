#!/bin/sh
usr=${0%/*}/../usr
export QEMU_MODULE_DIR="$usr/lib/x86_64-linux-gnu/qemu"
exec "$usr/bin/qemu-system-x86_64" -L /usr/share/qemu -L /usr/share/seabios -L /usr/lib/ipxe/qemu "$@"
