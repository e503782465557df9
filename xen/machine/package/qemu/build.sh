#!/bin/sh
# Builds the package holdfast-qemu into a folder. It needs a C compiler for amd64, and no root.
# Raise the version in the file control with every change to this folder, so that apt installs the new package.
#
#	build.sh FOLDER
set -eu
umask 022

here=$(dirname "$0")
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
chmod 755 "$root"

mkdir -p "$1" "$root/usr/lib/holdfast"
x86_64-linux-gnu-gcc -O2 -Wall -Wextra -Werror -shared -fPIC -ftls-model=initial-exec -Wl,-z,relro,-z,now -s \
	-o "$root/usr/lib/holdfast/qemu-free-timers.so" "$here/free_timers.c"
chmod 644 "$root/usr/lib/holdfast/qemu-free-timers.so"
install -D "$here/wrapper.sh" "$root/usr/libexec/xen-qemu-system-i386"
install -D -m 644 "$here/xen.conf" "$root/usr/lib/systemd/system/xen.service.d/holdfast-qemu.conf"
install -D -m 644 "$here/../../../../LICENSE" "$root/usr/share/doc/holdfast-qemu/copyright"
install -D "$here/divert.sh" "$root/DEBIAN/preinst"
install -D "$here/divert.sh" "$root/DEBIAN/postrm"
install -m 644 "$here/control" "$root/DEBIAN/control"

rm -f "$1"/holdfast-qemu_*.deb
dpkg-deb --root-owner-group --build "$root" "$1" >/dev/null
ls "$1"/holdfast-qemu_*.deb
