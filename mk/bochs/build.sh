# shellcheck shell=sh
set -e
/usr/lib/apt/apt-helper download-file "${MIRROR%/}/$SOURCES" sources "SHA256:$SHA256"
mkdir tree
tar -xf sources --strip-components=1 -C tree
cd tree
sh -c "$CHANGES"
./configure --with-term --without-x11 --disable-docbook --disable-plugins --enable-a20-pin --enable-all-optimizations --enable-amx \
    --enable-avx --enable-cdrom --enable-cet --enable-cpu-level=6 --enable-evex --enable-fpu --enable-memtype --enable-pci --enable-protection-keys \
    --enable-repeat-speedups --enable-smp --enable-uintr --enable-x86-64
make -j"$(nproc)"
cp bochs ..
cd ..
rm -r tree sources
