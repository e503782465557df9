#!/bin/bash
# Installs the prepared system from a Debian mirror, and writes it to FOLDER with everything else on the medium that comes from Debian.
#
#	system.sh MIRROR FOLDER
set -euo pipefail

here=$(dirname "$0")
mirror=$1
medium=$2
components='main non-free-firmware'

mkdir -p "$medium"
# The two set-up hooks keep this machine's RAID arrays and swap device out of the system's initramfs.
mmdebstrap --variant=apt --architectures=amd64 --dpkgopt=force-unsafe-io \
	--include="$(grep -v '^#' "$here/packages" | xargs)" \
	--setup-hook='mkdir -p "$1/etc/mdadm" && printf "HOMEHOST <ignore>\nMAILADDR root\n" >"$1/etc/mdadm/mdadm.conf"' \
	--setup-hook='mkdir -p "$1/etc/initramfs-tools/conf.d" && echo RESUME=none >"$1/etc/initramfs-tools/conf.d/resume"' \
	--customize-hook="upload '$here/finish-system.sh' /tmp/finish-system.sh" \
	--customize-hook='chroot "$1" sh /tmp/finish-system.sh' \
	--customize-hook="sync-out /medium '$medium'" \
	--customize-hook='rm -r "$1/medium"' \
	trixie - \
	"deb $mirror trixie $components" "deb $mirror trixie-updates $components" "deb $mirror-security trixie-security $components" |
	mksquashfs - "$medium/filesystem.squashfs" -tar -root-mode 755 -root-uid 0 -root-gid 0 -comp zstd -Xcompression-level 6 -quiet -no-progress
mv "$medium/filesystem.squashfs" "$medium/live/"
(cd "$medium/packages" && dpkg-scanpackages --hash sha256 . >Packages)
