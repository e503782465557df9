package daemon_test

import (
	"bytes"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device"
	"holdfast/xen/testbed/daemontest"
)

// countedReads counts the bytes that are read from one file.
type countedReads struct {
	device.Opener
	path  string
	bytes atomic.Int64
}

type countedReadData struct {
	device.Device
	bytes *atomic.Int64
}

func (c *countedReads) Open(path string, size int64) (device.Device, error) {
	d, err := c.Opener.Open(path, size)
	if err == nil && path == c.path {
		d = countedReadData{d, &c.bytes}
	}
	return d, err
}

func (d countedReadData) ReadAt(b []byte, at int64) (int, error) {
	d.bytes.Add(int64(len(b)))
	return d.Device.ReadAt(b, at)
}

// newSettledVM returns a cutVM whose last write has a durable checksum, which a power cut still voids.
func newSettledVM(t *testing.T) *cutVM {
	v := newCutVM(t, "ha")
	time.Sleep(90 * time.Second)
	c := dialDisk(t, v.A)
	require.NoError(t, c.Write(0, v.data[:blockBytes]))
	require.NoError(t, c.Flush())
	return v
}

// failOver cuts the power of a, and has the guest overwrite all of its data on b.
func (v *cutVM) failOver() {
	v.cut(v.A)
	v.W.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].State == v1.VM_ONE_COPY && s.Vms[0].RunsOn == "b" })
	copy(v.data, bytes.Repeat([]byte("on b"), checkedBytes/4))
	c := dialDisk(v.t, v.B)
	for at := 0; at < checkedBytes; at += blockBytes {
		require.NoError(v.t, c.Write(int64(at), v.data[at:][:blockBytes]))
	}
	require.NoError(v.t, c.Flush())
}

// resyncA returns what a has saved once it is in sync again. All voters are present.
func (v *cutVM) resyncA() map[string][]byte {
	v.A.PowerOn()
	v.settle()
	v.awaitIntact(v.a, v.b)
	v.requireNoToDo()
	saved, _ := v.savedOnA()
	return saved
}

// The device of a has a write that its folder for copies knows nothing of. The resync saves that, and none of the outdated blocks.
func TestResyncSavesUnrecordedWrites(t *testing.T) {
	t.Parallel()
	daemontest.RunVirtual(t, "after a power cut", func(t *testing.T) {
		v := newSettledVM(t)
		v.failOver()
		v.overwrite(v.a, rottenAt, newerBlock)
		require.Equal(t, map[string][]byte{"8192": newerBlock}, v.resyncA())
		v.awaitEvents(v.A, "writes-interrupted a")
	})
	daemontest.RunVirtual(t, "of zeros", func(t *testing.T) {
		v := newSettledVM(t)
		v.failOver()
		v.overwrite(v.a, rottenAt, make([]byte, blockBytes))
		require.Equal(t, map[string][]byte{"8192": make([]byte, blockBytes)}, v.resyncA())
	})
	daemontest.RunVirtual(t, "after a detected restore", func(t *testing.T) {
		const neverWrittenAt = 3 * checkedBytes
		v := newSettledVM(t)
		folder, image := v.A.Copies("db"), filepath.Join(t.TempDir(), "image")
		require.NoError(t, os.CopyFS(image, os.DirFS(folder)))
		for range 3 { // the guest goes on, so that the folder is recognized as old
			v.write(v.A, "db", checkedBytes, blockBytes)
			require.NoError(t, dialDisk(t, v.A).Flush())
			time.Sleep(15 * time.Second)
		}
		v.failOver()
		require.NoError(t, os.RemoveAll(folder))
		require.NoError(t, os.CopyFS(folder, os.DirFS(image)))
		v.overwrite(v.a, rottenAt, newerBlock)
		v.overwrite(v.a, neverWrittenAt, newerBlock)
		require.Equal(t, map[string][]byte{"8192": newerBlock, "6291456": newerBlock}, v.resyncA())
	})
}

// After a fail-over, the recovery stream overwrites the device of a. It saves the same blocks as a resync.
func TestStreamToAFormerHomeSavesUnrecordedWrites(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		v := newSettledVM(t)
		submit(t, v.A, addRecoveryOnC(0))
		v.A.Await(recoveryIsCurrent)
		require.NoError(t, dialDisk(t, v.A).Write(0, v.data[:blockBytes]))
		v.cut(v.A, v.B)
		time.Sleep(10 * time.Second)
		submit(t, v.W, &v1.DoRequest{Confirm: "a", Order: &v1.DoRequest_DeclareDead{DeclareDead: &v1.AboutMember{Member: "a"}}})
		v.C.Await(func(s *v1.StatusResponse) bool { return s.Majority })
		submit(t, v.C, &v1.DoRequest{
			Confirm: "db", Expect: v.C.Status().Vms[0].Revision, Order: &v1.DoRequest_FailOver{FailOver: &v1.AboutVM{Vm: "db"}},
		})
		v.awaitGuestOn(v.C)
		v.write(v.C, "db", 0, checkedBytes)
		v.overwrite(v.a, rottenAt, newerBlock)

		v.A.PowerOn()
		v.B.PowerOn()
		v.C.Await(recoveryIsCurrent)
		saved, _ := v.savedOnA()
		require.Equal(t, map[string][]byte{"8192": newerBlock}, saved)
		v.awaitEvents(v.A, "writes-interrupted a")
		v.C.AwaitToDo("CAN_FAIL_BACK", "db", "c")
	})
}

func TestOrdinaryResyncSavesNothingAndReadsOnce(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		v := newSettledVM(t)
		v.failOver()
		read := &countedReads{Opener: device.System, path: v.a}
		written := &countedWrites{Opener: read, path: v.a}
		v.A.Devices = written
		saved := v.resyncA()
		t.Logf("the target has read %d bytes, written %d, and saved %d blocks", read.bytes.Load(), written.bytes.Load(), len(saved))
		require.Empty(t, saved)
		require.LessOrEqual(t, read.bytes.Load(), written.bytes.Load()+checkedBytes/4, "recognizing the device takes some reads")
	})
}
