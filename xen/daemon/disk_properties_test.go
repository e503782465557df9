package daemon_test

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device/devicetest"
	"holdfast/xen/disk/nbd/nbdtest"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

// describedWay is a host all of whose devices have the same properties.
type describedWay struct {
	*notedWay
	properties hypervisor.DiskProperties
}

func (w describedWay) Describe(string) (hypervisor.DiskProperties, error) { return w.properties, nil }

func newDescribedWay(p hypervisor.DiskProperties) describedWay {
	return describedWay{&notedWay{devices: map[string]bool{}, stepped: map[string]bool{}, led: map[string]bool{}}, p}
}

func dialDisk(t *testing.T, m *daemontest.Member) *nbdtest.Client {
	t.Helper()
	c, err := daemontest.DialDisk(m.Disk("db"))
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func runsAloneOnB(s *v1.StatusResponse) bool {
	return s.Vms[0].RunsOn == "b" && s.Vms[0].State == v1.VM_ONE_COPY
}

// requireStored checks what a file has at an offset.
func requireStored(t *testing.T, path string, at int, want []byte) {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	require.True(t, bytes.Equal(want, data[at:][:len(want)]), "%s has other data at %d", path, at)
}

// volatilePool is a pool whose hosts lose what was not flushed when their power is cut, and whose host a has storage with such properties.
func volatilePool(t *testing.T, properties hypervisor.DiskProperties) (p *daemontest.Pool, a, b *devicetest.Shelf) {
	p, a, b = daemontest.Start(t), devicetest.New(1), devicetest.New(2)
	restartWith(p.A, func() { p.A.Devices, p.A.Attacher = a, newDescribedWay(properties) })
	restartWith(p.B, func() { p.B.Devices = b })
	return p, a, b
}

// TestWriteThroughSurvivesPowerLoss: a guest from write-through storage never flushes. Both copies have each write that it saw complete.
func TestWriteThroughSurvivesPowerLoss(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			p, a, b := volatilePool(t, hypervisor.DiskProperties{SectorSize: 512, WriteThrough: true})
			p.A.ProtectDisk("db", level, 1<<20)
			p.A.Await(oneRedundantVM)
			p.A.Stop() // the next daemon knows it from the pool's log
			p.A.Attacher = describedWay{p.A.Attacher.(describedWay).notedWay, hypervisor.DiskProperties{SectorSize: 512}}
			p.A.Start()
			c, written := dialDisk(t, p.A), bytes.Repeat([]byte("commit"), 1<<14)
			require.NoError(t, c.Write(0, make([]byte, 512)))
			p.A.Await(oneRedundantVM)
			require.NoError(t, c.Write(0, written))
			_, err := p.Network.Count(t.Context(), "db") // at level ft, the guest's next answer vouches for the write
			require.NoError(t, err)
			a.PowerOff()
			b.PowerOff()
			p.A.PowerOff()
			p.B.PowerOff()
			requireStored(t, p.A.Image("db"), 0, written)

			p.B.PowerOn() // the second copy alone, with its journal of the last epoch
			p.B.Await(runsAloneOnB)
			c, read := dialDisk(t, p.B), make([]byte, len(written))
			require.NoError(t, c.Read(0, read))
			require.True(t, bytes.Equal(written, read))

			require.NoError(t, c.Write(1<<19, written), "the disk stays write-through after a failover and a reboot")
			b.PowerOff()
			requireStored(t, filepath.Join(p.B.Copies("db"), "data"), 1<<19, written)
		})
	}
}

// TestPropertiesOfEarlierReleasesAreRecovered: the definition of a guest that is still on its own device has none. Its host finds and records them.
func TestPropertiesOfEarlierReleasesAreRecovered(t *testing.T) {
	daemontest.Virtual(t, testPropertiesOfEarlierReleasesAreRecovered)
}

func testPropertiesOfEarlierReleasesAreRecovered(t *testing.T) {
	want := hypervisor.DiskProperties{SectorSize: 4096, WriteThrough: true, Discard: true}
	p, a, b := volatilePool(t, want)
	p.A.ProtectDisk("db", "ha", 1<<20)
	p.A.Await(oneRedundantVM)
	require.NoError(t, p.A.Daemon.DropDiskProperties("db"))
	require.NotContains(t, string(definitionOn(t, p.A)), "properties")
	p.A.Stop()
	p.A.Start()
	c, written := dialDisk(t, p.A), bytes.Repeat([]byte("commit"), 1<<14)
	require.NoError(t, c.Flush())
	p.A.Await(oneRedundantVM)
	require.NoError(t, c.Write(0, written))
	require.Eventually(t, func() bool {
		var definition hypervisor.Definition
		return json.Unmarshal(definitionOn(t, p.B), &definition) == nil && definition.Disks.Properties == want
	}, time.Minute, 10*time.Millisecond)
	a.PowerOff()
	b.PowerOff()
	requireStored(t, p.A.Image("db"), 0, written)
	requireStored(t, filepath.Join(p.B.Copies("db"), "data"), 0, written)
}

func definitionOn(t *testing.T, m *daemontest.Member) []byte {
	text, err := m.Daemon.StoredDefinition("db")
	require.NoError(t, err)
	return text
}

// TestSectorSizeFollowsTheGuest: a 4Kn disk is one on the other host too, and grows only by whole sectors.
func TestSectorSizeFollowsTheGuest(t *testing.T) {
	daemontest.Virtual(t, testSectorSizeFollowsTheGuest)
}

func testSectorSizeFollowsTheGuest(t *testing.T) {
	p := daemontest.Start(t)
	restartWith(p.A, func() { p.A.Attacher = newDescribedWay(hypervisor.DiskProperties{SectorSize: 4096}) })
	p.A.ProtectDisk("db", "ha", 1<<20)
	p.A.Await(oneRedundantVM)
	require.Contains(t, p.A.Grow("db", "xvda", 2<<20+512), "has sectors of 4096 bytes")
	require.NoError(t, os.Truncate(p.A.Image("db"), 2<<20+512))
	require.Contains(t, p.A.Grow("db", "", 0), "db now has the larger size")
	p.B.Await(func(s *v1.StatusResponse) bool { return oneRedundantVM(s) && s.Vms[0].Disks[0].Bytes == 2<<20 })
	p.A.PowerOff()
	p.B.Await(runsAloneOnB)
	c := dialDisk(t, p.B)
	require.Equal(t, 4096, c.SectorSize)
	require.EqualValues(t, 2<<20, c.Size)
	require.ErrorIs(t, c.Trim(0, 4096), syscall.EINVAL, "its device had no discard")
}

// TestDiscardIsMirrored: a discard of several pieces leaves both copies equal, and the guest's sparse file regains its space.
func TestDiscardIsMirrored(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			const size, chunk = 36 << 20, 1 << 20
			p := daemontest.Start(t)
			p.A.ProtectDisk("db", level, size)
			p.A.Await(oneRedundantVM)
			c, want := dialDisk(t, p.A), make([]byte, size)
			for _, at := range []int64{0, 31 << 20, 32 << 20, size - chunk} {
				copy(want[at:], bytes.Repeat([]byte{7}, chunk))
				require.NoError(t, c.Write(at, want[at:][:chunk]))
			}
			answers := make(chan error)
			go func() { answers <- c.Trim(512, 34<<20) }()
			go func() { answers <- c.Trim(size-chunk, chunk-1024) }()
			require.NoError(t, <-answers)
			require.NoError(t, <-answers)
			clear(want[512 : size-1024])
			_, err := p.Network.Count(t.Context(), "db")
			require.NoError(t, err)
			require.Equal(t, v1.VM_REDUNDANT, p.A.Status().Vms[0].State)
			p.A.PowerOff()
			p.B.Await(runsAloneOnB)
			require.NoError(t, dialDisk(t, p.B).Flush())

			var image syscall.Stat_t
			require.NoError(t, syscall.Stat(p.A.Image("db"), &image))
			require.Less(t, image.Blocks*512, int64(chunk))
			requireStored(t, p.A.Image("db"), 0, want)
			requireStored(t, filepath.Join(p.B.Copies("db"), "data"), 0, want)
		})
	}
}
