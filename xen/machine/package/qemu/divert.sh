#!/bin/sh
# The preinst and postrm of holdfast-qemu. Debian's QEMU and all its updates are installed under another name, beside the wrapper.
set -eu

case $DPKG_MAINTSCRIPT_NAME:$1 in
preinst:install) action=--add ;;
postrm:remove | postrm:abort-install | postrm:disappear) action=--remove ;;
*) exit 0 ;;
esac
dpkg-divert --package holdfast-qemu --rename $action /usr/libexec/xen-qemu-system-i386
