package lab_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/lab"
)

// shellRamdisk makes the guest's ramdisk with a shell on port 23 added, in a place that outlives the power.
const shellRamdisk = `set -e
mkdir -p /tmp/shell/bin; cd /tmp/shell; cp /usr/bin/busybox bin
cat > shell <<'END'
#!/bin/busybox sh
/bin/busybox --install -s /bin
/bin/mknod /dev/null c 1 3
PATH=/bin /bin/nc -ll -p 23 -e /bin/sh &
exec /init
END
chmod +x shell
{ cat /boot/guest.cpio; find bin shell | cpio -o -H newc; } > /var/lib/holdfast/shell.cpio
sync`

// unusualVolumes makes a volume on a disk without a write cache, like a battery-backed RAID, and a thin volume with sectors of 4096 bytes.
const unusualVolumes = `set -e
modprobe dm-mod; modprobe dm-thin-pool
echo "write through" > /sys/dev/block/$(printf %d:%d $(stat -L -c '0x%t 0x%T' /dev/lab/data))/queue/write_cache
dmsetup create raid --table '0 16384 linear /dev/lab/data 0'
truncate -s 4M /tmp/meta; truncate -s 32M /tmp/pool
losetup /dev/loop0 /tmp/meta; losetup /dev/loop1 /tmp/pool
chmod +x /tmp/loop4kn; /tmp/loop4kn /dev/loop1
dmsetup create pool --table '0 65536 thin-pool /dev/loop0 /dev/loop1 128 0'
dmsetup mknodes; dmsetup message pool 0 create_thin 0
dmsetup create thin --table '0 16384 thin /dev/mapper/pool 0'
dmsetup mknodes`

// TestBootDiskProperties: what a running guest was told about its disks stays true when it is protected, and after both hosts have lost power.
func TestBootDiskProperties(t *testing.T) {
	needLab(t)
	run := tool(t)
	ok := func(args ...string) string {
		out, err := run(args...)
		require.NoError(t, err)
		return out
	}
	inGuest := func(command string) string {
		return "echo '" + command + "' | timeout 120 nc " + lab.GuestAddress(0) + " 23"
	}
	await := func(host, command string) {
		require.Eventually(t, func() bool {
			_, err := run("exec", host, command)
			return err == nil
		}, 10*time.Minute, 3*time.Second)
	}
	guest := func(command string) string { return ok("exec", "b", inGuest(command)) }
	booted := inGuest("ls /dev/xvdb") + " | grep -x /dev/xvdb"
	mapped := func() string { return strings.Fields(ok("exec", "a", "dmsetup status | grep ' thin ' | tail -n 1"))[4] }
	helper := filepath.Join(t.TempDir(), "loop4kn")
	compile := exec.Command("go", "build", "-ldflags=-s -w", "-o", helper, "./testdata/loop4kn")
	compile.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := compile.CombinedOutput()
	require.NoError(t, err, string(out))

	ok("up", "--witness", "--daemon", hostFiles(t))
	for _, host := range []string{"a", "b"} {
		await(host, "grep -q /var/lib/holdfast /proc/mounts")
		ok("exec", host, shellRamdisk)
	}
	ok("push", "a", helper, "/tmp/loop4kn")
	ok("exec", "a", unusualVolumes)
	g := lab.Guest{Name: "db", Kind: lab.PVH, Memory: 128}
	config := strings.NewReplacer("/boot/guest.cpio", "/var/lib/holdfast/shell.cpio", "holdfast.role", "rdinit=/shell holdfast.role").Replace(g.Config()) +
		`disk = [ "vdev=xvda,script=block-lab,target=/dev/mapper/raid", "vdev=xvdb,script=block-lab,target=/dev/mapper/thin" ]`
	ok("exec", "a", "cat > /etc/xen/db.cfg <<'END'\n"+config+"\nEND\nxl create /etc/xen/db.cfg")
	foundPatientPool(ok)
	await("b", booted)
	require.Equal(t, "write through", guest("cat /sys/block/xvda/queue/write_cache"))
	require.Equal(t, "4096", guest("cat /sys/block/xvdb/queue/logical_block_size"))
	ok("exec", "a", "holdfast protect db ha")
	await("a", "holdfast status")

	const fill, sum = "dd if=/dev/urandom of=/dev/xvdb bs=1M count=2 conv=fsync 2>/dev/null", "dd if=/dev/xvdb bs=1M iflag=direct 2>/dev/null | md5sum"
	guest(fill)
	require.Equal(t, "4096", mapped(), "sectors of the thin volume")
	require.Equal(t, "done", guest("blkdiscard -o 4096 /dev/xvdb && echo done"))
	require.Equal(t, "128", mapped(), "only the first chunk is left")
	thin := guest(sum)
	require.Equal(t, thin, ok("exec", "b", "md5sum < /var/lib/holdfast/disks/db/data-xvdb"))

	require.Equal(t, "done", guest("for i in 1 2 3 4 5; do echo commit$i | dd of=/dev/xvda bs=4096 seek=$i conv=sync,fsync 2>/dev/null || exit; done; echo done"))
	ok("fault", "power-off b lose-unsynced")
	ok("fault", "power-off a keep-unsynced") // the cache of its disk has a battery
	const commits, all = "dd if=DISK bs=4096 count=6 2>/dev/null | strings | xargs", "commit1 commit2 commit3 commit4 commit5"
	ok("power", "b", "on")
	await("b", booted)
	require.Equal(t, all, guest(strings.Replace(commits, "DISK", "/dev/xvda", 1)), "the second copy")
	require.Equal(t, "4096", guest("cat /sys/block/xvdb/queue/logical_block_size"))
	require.Equal(t, thin, guest(sum))
	require.Equal(t, "done", guest("blkdiscard /dev/xvdb && echo done"))
	ok("power", "a", "on") // without its volumes, so nothing is copied to it
	require.Equal(t, all, ok("exec", "a", strings.Replace(commits, "DISK", "/dev/lab/data", 1)), "the first copy")
}

// foundPatientPool makes a pool of a, b and w that tolerates a busy computer.
func foundPatientPool(ok func(args ...string) string) {
	const patient = `printf 'patience = 10\n[metrics]\nlisten = "127.0.0.1:9472"\n' > /etc/holdfast/holdfast.toml; `
	joins := joinLine.FindAllString(ok("exec", "a", patient+"holdfast init lab --management 10.77.0.1 --a1 10.77.1.1 --a2 10.77.2.1"), -1)
	ok("exec", "b", patient+joins[0]+" --management 10.77.0.2 --a1 10.77.1.2 --a2 10.77.2.2; sync")
	ok("exec", "w", patient+joins[1]+" --management 10.77.0.10")
}
