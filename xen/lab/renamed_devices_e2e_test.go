package lab_test

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/lab"
	"holdfast/xen/lab/image"
	"holdfast/xen/qualify/workload"
)

// TestRenamedDevicesOnStockHosts upgrades a released pool under load. Then the guest's volume and an unrelated one swap their names across
// a reboot of their host. The resync must follow the guest's volume, and leave the other one alone.
//
// If a lab named "renamed" is running, the test uses it and leaves it running. The steps keep their state on the hosts, so -run can
// continue with any of them. The variables are those of TestUpgradeOnStockHosts.
func TestRenamedDevicesOnStockHosts(t *testing.T) {
	needLab(t)
	client := stockLab(t, "renamed", func() []string {
		return []string{"--guest", "--package", debOf(t, "HOLDFAST_RELEASED_DEB", "0.1.0", releasedTree)}
	})
	pool := stockPool{t, client, lab.StockGuest("first"), cmp.Or(os.Getenv("HOLDFAST_LAB_LEVEL"), "ft")}
	pool.runSteps([]stockStep{
		{"volume", stockPool.createUnrelatedVolume},
		{"protect", stockPool.protect},
		{"upgrade", stockPool.upgradeFromRelease},
		{"reboot", stockPool.rebootWithoutDaemon},
		{"swap", stockPool.swapVolumes},
		{"resync", stockPool.resyncAfterSwap},
		{"verify", stockPool.verifyVolumes},
	})
}

const (
	// otherVolume is the name of the unrelated volume before the swap, and that of the guest's volume after it.
	otherVolume = "/dev/vg0/other"
	// unrelatedSumFile has the checksum of the unrelated volume.
	unrelatedSumFile = "/root/unrelated.cksum"
	// holdFile keeps the daemon from starting.
	holdFile = "/root/hold-daemon"
	// missedWrite is what the guest writes while a is away. Only a resync can bring it there.
	missedWrite = "written-while-a-was-away"
)

// createUnrelatedVolume gives a another volume of the same size as the guest's, with random data at its beginning.
func (p stockPool) createUnrelatedVolume() {
	p.must("a", fmt.Sprintf("lvcreate --yes --size %dm --name other vg0", image.ServiceSize>>20))
	p.must("a", "dd if=/dev/urandom of="+otherVolume+" bs=1M count=16 iflag=fullblock oflag=direct conv=fsync status=none")
	p.must("a", "cksum <"+otherVolume+" >"+unrelatedSumFile+"; sync")
}

// rebootWithoutDaemon reboots a, whose guest migrates to b. Its daemon does not start yet, so that the volumes can be renamed first.
func (p stockPool) rebootWithoutDaemon() {
	// At level ft, the guest's memory would be copied again after the migration and after the reboot.
	p.must("a", "holdfast protect "+p.guest.Name+" ha --when-ready")
	p.awaitRedundant()
	p.must("a", `printf '[Unit]\nConditionPathExists=!`+holdFile+`\n' >/etc/systemd/system/holdfastd.service.d/hold.conf; touch `+holdFile+"; sync")
	p.rebootMachine("a")
}

func (p stockPool) swapVolumes() {
	p.must("a", "dmesg -n 1; test $(systemctl is-active holdfastd) = inactive")
	p.must("a", fmt.Sprintf("lvrename vg0 %[1]s swapping; lvrename vg0 other %[1]s; lvrename vg0 swapping other", p.guest.Name))
	p.must("a", "udevadm settle; ls -l /dev/vg0")
}

// resyncAfterSwap has the guest write on b, and then lets a return.
func (p stockPool) resyncAfterSwap() {
	require.Equal(p, "b", p.status(lab.Witness).Vms[0].RunsOn)
	p.await("the guest has stored a value", func() bool {
		err := p.storeValue(strings.Repeat(missedWrite, 2)) // the end of a block can split only one of them
		if err != nil {
			p.Log(err)
		}
		return err == nil
	})
	p.must("a", "rm -f "+holdFile+"; systemctl start holdfastd")
	p.awaitRedundant()
	p.must("a", "holdfast events --all")
}

// storeValue has the guest's Redis write a value to its disk.
func (p stockPool) storeValue(value string) error {
	ctx, cancel := context.WithTimeout(p.Context(), time.Minute)
	defer cancel()
	session, err := workload.Redis{}.Open(ctx, func(context.Context) (net.Conn, error) { return p.lab.Dial(ctx, p.guest.Address()) })
	if err != nil {
		return err
	}
	defer session.Close()
	return session.Write(ctx, "marker", value)
}

// verifyVolumes stops the guest, so that its copies can be compared.
func (p stockPool) verifyVolumes() {
	assert.Equal(p, p.must("a", "cat "+unrelatedSumFile), p.must("a", "cksum <"+p.guest.Disk), "the unrelated volume was written")

	p.must("b", "holdfast stop "+p.guest.Name+" --timeout 0s --when-ready")
	p.awaitRedundant()
	copyInFile := "/var/lib/holdfast/disks/" + p.guest.Name + "/data"
	assert.Equal(p, p.must("b", "cksum <"+copyInFile), p.must("a", "cksum <"+otherVolume), "the guest's volume differs from its copy on b")
	p.must("a", "LC_ALL=C grep --quiet --null-data --fixed-strings "+missedWrite+" <"+otherVolume)
	p.must("a", "test ! -e "+copyInFile) // a has not made a new copy instead
	s := p.status("a")
	assert.True(p, s.Redundant, s.Summary)
	assert.NotContains(p, strings.Join(s.ToDo, "\n"), "/dev/")
}
