#!/bin/sh
# Makes the files of the UEFI tests. It needs mtools, sfdisk and xorriso, and downloads Debian's GRUB.
#
#	uefi-disks.sh FOLDER FIRMWARE.deb KERNEL INITRD 'KERNEL OPTIONS'
set -eu
PATH=$PATH:/usr/sbin

dpkg-deb --fsys-tarfile "$2" >"$1/firmware.tar"
cd "$1"
apt-get -q download grub-efi-amd64-signed
dpkg-deb -x grub-efi-amd64-signed_*.deb grub
grub=grub/usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed

# disk FOLDER MIB writes FOLDER.img, with a GPT and an EFI system partition that has the folder's files.
disk() {
	sectors=$((($2 - 2) * 2048))
	truncate -s "$2M" "$1.img"
	echo "2048,$sectors,U" | sfdisk -q --label gpt "$1.img"
	mformat -i "$1.img@@1M" -T $sectors -h 16 -s 32 ::
	mcopy -s -i "$1.img@@1M" "$1"/* ::
}

install -D $grub debian/EFI/debian/grubx64.efi
cp "$3" debian/linux
cp "$4" debian/initrd
printf 'linux /linux %s\ninitrd /initrd\nboot\n' "$5" >debian/EFI/debian/grub.cfg
disk debian 32

echo "This is no program." >damaged
for loader in Microsoft/Boot/bootmgfw.efi rocky/grubx64.efi rocky/mmx64.efi rocky/shimx64.efi BOOT/BOOTX64.EFI; do
	install -D damaged first/EFI/$loader
done
install -D damaged second/EFI/systemd/systemd-bootx64.efi
disk first 4
disk second 4

# GRUB's image for discs looks for .disk/info. Its command date is a module, which the package of modules has.
apt-get -q download grub-efi-amd64-bin
dpkg-deb -x grub-efi-amd64-bin_*.deb grub
install -D grub/usr/lib/grub/x86_64-efi/date.mod disc/date.mod
install -D "${grub%/*}/gcdx64.efi.signed" floppy/EFI/BOOT/BOOTX64.EFI
mkdir -p disc/.disk disc/boot/grub
touch disc/.disk/info
printf 'insmod /date.mod\ndate\necho the disc runs\nsleep 3600\n' >disc/boot/grub/grub.cfg
mformat -i disc/efi.img -C -T 10240 -h 16 -s 32 ::
mcopy -s -i disc/efi.img floppy/EFI ::
xorriso -as mkisofs -r -o disc.iso -e efi.img -no-emul-boot disc
