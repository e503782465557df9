package isotest

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/qualify/probe"
)

const powerCuts = 5

// The two kinds of guest at level ft. Checkpoints of the first leave QEMU out, and the second uses the lean e1000.
var (
	withDrivers    = guest{"pv", "ft", serverNetwork + "21", pvDrivers + " holdfast.downloads=1"}
	withoutDrivers = guest{"emulated", "ft", serverNetwork + "22", noDrivers + " holdfast.downloads=1"}
	failoverGuests = []guest{withDrivers, withoutDrivers}
)

// TestInstalledFailovers cuts the power of the guests' host again and again, each time during a download from both. No guest may
// reboot, no connection may break, and every byte and every acknowledged write must be right.
func TestInstalledFailovers(t *testing.T) {
	s := newFaultSite(t)
	s.prepare(t, faultSite.createFailoverGuests)
	primary, secondary := s.a, s.b
	var writers []*clients
	for _, g := range failoverGuests {
		g.awaitService(t)
		s.holdfast(t, "protect "+g.name+" ft --when-ready")
		if s.awaitHealth(t).vm(g).RunsOn != primary.name { // after an earlier run
			s.migrate(t, g, primary)
		}
		writers = append(writers, startClients(t, g, lowRate))
	}
	for cut := 1; cut <= powerCuts; cut++ {
		s.switchOn(t)
		s.holdfast(t, "clear --when-ready") // or so many failures would take the host out of service
		s.awaitHealth(t)
		primary.requireFastCheckpoints(t)
		failOverDuringDownloads(t, primary, writers)
		for _, g := range failoverGuests {
			require.Equal(t, secondary.name, s.status(t).vm(g).RunsOn)
		}
		t.Logf("both guests have survived power cut %d", cut)
		primary, secondary = secondary, primary
	}
	var judges sync.WaitGroup
	for _, c := range writers {
		judges.Go(func() { c.judge(t, 0) })
	}
	judges.Wait()
}

func (s faultSite) createFailoverGuests(t *testing.T) {
	s.onBoth(t, func(t *testing.T, host *server) { host.download(t, guestFile(""), "vmlinuz", "ramdisk") })
	s.onBoth(t, func(t *testing.T, host *server) {
		if host == s.a {
			withoutDrivers.createWithNIC(t, host, "e1000", "")
		} else {
			withDrivers.createWithNIC(t, host, "e1000", "")
		}
	})
}

// requireFastCheckpoints makes sure that a failover from this host tests what makes checkpoints and streams fast.
func (s *server) requireFastCheckpoints(t *testing.T) {
	s.run(t, fmt.Sprintf(`qemu=/proc/$(xenstore-read /local/domain/$(xl domid %s)/image/device-model-pid)
grep -q qemu-free-timers $qemu/maps
grep -q %s $qemu/cmdline
holdfast status %s | grep 'checkpoint method: transparent'
tc filter show dev vif$(xl domid %[3]s).0 egress | grep thin-acks
journalctl -b -u holdfastd | { ! grep 'every checkpoint has to stop QEMU'; }`, withoutDrivers.name, xlcfg.LeanE1000Property, withDrivers.name))
}

func failOverDuringDownloads(t *testing.T, primary *server, writers []*clients) {
	var downloads []*download
	for _, c := range writers {
		c.awaitWrite(t)
	}
	for _, c := range writers {
		downloads = append(downloads, startDownload(t, c.guest))
	}
	for _, d := range downloads {
		d.awaitProgress(t)
	}
	primary.cutPower(t)
	for _, d := range downloads {
		d.awaitProgress(t)
		d.finish(t)
	}
	for _, c := range writers {
		c.awaitWrite(t)
	}
}

// download receives a known sequence of bytes from a guest, as fast as it can.
type download struct {
	probe.Transfer
	guest guest
	conn  net.Conn
	ended chan error
}

func startDownload(t *testing.T, g guest) *download {
	conn, err := g.dialPort(t.Context(), probe.DownloadPort)
	require.NoError(t, err)
	d := &download{Transfer: probe.Transfer{Seed: rand.Uint64()}, guest: g, conn: conn, ended: make(chan error, 1)}
	require.NoError(t, binary.Write(conn, binary.BigEndian, d.Seed))
	go func() { d.ended <- d.Receive(conn) }()
	return d
}

// awaitProgress waits for more bytes than could have been under way.
func (d *download) awaitProgress(t *testing.T) {
	const progress = 1 << 20
	before := d.Bytes()
	eventually(t, "the download from "+d.guest.name+" goes on", func() (bool, any) {
		select {
		case err := <-d.ended:
			t.Fatalf("the download from %s has ended after %d bytes: %v", d.guest.name, d.Bytes(), err)
		default:
		}
		return d.Bytes() >= before+progress, d.Bytes()
	})
}

func (d *download) finish(t *testing.T) {
	require.NoError(t, d.conn.Close())
	require.NoError(t, <-d.ended)
	t.Logf("%d KiB from %s are right", d.Bytes()>>10, d.guest.name)
}
