#!/bin/bash
# Builds the installation image from Debian's packages, the installer and Holdfast's packages. "make iso" runs it.
#
#	build.sh IMAGE INSTALLER PACKAGE…
#
# The medium boots the very system that it installs, live/filesystem.squashfs, with live/installer.squashfs laid over it.
# It is also the update kit: /packages is a flat apt repository, and /packages/wanted names what every machine should have.
set -euo pipefail

here=$(dirname "$0")
image=$1
installer=$2
shift 2
mirror=${HOLDFAST_MIRROR:-http://deb.debian.org}/debian
cache=${XDG_CACHE_HOME:-$HOME/.cache}/holdfast/iso
umask 022

mkdir -p "$cache"
exec 9>"$cache/lock"
flock 9
work=$cache/work
rm -rf "$work"
mkdir "$work"
trap 'rm -rf "$work" "$image.part"' EXIT

# The week is part of the key, so that an image never lacks more than a week of Debian's security updates.
key=$({ cat "$here"/{packages,system.sh,finish-system.sh}; echo "$mirror"; date +%G-%V; } | sha256sum | cut -c1-16)
system=$cache/system-$key
if [ ! -d "$system" ]; then
	echo "make iso: installing Debian 13 from $mirror; this takes minutes"
	bash "$here/system.sh" "$mirror" "$work/system"
	rm -rf "$cache"/system-*
	mv "$work/system" "$system"
fi

medium=$work/medium
cp -rl "$system" "$medium"
cp "$here/grub.cfg" "$medium/boot/grub/holdfast.cfg"

mkdir "$work/holdfast"
cp "$@" "$work/holdfast/"
kit=$medium/packages
rm "$kit/Packages" # a hard link into the cache
(cd "$work/holdfast" && cat "$system/packages/Packages" && dpkg-scanpackages --hash sha256 .) >"$kit/Packages"
mv "$work"/holdfast/* "$kit/"
grep -v '^#' "$here/packages" | xargs -n 1 >"$kit/wanted"
echo holdfast-qemu >>"$kit/wanted" # machines from earlier images lack it
# apt wants a date, but refuses one that is ahead of the machine's clock, and ignores a kit that is older than the last one.
cat >"$kit/Release" <<END
Origin: Holdfast
Codename: trixie
Version: $(dpkg-deb --field "$kit"/holdfast_*.deb Version)
Date: Thu, 01 Jan 2026 00:00:00 UTC
SHA256:
 $(sha256sum <"$kit/Packages" | cut -d ' ' -f 1) $(stat -c %s "$kit/Packages") Packages
END

install -D "$installer" "$work/installer/usr/sbin/holdfast-install"
install -D -m 644 -t "$work/installer/etc/systemd/system" "$here"/holdfast-install{.target,@.service}
# These would spend the first seconds of every boot on caches that the prepared system has already.
for unit in ldconfig systemd-hwdb-update systemd-journal-catalog-update; do
	ln -s /dev/null "$work/installer/etc/systemd/system/$unit.service"
done
mksquashfs "$work/installer" "$medium/live/installer.squashfs" -all-root -comp zstd -quiet -no-progress

mformat -C -T 8192 -h 2 -s 32 -i "$work/efi.img" ::
mcopy -s -i "$work/efi.img" "$medium/EFI" ::

# A CD drive boots from the El Torito entries, and a USB drive from the MBR or the EFI system partition.
xorriso -report_about SORRY -as mkisofs -r -J -joliet-long -V HOLDFAST -o "$image.part" \
	--grub2-mbr "$medium/boot/grub/boot_hybrid.img" --mbr-force-bootable -partition_offset 16 \
	-append_partition 2 0xef "$work/efi.img" -appended_part_as_gpt \
	-b boot/grub/bios.img -no-emul-boot -boot-load-size 4 -boot-info-table --grub2-boot-info \
	-eltorito-alt-boot -e --interval:appended_partition_2:all:: -no-emul-boot \
	"$medium"
mv "$image.part" "$image"
(cd "$(dirname "$image")" && sha256sum "$(basename "$image")") >"$image.sha256"
echo "make iso: wrote $image ($(du -m "$image" | cut -f1) MiB)"
