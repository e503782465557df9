package daemon_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/nbd/nbdtest"
	"holdfast/xen/disk/sums"
	"holdfast/xen/testbed/daemontest"
)

const markedPieces = 8

// markedVM is a VM with the content of its disk and of its last backup.
type markedVM struct {
	*daemontest.Pool
	t               *testing.T
	guest           *nbdtest.Client
	content, backup []byte
	marks           []string
}

func newMarkedVM(t *testing.T, p *daemontest.Pool, level string) *markedVM {
	const size = markedPieces * disk.PieceBytes
	v := &markedVM{Pool: p, t: t, content: make([]byte, size), backup: make([]byte, size)}
	p.A.ProtectDisk("db", level, size)
	p.A.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == 1 && s.Vms[0].State == v1.VM_REDUNDANT })
	v.guest = dialDisk(t, p.A)
	for piece := range markedPieces {
		require.NoError(t, v.write(piece))
	}
	require.Equal(t, markedPieces, v.backUp(p.A, func() {}))
	require.Len(t, v.marks, 2)
	return v
}

func (v *markedVM) write(piece int) error {
	block := v.content[piece*disk.PieceBytes:][:sums.Block]
	block[0]++
	return errors.Join(v.guest.Write(int64(piece)*disk.PieceBytes, block), v.guest.Flush())
}

// backUp brings the backup up to date from a host's copy, and returns how many pieces it has read.
func (v *markedVM) backUp(m *daemontest.Member, afterMarks func()) (read int) {
	finish := m.Daemon.BeginMarks(v.t.Context(), "db")
	afterMarks()
	image, err := m.Daemon.TakeImage(v.t.Context(), "db")
	require.NoError(v.t, err)
	defer image.Close()
	for at := int64(0); at < int64(len(v.backup)); at += disk.PieceBytes {
		piece := v.backup[at:][:disk.PieceBytes]
		unchanged, err := image.Unchanged(v.marks, 0, at, []uint64{sums.Fingerprint(piece)})
		require.NoError(v.t, err)
		if !unchanged[0] {
			_, _, err = image.Next(0, at, piece)
			require.NoError(v.t, err)
			read++
		}
	}
	require.True(v.t, bytes.Equal(v.content, v.backup))
	v.marks = finish()
	return read
}

func TestMarksOutlastAChangeOfHost(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"ha", "ft"} {
		daemontest.RunVirtual(t, "failover at "+level, func(t *testing.T) {
			v := newMarkedVM(t, daemontest.Start(t), level)
			require.Zero(t, v.backUp(v.A, func() {}))
			require.NoError(t, v.write(3))
			time.Sleep(time.Second) // for a checkpoint
			v.A.PowerOff()
			v.B.Await(runsAloneOnB)
			require.Equal(t, 1, v.backUp(v.B, func() {}))
			require.Len(t, v.marks, 1)
		})
		daemontest.RunVirtual(t, "off at "+level, func(t *testing.T) {
			v := newMarkedVM(t, daemontest.Start(t), level)
			require.NoError(t, v.write(3))
			submit(t, v.A, &v1.DoRequest{Order: &v1.DoRequest_Stop{Stop: &v1.AboutVM{Vm: "db"}}})
			time.Sleep(time.Minute) // the homes close their copies
			require.Equal(t, 1, v.backUp(v.A, func() {}))
			require.Zero(t, v.backUp(v.B, func() {}))
			require.Zero(t, v.backUp(v.A, func() {}))
		})
	}
}

func TestNoMarkForACopyThatMissesWrites(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		v := newMarkedVM(t, daemontest.Start(t), "ha")
		v.backUp(v.A, func() {
			v.B.Stop()
			require.NoError(t, v.write(3))
			v.B.Start()
			v.A.Await(oneRedundantVM)
		})
		require.Len(t, v.marks, 1)
	})
}

// stallingDisks makes the writes to a copy's data wait for proceed, once stalls is set.
type stallingDisks struct {
	device.Opener
	stalls  atomic.Bool
	proceed chan struct{}
}

type stallingDisk struct {
	device.Device
	*stallingDisks
}

func (o *stallingDisks) Open(path string, size int64) (device.Device, error) {
	return o.open(o.Opener.Open, path, size)
}

func (o *stallingDisks) Create(path string, size int64) (device.Device, error) {
	return o.open(o.Opener.Create, path, size)
}

func (o *stallingDisks) open(open func(string, int64) (device.Device, error), path string, size int64) (device.Device, error) {
	d, err := open(path, size)
	if err != nil || size != markedPieces*disk.PieceBytes {
		return d, err
	}
	return stallingDisk{d, o}, nil
}

func (d stallingDisk) WriteAt(b []byte, at int64) (int, error) {
	if d.stalls.Load() {
		<-d.proceed
	}
	return d.Device.WriteAt(b, at)
}

// If the primary were lost now, the other copy would never get a write that the backup has.
func TestWriteOnItsWayCountsAsAChangeOfTheOtherCopy(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, disks := daemontest.Start(t), &stallingDisks{Opener: device.System, proceed: make(chan struct{})}
		restartWith(p.B, func() { p.B.Devices = disks })
		v, written := newMarkedVM(t, p, "ha"), make(chan error, 1)
		v.backUp(v.A, func() {
			disks.stalls.Store(true)
			go func() { written <- v.write(3) }()
			time.Sleep(10 * time.Millisecond) // of virtual time, so the write has got as far as it can
		})
		table, err := os.ReadFile(filepath.Join(p.B.Copies("db"), "changes"))
		pending := len(written) == 0
		close(disks.proceed)
		require.NoError(t, errors.Join(err, <-written))
		require.True(t, pending)
		require.Len(t, v.marks, 2)
		want := make([]byte, 4*markedPieces)
		want[4*3] = 2 // the period of the second backup
		require.Equal(t, want, table)
	})
}
