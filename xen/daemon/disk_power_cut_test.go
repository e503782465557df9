package daemon_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device"
	"holdfast/xen/testbed/daemontest"
)

const (
	blockBytes = 4096
	// rottenAt is in a block that was written long ago, in the extent that the guest writes to just before the cut.
	rottenAt = 2 * blockBytes
)

// cutVM is a checkedVM whose first extent has no valid checksums once its hosts lose power.
type cutVM struct{ *checkedVM }

func newCutVM(t *testing.T, level string) *cutVM {
	v := &cutVM{checkedVM: newLargerCheckedVM(t, level, week, 4*checkedBytes)}
	time.Sleep(90 * time.Second) // the checksums are secured
	v.write(v.A, "db", 0, blockBytes)
	require.NoError(t, dialDisk(t, v.A).Flush())
	time.Sleep(time.Second) // at level ft, for the checkpoint
	return v
}

// cut switches hosts off, and takes back what their daemons write as they end.
func (v *cutVM) cut(hosts ...*daemontest.Member) {
	files := map[string][]byte{}
	for _, m := range hosts {
		require.NoError(v.t, filepath.WalkDir(filepath.Dir(m.Copies("")), func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Type().IsRegular() && filepath.Ext(path) != ".checksums" {
				files[path], err = os.ReadFile(path)
			}
			return err
		}))
	}
	for _, m := range hosts {
		m.PowerOff()
	}
	for path, content := range files {
		require.NoError(v.t, os.WriteFile(path, content, 0o600))
	}
}

func (v *cutVM) overwrite(path string, at int64, data []byte) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	require.NoError(v.t, err)
	defer f.Close()
	_, err = f.WriteAt(data, at)
	require.NoError(v.t, err)
}

func (v *cutVM) rot() { v.overwrite(v.a, rottenAt+100, []byte("rot")) }

// read returns a block as soon as the guest runs on a.
func (v *cutVM) read(at int64) []byte {
	block := make([]byte, blockBytes)
	require.Eventually(v.t, func() bool {
		c, err := daemontest.DialDisk(v.A.Disk("db"))
		if err != nil {
			return false
		}
		defer c.Close()
		return c.Read(at, block) == nil
	}, time.Minute, time.Millisecond)
	return block
}

// settle waits until the pool is redundant, and has had the time to raise its to-dos.
func (v *cutVM) settle() {
	v.awaitRunning()
	time.Sleep(30 * time.Second)
}

func (v *cutVM) requireNoToDo() {
	v.t.Helper()
	s := v.W.Status()
	require.True(v.t, s.Redundant)
	require.Empty(v.t, s.ToDoItems)
}

// requireKept demands one file on a with the version of a block, and returns its path.
func (v *cutVM) requireKept(offset string, want []byte) string {
	v.t.Helper()
	kept, err := filepath.Glob(filepath.Join(v.A.Copies(".differing"), "db-xvda-"+offset+"-*"))
	require.NoError(v.t, err)
	require.Len(v.t, kept, 1)
	require.True(v.t, equals(v.t, kept[0], want))
	return kept[0]
}

// requireToDo follows a resync that could not judge the rotten block.
func (v *cutVM) requireToDo() {
	v.t.Helper()
	path := v.requireKept("8192", v.data[rottenAt:][:blockBytes])
	require.Contains(v.t, v.W.AwaitToDo("VERSIONS_KEPT", "db", "a").Text, path)
	v.awaitEvents(v.A, "versions-kept a")
	require.NoError(v.t, os.Remove(path))
	v.settle()
	v.requireNoToDo()
}

func TestRotNearPowerCut(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"restart", "ha"} {
		daemontest.RunVirtual(t, "the good version wins at "+level, func(t *testing.T) {
			v := newCutVM(t, level)
			v.cut(v.A, v.B)
			v.overwrite(v.a, rottenAt, bytes.Repeat([]byte("rot!"), blockBytes/4))
			v.A.PowerOn()
			v.B.PowerOn()
			require.Equal(t, v.data[rottenAt:][:blockBytes], v.read(rottenAt))
			v.settle()
			v.requireDisks(v.A)
			v.awaitIntact(v.a, v.b)
			v.awaitEvents(v.A, "writes-interrupted a")
			v.requireNoToDo()
		})
	}
	daemontest.RunVirtual(t, "it wins when its host returns late", func(t *testing.T) {
		v := newCutVM(t, "ha")
		v.cut(v.A, v.B)
		v.rot()
		v.A.PowerOn()
		v.read(0)
		v.write(v.A, "db", 0, 512)
		time.Sleep(2 * time.Minute) // the only copy gets its checksums
		v.B.PowerOn()
		v.settle()
		v.awaitIntact(v.a, v.b)
		v.requireDisks(v.A)
		v.requireNoToDo()
	})
	daemontest.RunVirtual(t, "it is kept at ft", func(t *testing.T) {
		v := newCutVM(t, "ft")
		v.cut(v.A, v.B)
		v.rot()
		v.A.PowerOn()
		v.B.PowerOn()
		v.settle()
		v.requireToDo()
	})
	daemontest.RunVirtual(t, "it is kept if the guest has read the other", func(t *testing.T) {
		v := newCutVM(t, "ha")
		v.cut(v.A, v.B)
		v.rot()
		v.A.PowerOn()
		seen := v.read(rottenAt)
		v.B.PowerOn()
		v.settle()
		require.Equal(t, seen, v.read(rottenAt))
		v.requireToDo()
	})
	daemontest.RunVirtual(t, "it is kept after a second cut", func(t *testing.T) {
		v := newCutVM(t, "ha")
		v.cut(v.A, v.B)
		v.rot()
		v.A.PowerOn()
		v.read(0)
		time.Sleep(2 * time.Minute)
		v.cut(v.A)
		v.A.PowerOn()
		v.read(0)
		v.B.PowerOn()
		v.settle()
		v.requireToDo()
	})
}

// A write that only one copy has acknowledged contradicts its hint too, and the other copy has the version that the hint vouches for.
func TestHintsBringBackNoOldVersion(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		v := newCutVM(t, "ha")
		v.cut(v.B)
		v.A.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].State == v1.VM_ONE_COPY })
		v.data[rottenAt] ^= 1
		c := dialDisk(t, v.A)
		require.NoError(t, c.Write(rottenAt, v.data[rottenAt:][:blockBytes]))
		require.NoError(t, c.Flush())
		v.cut(v.A)
		v.B.PowerOn()
		v.A.PowerOn()
		require.Equal(t, v.data[rottenAt:][:blockBytes], v.read(rottenAt))
		v.settle()
		v.awaitIntact(v.a, v.b)
		v.requireNoToDo()
	})
}

// countedWrites counts the bytes that are written to one file.
type countedWrites struct {
	device.Opener
	path  string
	bytes atomic.Int64
}

type countedData struct {
	device.Device
	bytes *atomic.Int64
}

func (c *countedWrites) wrap(path string, d device.Device, err error) (device.Device, error) {
	if err == nil && path == c.path {
		d = countedData{d, &c.bytes}
	}
	return d, err
}

func (c *countedWrites) Open(path string, size int64) (device.Device, error) {
	d, err := c.Opener.Open(path, size)
	return c.wrap(path, d, err)
}

func (c *countedWrites) Create(path string, size int64) (device.Device, error) {
	d, err := c.Opener.Create(path, size)
	return c.wrap(path, d, err)
}

func (d countedData) WriteAt(b []byte, at int64) (int, error) {
	d.bytes.Add(int64(len(b)))
	return d.Device.WriteAt(b, at)
}

// An ordinary power cut interrupts a write, which only a has. The resync copies the extents in the write intent, as it would without hints.
func TestOrdinaryPowerCutNeedsNoOperator(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"ha", "ft"} {
		for _, hosts := range []string{"a", "b", "a and b"} {
			daemontest.RunVirtual(t, hosts+" at "+level, func(t *testing.T) {
				v := newCutVM(t, level)
				cut := map[string][]*daemontest.Member{"a": {v.A}, "b": {v.B}, "a and b": {v.A, v.B}}[hosts]
				v.cut(cut...)
				if hosts != "b" {
					v.overwrite(v.a, rottenAt, bytes.Repeat([]byte("new!"), blockBytes/4))
				}
				if len(cut) == 1 {
					v.W.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].State == v1.VM_ONE_COPY })
				}
				target, path := v.B, v.b
				if hosts == "a" {
					target, path = v.A, v.a
				}
				written := &countedWrites{Opener: device.System, path: path}
				target.Devices = written
				for _, m := range cut {
					m.PowerOn()
				}
				v.settle()
				v.requireNoToDo()
				require.Zero(t, toldBy(t, v.A)["versions-kept a"]+toldBy(t, v.B)["versions-kept b"])
				require.LessOrEqual(t, written.bytes.Load(), int64(checkedBytes+blockBytes), "a write check adds a sector")
				requireStored(t, v.a, 0, v.data[:blockBytes])
				onA, err := os.ReadFile(v.a)
				require.NoError(t, err)
				require.True(t, equals(t, v.b, onA))
			})
		}
	}
}

// savedOnA returns all the versions that a has saved, also in archives.
func (v *cutVM) savedOnA() (versions map[string][]byte, files int) {
	paths, err := filepath.Glob(filepath.Join(v.A.Copies(".differing"), "*"))
	require.NoError(v.t, err)
	versions = map[string][]byte{}
	offsetIn := func(name string) string { return strings.Split(filepath.Base(name), "-")[2] }
	for _, path := range paths {
		content, err := os.ReadFile(path)
		require.NoError(v.t, err)
		if !strings.HasSuffix(path, ".tar.gz") {
			versions[offsetIn(path)] = content
			continue
		}
		unpacked, err := gzip.NewReader(bytes.NewReader(content))
		require.NoError(v.t, err)
		archive := tar.NewReader(unpacked)
		for header, err := archive.Next(); !errors.Is(err, io.EOF); header, err = archive.Next() {
			require.NoError(v.t, err)
			versions[offsetIn(header.Name)], err = io.ReadAll(archive)
			require.NoError(v.t, err)
		}
	}
	return versions, len(paths)
}

// slowReads delays each read of one file.
type slowReads struct {
	device.Opener
	path string
}

type slowlyReadData struct{ device.Device }

func (s slowReads) Open(path string, size int64) (device.Device, error) {
	d, err := s.Opener.Open(path, size)
	if err == nil && path == s.path {
		d = slowlyReadData{d}
	}
	return d, err
}

func (s slowReads) Create(path string, size int64) (device.Device, error) {
	d, err := s.Opener.Create(path, size)
	if err == nil && path == s.path {
		d = slowlyReadData{d}
	}
	return d, err
}

func (d slowlyReadData) ReadAt(b []byte, at int64) (int, error) {
	time.Sleep(400 * time.Millisecond)
	return d.Device.ReadAt(b, at)
}

// Hundreds of blocks go bad as a whole, so that nothing sets them apart from interrupted writes.
func TestLargeDamageNearPowerCut(t *testing.T) {
	t.Parallel()
	const damaged, extentBytes = checkedBytes, 64 << 10
	damage := func(v *cutVM, spared int) { // that many bytes of each extent stay intact
		for at := 0; at < damaged; at += extentBytes {
			v.overwrite(v.a, int64(at+spared), bytes.Repeat([]byte("rot!"), (extentBytes-spared)/4))
		}
	}
	begin := func(t *testing.T, level string) *cutVM {
		v := newCutVM(t, level)
		for at := 0; at < damaged; at += extentBytes {
			v.write(v.A, "db", at, blockBytes) // so that the cut voids the checksums of each extent
		}
		require.NoError(t, dialDisk(t, v.A).Flush())
		time.Sleep(time.Second)
		return v
	}
	requireSaved := func(v *cutVM) {
		versions, files := v.savedOnA()
		for at := 0; at < damaged; at += blockBytes {
			require.True(v.t, bytes.Equal(v.data[at:][:blockBytes], versions[strconv.Itoa(at)]), "the block at %d is lost", at)
		}
		require.LessOrEqual(v.t, files, damaged/extentBytes, "each file takes flushes")
		v.requireNoToDo()
	}
	for name, devices := range map[string]func(*cutVM) device.Opener{
		"it is repaired":                  func(*cutVM) device.Opener { return device.System },
		"it is repaired from a slow disk": func(v *cutVM) device.Opener { return slowReads{device.System, v.b} },
	} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			v := begin(t, "ha")
			v.cut(v.A, v.B)
			damage(v, blockBytes) // the last writes have no hint yet, so they could only be saved
			v.B.Devices = devices(v)
			v.A.PowerOn()
			v.B.PowerOn()
			v.settle()
			v.awaitIntact(v.a, v.b)
			v.requireNoToDo()
		})
	}
	daemontest.RunVirtual(t, "a hole is repaired", func(t *testing.T) {
		v := begin(t, "ha")
		v.cut(v.A, v.B)
		require.NoError(t, os.Truncate(v.a, damaged-extentBytes))
		require.NoError(t, os.Truncate(v.a, int64(len(v.data))))
		v.A.PowerOn()
		v.read(damaged - extentBytes) // from now on the extent has only hints
		v.B.PowerOn()
		v.settle()
		require.Equal(t, v.data[damaged-blockBytes:damaged], v.read(damaged-blockBytes))
	})
	daemontest.RunVirtual(t, "it is saved at ft", func(t *testing.T) {
		v := begin(t, "ft")
		v.cut(v.A, v.B)
		damage(v, 0)
		v.A.PowerOn()
		v.B.PowerOn()
		v.settle()
		requireSaved(v)
	})
	daemontest.RunVirtual(t, "it is saved from an outdated copy", func(t *testing.T) {
		v := begin(t, "ha")
		v.cut(v.B)
		v.A.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].State == v1.VM_ONE_COPY })
		v.write(v.A, "db", 0, blockBytes)
		v.cut(v.A)
		damage(v, 0)
		v.A.PowerOn()
		v.B.PowerOn()
		v.settle()
		requireSaved(v)
	})
}
