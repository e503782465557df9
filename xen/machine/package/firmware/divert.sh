#!/bin/sh
# The preinst and postrm of holdfast-firmware. Debian's package ovmf owns the path that xl loads, so its file is kept under another name.
set -eu

case $DPKG_MAINTSCRIPT_NAME:$1 in
preinst:install) action=--add ;;
postrm:remove | postrm:abort-install | postrm:disappear) action=--remove ;;
*) exit 0 ;;
esac
dpkg-divert --package holdfast-firmware --rename $action /usr/share/ovmf/OVMF.fd
