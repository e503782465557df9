#!/bin/sh
# Starts Linux's NFS server and Samba from the folder $1, which "make lab-deps" unpacks. Both export $1/srv on the loopback interface.
# Nothing is undone, so this is only for the machine of "make kernel-test".
set -eu
PATH=$PATH:/usr/sbin:/sbin
cd "$1"
[ ! -e srv ] || exit 0 # they are running

mkdir -p srv run/samba run/rpcbind var/lib/nfs/v4recovery var/lib/samba/private
truncate -s 256M /run/exported
mkfs.ext4 -q -I 128 /run/exported >/dev/null # such inodes have times in whole seconds, so that changes often leave them equal
mount -o loop /run/exported srv
mkdir -m 777 srv/backups
mount --bind /dev dev
mount -t proc proc proc
mount -t nfsd nfsd srv/backups # /proc/fs/nfsd appears only with the module, which this loads
mount --move srv/backups proc/fs/nfsd

printf '%s\n' root:x:0:0::/: _rpc:x:100:65534::/: keeper:x:1000:65534::/: nobody:x:65534:65534::/: >etc/passwd
printf '%s\n' root:x:0: nogroup:x:65534: >etc/group
echo '127.0.0.1 localhost kerneltest' >etc/hosts
ln -s /proc/mounts etc/mtab

# As on most file servers, the hosts' root has no rights.
echo '/srv 127.0.0.1(rw,sync,root_squash,no_subtree_check,fsid=0)' >etc/exports
touch var/lib/nfs/etab var/lib/nfs/rmtab
chroot . rpcbind
chroot . exportfs -r
chroot . rpc.mountd
chroot . rpc.nfsd --host 127.0.0.1 --grace-time 10 4
echo Y >proc/fs/nfsd/v4_end_grace

cat >etc/samba/smb.conf <<END
[global]
server role = standalone server
interfaces = 127.0.0.1
bind interfaces only = yes
disable netbios = yes
load printers = no
smb3 directory leases = yes

[backups]
path = /srv/backups
read only = no
END
printf 'sesame\nsesame\n' | chroot . pdbedit --create --user keeper --password-from-stdin >/dev/null
chroot . smbd --daemon
