#!/bin/sh
# Makes the files of the UEFI tests. It needs mtools, sfdisk and xorriso, and downloads Debian's GRUB.
#
#	uefi-disks.sh FOLDER FIRMWARE.deb KERNEL INITRD 'KERNEL OPTIONS'
set -eu
PATH=$PATH:/usr/sbin

dpkg-deb --fsys-tarfile "$2" >"$1/firmware.tar"
cd "$1"
apt-get -q download grub-common grub-efi-amd64-bin
for package in grub-*.deb; do
	dpkg-deb -x "$package" grub
done

# loader FILE COMMANDS ARGUMENT… writes a GRUB that runs some commands. The arguments are grub-mkimage's.
loader() {
	file=$1
	mkdir -p "${file%/*}"
	printf '%b\n' "$2" >grub.cfg
	shift 2
	grub/usr/bin/grub-mkimage -d grub/usr/lib/grub/x86_64-efi -O x86_64-efi -p / -c grub.cfg -o "$file" "$@"
}

# disk FOLDER MIB writes FOLDER.img, with a GPT and an EFI system partition that has the folder's files.
disk() {
	sectors=$((($2 - 2) * 2048))
	truncate -s "$2M" "$1.img"
	echo "2048,$sectors,U" | sfdisk -q --label gpt "$1.img"
	mformat -i "$1.img@@1M" -T $sectors -h 16 -s 32 ::
	mcopy -s -i "$1.img@@1M" "$1"/* ::
}

# The system is inside GRUB's file, which the firmware reads at once. GRUB's own small reads would take minutes in the lab.
cp "$3" linux
cp "$4" initrd
tar -c -f system.tar linux initrd
loader debian/EFI/debian/grubx64.efi "linux (memdisk)/linux $5\ninitrd (memdisk)/initrd\nboot" -m system.tar memdisk tar linux boot
disk debian 32

echo "This is no program." >damaged
for loader in Microsoft/Boot/bootmgfw.efi rocky/grubx64.efi rocky/mmx64.efi rocky/shimx64.efi BOOT/BOOTX64.EFI; do
	install -D damaged first/EFI/$loader
done
install -D damaged second/EFI/systemd/systemd-bootx64.efi
disk first 4
disk second 4

loader floppy/EFI/BOOT/BOOTX64.EFI 'date\necho the disc runs\nsleep 3600' date echo sleep
mkdir disc
mformat -i disc/efi.img -C -T 10240 -h 16 -s 32 ::
mcopy -s -i disc/efi.img floppy/EFI ::
xorriso -as mkisofs -r -o disc.iso -e efi.img -no-emul-boot disc
