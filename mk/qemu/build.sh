#!/bin/sh
# Changes and compiles QEMU 7.2: build.sh OUT. The current folder has the files of mk/qemu, and QEMU's sources in `built`.
# The emulator takes its firmware from the installed QEMU.
set -e

# The scripts edit a fresh copy of these folders. Only the files that differ then get a new time, and are compiled again.
if [ ! -f original.tar ]; then
	tar -C built -cf unfinished.tar accel hw/block hw/intc include qom target/i386 util
	mv unfinished.tar original.tar
fi
rm -rf edited
mkdir edited
tar -C edited -xf original.tar
(cd edited && sh ../broadcast.sh && sh ../parallel.sh && sh ../counters.sh)
rsync --recursive --links --checksum edited/ built/
cd built

# Most of QEMU is devices, formats and the monitor. They compile in a third of the time without optimisation.
cat >../cc <<'END'
#!/bin/sh
case "$*" in
*/accel_tcg_* | */tcg_* | */target_i386_tcg_* | */target_i386_helper* | */fpu_* | */cpu* | */hw_core_cpu* | */qom_object.c* | \
	*/softmmu_cpu* | */softmmu_icount* | */softmmu_physmem* | */softmmu_memory.c* | */plugins_* | */util_qemu-t* | */util_qht* | \
	*/util_bit* | */util_host* | */util_cacheflush*) exec cc "$@" ;;
*) exec cc "$@" -O0 -U_FORTIFY_SOURCE ;;
esac
END
chmod +x ../cc

if [ ! -f ../configured ]; then
	printf 'CONFIG_%s=y\n' Q35 VIRTIO_PCI VIRTIO_BLK VIRTIO_NET VIRTIO_RNG VIRTIO_SERIAL HPET ISA_DEBUG >configs/devices/x86_64-softmmu/few.mak
	./configure --cc="$PWD/../cc" --cxx=false --target-list=x86_64-softmmu --without-default-features --enable-tcg --enable-plugins --enable-slirp \
		--without-default-devices --with-devices-x86_64=few --disable-qom-cast-debug --enable-trace-backends=nop \
		--disable-debug-info --disable-install-blobs --enable-fdt=system --firmwarepath=/usr/share/qemu:/usr/share/seabios:/usr/lib/ipxe/qemu
	# Every file begins with one header, which takes half of its time. gcc ignores the precompiled one where options differ.
	sample=libqemuutil.a.p/util_cutils.c.o
	ninja -C build -j"$(nproc)" $sample
	(cd build && sh -c "$(ninja -t commands -s $sample | sed 's/ -MD .*//') -x c-header -c ../include/qemu/osdep.h")
	touch ../configured
fi
ninja -C build -j"$(nproc)" qemu-system-x86_64
cp build/qemu-system-x86_64 "$1"
