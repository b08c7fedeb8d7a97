# `mk package --format rpm --kernel` has built the module, and has signed it. rpm must not strip the signature off.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none

Name: @PACKAGE@
Version: @VERSION@
Release: 1
Summary: Compute cores under one kernel, without a compiler
License: GPL-2.0-only AND (MIT OR Apache-2.0)
Group: System/Kernel
Packager: The Tacet developers <tacet@localhost>
AutoReqProv: no
Requires: kmod
Provides: decouple-module
Conflicts: decouple-dkms

%description
The kernel module that the command "tacet on" loads, built for Linux
@KERNEL@.

%install
mkdir -p "%{buildroot}"
cp -a "%{_topdir}"/root/. "%{buildroot}"

%post -f %{_topdir}/index

%postun -f %{_topdir}/index

%files
/lib/modules/@KERNEL@/updates/decouple.ko
%dir /usr/share/doc/@PACKAGE@
%license /usr/share/doc/@PACKAGE@/copyright

%changelog
* Mon Jan 04 2027 The Tacet developers <tacet@localhost> - @VERSION@-1
- The changes for users are in CHANGELOG.md.
