# `mk package --format rpm` has built everything, into a tree for each package.
%bcond_without manager
%global debug_package %{nil}
%global _build_id_links none
# Sites load their MPI as an environment module, which rpm does not know of.
%global __requires_exclude ^libmpi

Name: decouple
Version: %{tacet_version}
Release: 1
Summary: Run threads of a program alone on compute cores
License: MIT OR Apache-2.0
Group: System/Base
Packager: The Tacet developers <tacet@localhost>
Requires: kmod
Requires(pre): /usr/sbin/groupadd
Recommends: (decouple-dkms or decouple-module)

%description
A decoupled thread has a processor core for itself: no tick, no daemon and no
kernel thread interrupts it. This package has the commands and the libraries.

%package dkms
Summary: Compute cores under the distribution's own kernel
License: GPL-2.0-only AND (MIT OR Apache-2.0)
Group: System/Kernel
BuildArch: noarch
Requires: dkms

%description dkms
The sources of the kernel module that the command "tacet on" loads.

%package -n fwq
Summary: Measure the operating system's noise, also on MPI ranks
Group: System/Benchmark

%description -n fwq
The benchmark repeats a fixed amount of work, and reports the time that the
system has taken from it.

%package -n gossip-mgr
Summary: Node manager for clusters: load, health, checkpoints
Group: System/Daemons

%description -n gossip-mgr
Each node tells others of its load and health, without a central server. Jobs
start again from their checkpoints when a node is lost.

%install
cp "%{checkout}"/LICENSE-* "%{checkout}/linux-guest-patches/COPYING" .
mkdir -p "%{buildroot}"
for tree in "%{_topdir}"/rpm/*; do
    find "$tree" -name '*.1' -path '*/man1/*' -exec gzip -9n {} +
    find "$tree" -type f -perm -u+x | while read -r file; do
        [ "$(head -c 2 "$file")" = '#!' ] || strip --strip-unneeded "$file"
    done
    chmod -R go=rX "$tree"
    cp -a "$tree/usr" "%{buildroot}"
    (cd "$tree" && find usr ! -type d -printf '/%%p\n' -o \
        -regex '.*/\(decouple\|fwq\|gossip\).*' -printf '%%%%dir /%%p\n') >"${tree##*/}.list"
done

%pre
# Beside root and Slurm's jobs, only the members of this group may use compute cores.
/usr/sbin/groupadd --force --system tacet || :

%post -p /sbin/ldconfig

%postun
/sbin/ldconfig
[ "$1" = 0 ] || exit 0
set -- purge
%include %{checkout}/mk/package/debian/decouple.postrm

%post -n gossip-mgr -p /sbin/ldconfig
%postun -n gossip-mgr -p /sbin/ldconfig

%preun
# Without this package no command could give the compute cores back. In a chroot they belong to the machine outside.
[ "$1" = 0 ] || exit 0
if [ /proc/1/root -ef / ]; then
    if [ -w /sys/module/decouple/initstate ] || [ ! -e /sys/kernel/decouple ]; then
        tacet off --if-needed >/dev/null || { echo "decouple: not removed, because the module is in use" >&2 && exit 1; }
    fi
    systemctl stop tacet.service || :
fi
systemctl disable tacet.service || :

%preun -n gossip-mgr
[ "$1" != 0 ] || systemctl disable --now gossip-mgr.service || :

%posttrans dkms
dkms install decouple/%{version} ||
    echo "The module is not built. With kernel-devel installed, run: dkms install decouple/%{version}" >&2

%preun dkms
dkms remove decouple/%{version} --all || :

%files -f decouple.list
%license LICENSE-APACHE LICENSE-MIT

%files dkms -f decouple-dkms.list
%license COPYING LICENSE-APACHE LICENSE-MIT

%files -n fwq -f fwq.list
%license LICENSE-APACHE LICENSE-MIT

%if %{with manager}
%files -n gossip-mgr -f gossip-mgr.list
%license LICENSE-APACHE LICENSE-MIT
%endif

%changelog
* Wed Dec 30 2026 The Tacet developers <tacet@localhost> - %{tacet_version}-1
- The changes for users are in CHANGELOG.md.
