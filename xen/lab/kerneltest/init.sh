#!/bin/sh
# The first process of the machine. A last line, which calls run, is appended for each test program.
set -e
export PATH=/usr/bin:/usr/sbin
mount -t devtmpfs dev /dev
mount -t proc proc /proc
exec >/dev/ttyS0 2>&1
# The other modules are loaded when the kernel asks for them, as on a host.
for module in $(cat /etc/lab/modules); do
	insmod "$module"
done

# The root is the outer machine's, with all changes kept in memory.
mkdir -p /outer /changes /merged
mount -t 9p -o ro,trans=virtio,version=9p2000.L,cache=loose,msize=512000 outer /outer
mount -t tmpfs tmpfs /changes
mkdir /changes/upper /changes/work
mount -t overlay -o lowerdir=/outer,upperdir=/changes/upper,workdir=/changes/work overlay /merged
mount -t devtmpfs dev /merged/dev
mount -t proc proc /merged/proc
mount -t sysfs sys /merged/sys
mount -t tmpfs tmpfs /merged/run
ln -s /proc/self/fd /dev/fd
ip link set lo up
hostname kerneltest # for the tests that change a machine too much to run on any other

# run runs a command in that root. Its output goes to the second serial port, and its exit status to the third.
run() {
	stty -F /dev/ttyS1 raw
	status=0
	chroot /merged "$@" </dev/null >/dev/ttyS1 2>&1 || status=$?
	stty -F /dev/ttyS1 raw # waits until the output is sent
	echo $status >/dev/ttyS2
	reboot -f
}
