# shellcheck shell=sh
set -e
mkdir root && cd root
tar -xpf "$ARCHIVE" --exclude='./dev/*'
# Its members may use compute cores. Debian gives its own groups the numbers from 100 up and from 999 down.
echo tacet:x:500: >>etc/group
echo 'tacet:!::' >>etc/gshadow
mkdir -p usr/lib/modules
cp -a "$MODULES" usr/lib/modules/
chown -R 0:0 usr/lib/modules
cd ..
/sbin/mke2fs -q -t ext4 -L tacet -m 0 -E root_owner=0:0,lazy_itable_init=0,lazy_journal_init=0 -d root base.ext4 "$SIZE"
rm -rf root
