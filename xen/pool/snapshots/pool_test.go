package snapshots_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/snapstore"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/tools"
)

const diskBytes = 12 << 20

// observed opens real files. It counts what is read from snapshots, and makes a new one wait for proceed.
type observed struct {
	device.Opener
	read    atomic.Int64
	proceed chan struct{}
}

func (o *observed) Open(path string, size int64) (device.Device, error) {
	if filepath.Base(path) == "xvda.raw" && o.proceed != nil {
		<-o.proceed
	}
	return o.Opener.Open(path, size)
}

func (o *observed) OpenReadOnly(path string, size int64) (device.Device, error) {
	d, err := device.ReadOnly.Open(path, size)
	return counted{d, &o.read}, err
}

type counted struct {
	device.Device
	read *atomic.Int64
}

func (c counted) ReadAt(b []byte, at int64) (int, error) {
	c.read.Add(int64(len(b)))
	return c.Device.ReadAt(b, at)
}

// The guest writes between the instant and the second host's clone, and during that clone.
func TestSecondHostGetsTheInstant(t *testing.T) {
	tools.WithAndWithoutReflinks(t, func(t *testing.T, folder string) {
		t.Setenv("TMPDIR", folder)
		daemontest.RunVirtual(t, "ha", func(t *testing.T) { require.Less(t, snapshotOnBoth(t, "ha", 1, false), diskBytes/2) })
		daemontest.RunVirtual(t, "ft", func(t *testing.T) { require.Less(t, snapshotOnBoth(t, "ft", 1, false), diskBytes/2) })
		daemontest.RunVirtual(t, "lingering", func(t *testing.T) { require.Less(t, snapshotOnBoth(t, "ft", 1024, false), diskBytes/2) })
		daemontest.RunVirtual(t, "away", func(t *testing.T) { require.GreaterOrEqual(t, snapshotOnBoth(t, "ha", 1, true), diskBytes) })
	})
}

// snapshotOnBoth returns how many bytes the hosts have compared. away: the second one is down at the instant.
func snapshotOnBoth(t *testing.T, level string, activeExtents int, away bool) int {
	p := daemontest.Start(t)
	first, second := &observed{Opener: device.System}, &observed{Opener: device.System, proceed: make(chan struct{})}
	for i, m := range []*daemontest.Member{p.A, p.B} {
		m.Stop()
		m.Devices, m.ActiveExtents = []*observed{first, second}[i], activeExtents
		m.Start()
		m.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	}
	p.A.ProtectDisk("db", level, diskBytes)
	p.A.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == 1 && s.Vms[0].State == v1.VM_REDUNDANT })
	guest, err := daemontest.DialDisk(p.A.Disk("db"))
	require.NoError(t, err)
	defer guest.Close()
	content, random := make([]byte, diskBytes), rand.New(rand.NewPCG(1, 0))
	write := func(times int) {
		for range times {
			at, data := random.Int64N(diskBytes/disk.Sector-8)*disk.Sector, bytes.Repeat([]byte{byte(1 + random.IntN(255))}, 8*disk.Sector)
			copy(content[at:], data)
			require.NoError(t, errors.Join(guest.Write(at, data), guest.Flush()))
		}
	}
	awaitHolders := func(n int) {
		p.A.Await(func(s *v1.StatusResponse) bool {
			return len(s.Vms[0].Snapshots) == 1 && len(s.Vms[0].Snapshots[0].Hosts) == n
		})
	}
	if away {
		p.B.Stop()
	}
	for at := int64(0); at < diskBytes; at += 1 << 20 { // every extent gets a mark
		require.NoError(t, guest.Write(at, content[at:][:1<<20]))
	}
	write(50)
	want := bytes.Clone(content)
	command := &v1.DoRequest{NoWait: true, Order: &v1.DoRequest_TakeSnapshot{TakeSnapshot: &v1.TakeSnapshot{Vm: "db"}}}
	_, err = daemontest.Client(p.A.Socket).Do(t.Context(), connect.NewRequest(command))
	require.NoError(t, err)
	awaitHolders(1)
	write(30)
	time.Sleep(time.Second) // most of these leave the write intent
	if away {
		p.B.Start()
	}
	close(second.proceed)
	write(20)
	awaitHolders(2)
	for _, m := range []*daemontest.Member{p.A, p.B} {
		require.True(t, bytes.Equal(want, readVerified(t, m.Copies(snapstore.FolderName))), "on %s", m.Name())
	}
	return int(first.read.Load())
}

func readVerified(t *testing.T, folder string) []byte {
	all, err := os.ReadDir(folder)
	require.NoError(t, err)
	require.Len(t, all, 1)
	open := func(name string) device.Device {
		d, err := device.ReadOnly.Open(filepath.Join(folder, all[0].Name(), name), 0)
		require.NoError(t, err)
		return d
	}
	files, content := disk.NewClosed(open("xvda.raw"), open("xvda.sums")), make([]byte, diskBytes)
	_, err = files.ReadAt(content, 0)
	require.NoError(t, errors.Join(err, files.Close()))
	return content
}
