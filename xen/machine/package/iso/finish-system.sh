#!/bin/sh
# Runs inside the prepared system once its packages are installed. It writes what the installation medium boots with to /medium,
# and removes what must differ between machines.
set -eu

kernel=$(ls /usr/lib/modules)
mkdir -p /medium/live /medium/packages/debian /medium/boot/grub /medium/EFI/BOOT
(cd /medium/packages && apt-get -q download grub-pc grub-efi-amd64)

# The medium is also an update kit, so it has the package of everything that is installed.
(
	cd /medium/packages/debian
	dpkg-query -W -f '${Package}=${Version}\n' | xargs apt-get -q download
	# apt writes the colon of an epoch as %3a, which means something else in the URL of the file.
	for file in *%3a*; do
		mv "$file" "${file%%_*}_${file#*%3a}"
	done
)

# By default, AMD's microcode goes into an initramfs only if that is made on an AMD processor. Intel's always does.
echo AMD64UCODE_INITRAMFS=early >>/etc/default/amd64-microcode
update-initramfs -u

# Only the medium's initramfs has live-boot.
sed -i 's/^update_initramfs=yes/update_initramfs=no/' /etc/initramfs-tools/update-initramfs.conf
apt-get -q -y install --no-install-recommends live-boot
# While it waits for a slow medium, live-boot would mount every file system, and replay the journals of disks that must be kept.
restriction=/usr/lib/live/boot/9999-only-media.sh
echo 'is_supported_fs() { case $1 in iso9660 | udf | vfat) modprobe -q "fs-$1" ;; *) false ;; esac; }' >$restriction
mkinitramfs -o /medium/live/initrd.img "$kernel"
rm $restriction
apt-get -q -y purge live-boot live-boot-initramfs-tools
sed -i 's/^update_initramfs=no/update_initramfs=yes/' /etc/initramfs-tools/update-initramfs.conf
cp "/boot/vmlinuz-$kernel" /medium/live/vmlinuz

# GRUB searches for its menu by name, so that it is also found on a USB drive that got the image's files and not its sectors.
printf '%s\n' 'search --set=root --file /boot/grub/holdfast.cfg' 'configfile /boot/grub/holdfast.cfg' >/tmp/find-menu.cfg
modules='configfile echo fat iso9660 linux normal part_gpt part_msdos search serial terminal test'
grub-mkimage -O i386-pc-eltorito -p /boot/grub -c /tmp/find-menu.cfg -o /medium/boot/grub/bios.img $modules biosdisk
grub-mkimage -O x86_64-efi -p /boot/grub -c /tmp/find-menu.cfg -o /medium/EFI/BOOT/BOOTX64.EFI $modules efi_gop
cp /usr/lib/grub/i386-pc/boot_hybrid.img /medium/boot/grub/

dpkg-query -W >/medium/live/filesystem.packages

# The mirror that served the build may not be reachable from where the system is installed.
rm -f /etc/apt/sources.list
cat >/etc/apt/sources.list.d/debian.sources <<END
Types: deb
URIs: http://deb.debian.org/debian
Suites: trixie trixie-updates
Components: main non-free-firmware
Signed-By: /usr/share/keyrings/debian-archive-keyring.gpg

Types: deb
URIs: http://deb.debian.org/debian-security
Suites: trixie-security
Components: main non-free-firmware
Signed-By: /usr/share/keyrings/debian-archive-keyring.gpg
END

# These would print errors at every boot: there is no AF_VSOCK for SSH, and under a BIOS the EFI partition is only reserved.
mkdir -p /etc/systemd/system-generators
ln -s /dev/null /etc/systemd/system-generators/systemd-ssh-generator
ln -s /dev/null /etc/systemd/system-generators/systemd-gpt-auto-generator

# These come with nfs-common, and would listen on the network. Only the locks of NFS 3 need them.
for unit in rpcbind.socket rpcbind.service rpc-statd.service rpc-statd-notify.service; do
	ln -s /dev/null "/etc/systemd/system/$unit"
done

# Holdfast's helper polls the disks. smartd would only write mail that nothing delivers.
ln -s /dev/null /etc/systemd/system/smartmontools.service

rm -f /etc/ssh/ssh_host_* /var/lib/dbus/machine-id /etc/dpkg/dpkg.cfg.d/99mmdebstrap
echo holdfast >/etc/hostname
echo LANG=C.UTF-8 >/etc/locale.conf
: >/etc/resolv.conf
