#!/bin/sh
# Makes FOLDER an apt repository with the kernel package of an installation image, whose version gets SUFFIX. Prints the package's name.
#
#	repack-kernel.sh IMAGE FOLDER SUFFIX
set -eu
cd "$2"

xorriso -osirrox on -indev "$1" -extract /live/filesystem.squashfs system.squashfs >&2
unsquashfs -quiet -no-progress -dest system system.squashfs boot usr/lib/modules var/lib/dpkg >&2
name=linux-image-$(ls system/usr/lib/modules)

mkdir -p package/DEBIAN package/usr/lib
mv system/boot package/
mv system/usr/lib/modules package/usr/lib/
# The package's scripts make the first files. No emulated server needs the others, which would take it minutes to unpack and index.
rm -rf package/boot/initrd* package/boot/grub package/boot/xen* package/usr/lib/modules/*/modules.alias* \
	package/usr/lib/modules/*/modules.dep* package/usr/lib/modules/*/modules.symbols* \
	package/usr/lib/modules/*/kernel/sound package/usr/lib/modules/*/kernel/drivers/net/ethernet \
	package/usr/lib/modules/*/kernel/drivers/net/wireless
for drivers in gpu iio infiniband media staging comedi; do
	rm -rf package/usr/lib/modules/*/kernel/drivers/$drivers
done
for script in preinst postinst prerm postrm; do
	cp "system/var/lib/dpkg/info/$name.$script" package/DEBIAN/$script
done
dpkg-query --admindir=system/var/lib/dpkg --status "$name" | sed "/^Status:/d; /^Version:/s/\$/$3/" >package/DEBIAN/control
dpkg-deb --root-owner-group -Znone --build package kernel.deb >&2

# This one depends on the kernel's exact version.
mkdir -p meta/DEBIAN
dpkg-query --admindir=system/var/lib/dpkg --status linux-image-amd64 |
	sed "/^Status:/d; /^Version:/s/\$/$3/; /^Depends:/s/)/$3)/" >meta/DEBIAN/control
dpkg-deb --root-owner-group --build meta meta.deb >&2
rm -rf package meta system system.squashfs

dpkg-scanpackages . >Packages
printf 'Date: %s\nSHA256:\n %s %s Packages\n' "$(date -Ru)" "$(sha256sum <Packages | cut -d' ' -f1)" "$(wc -c <Packages)" >Release
echo "$name"
