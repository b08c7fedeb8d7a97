# shellcheck shell=sh
set -e
mkdir root
/sbin/debugfs -R 'rdump / root' "$IMAGE"
test -x root/usr/local/sbin/tacet-init
rm -rf root/lost+found
find root/usr/lib/modules -mindepth 1 -maxdepth 1 ! -name "$MODULES" -exec rm -r {} +
mksquashfs root root.squashfs -quiet -no-progress -comp zstd -Xcompression-level 9
rm -rf root
