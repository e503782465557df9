package lab_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/lab"
)

// fileLoad keeps creating, renaming and deleting files in a guest. Each has its MD5 as its name once it is durable.
const fileLoad = `(cd /mnt; i=0; while [ ! -e /stop ]; do i=$((i+1)); d=d$((i%16)); rm -rf $d; mkdir $d; ` +
	`head -c 200000 /dev/urandom > $d/new; sync; mv $d/new $d/$(md5sum < $d/new | cut -c1-32); echo $i > /round; done) </dev/null >/dev/null 2>&1 &`

// TestBootBackup: a backup of an ft guest that is writing to ext4 is restored, and both copies pass fsck.
func TestBootBackup(t *testing.T) {
	needLab(t)
	run := tool(t)
	ok := func(args ...string) string {
		out, err := run(args...)
		require.NoError(t, err)
		return out
	}
	t.Cleanup(func() {
		for _, host := range []string{"a", "b"} {
			if t.Failed() {
				_, _ = run("exec", host, "holdfast status; holdfast events --all; tail -n 60 /var/log/daemon.log /var/log/xen/*.log")
			}
		}
	})
	inGuest := func(command string) string {
		return "echo '" + command + "' | timeout 120 nc " + lab.GuestAddress(0) + " 23"
	}
	await := func(host, command string) {
		require.Eventually(t, func() bool {
			_, err := run("exec", host, command)
			return err == nil
		}, 5*time.Minute, 2*time.Second)
	}
	guest := func(command string) string { return ok("exec", "b", inGuest(command)) }
	round := func() int {
		n, _ := strconv.Atoi(guest("cat /round")) // 0 before the first one
		return n
	}
	mount := func() {
		await("b", inGuest("ls /dev/xvda")+" | grep -x /dev/xvda")
		const command = "for m in $(cat /etc/lab/modules-later); do insmod $m; done 2>/dev/null; mkdir /mnt; mount -t ext4 /dev/xvda /mnt && echo done"
		require.Equal(t, "done", guest(command))
	}

	ok("up", "--witness", "--daemon", hostFiles(t))
	for _, host := range []string{"a", "b"} {
		await(host, "grep -q /var/lib/holdfast /proc/mounts")
		ok("exec", host, shellRamdisk)
	}
	ok("exec", "a", "set -e; modprobe dm-mod; dmsetup create db --table '0 65536 linear /dev/lab/data 0'; dmsetup mknodes; "+
		"mke2fs -q -F -t ext4 -b 4096 /dev/mapper/db")
	g := lab.Guest{Name: "db", Kind: lab.PVH, Memory: 128}
	config := strings.NewReplacer("/boot/guest.cpio", "/var/lib/holdfast/shell.cpio", "holdfast.role", "rdinit=/shell holdfast.role").Replace(g.Config()) +
		`disk = [ "vdev=xvda,script=block-lab,target=/dev/mapper/db" ]`
	ok("exec", "a", "cat > /etc/xen/db.cfg <<'END'\n"+config+"\nEND\nxl create /etc/xen/db.cfg")
	foundPatientPool(ok)
	mount()
	ok("exec", "a", "holdfast protect db ft --when-ready --within 5m")

	// The reader is slow, so that the guest overwrites data that has not been read yet.
	guest("echo before > /mnt/marker; sync; " + fileLoad)
	require.Eventually(t, func() bool { return round() > 16 }, 3*time.Minute, 2*time.Second)
	first := round()
	ok("exec", "a", "set -o pipefail; holdfast backup db - | { sleep 20; cat > /var/lib/holdfast/db.tar; }")
	require.Greater(t, round(), first, "the guest has gone on writing")
	ok("exec", "a", "holdfast status") // it is still redundant
	guest("touch /stop; echo after > /mnt/marker; sync")

	ok("exec", "a", "holdfast stop db --timeout 5s")
	require.Contains(t, ok("exec", "a", "cat /var/lib/holdfast/db.tar | holdfast restore db - --confirm db"), "db is restored")

	// The guest has not mounted its disk yet, so both copies are still the backup.
	for host, disk := range map[string]string{"a": "/dev/lab/data", "b": "/var/lib/holdfast/disks/db/data"} {
		ok("exec", host, "set -e; cd /var/lib/holdfast; dd if="+disk+" of=check bs=1M count=32 iflag=direct; "+
			"e2fsck -p -E journal_only check; e2fsck -f -n check; rm check")
	}
	mount()
	require.Equal(t, "before", guest("cat /mnt/marker"))
	intact, err := strconv.Atoi(guest(`md5sum /mnt/d*/* | grep -c "^\(.*\)  .*/\1$"`))
	require.NoError(t, err)
	require.GreaterOrEqual(t, intact, 15, "files with the right content: all but the one that was being replaced")
}
