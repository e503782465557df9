package daemon_test

import (
	"bytes"
	"cmp"
	"errors"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/nbd/nbdtest"
	"holdfast/xen/testbed/daemontest"
)

// TestDisksSurviveTheirHost: what a guest has written and flushed is there when its host is gone, on each of its disks, to the last sector.
func TestDisksSurviveTheirHost(t *testing.T) { daemontest.Virtual(t, testDisksSurviveTheirHost) }

func testDisksSurviveTheirHost(t *testing.T) {
	p := daemontest.Start(t)
	sizes := map[string]int64{"db": 8<<20 + 512, "db/xvdb": 3 << 20, "db/xvdc": 70_144}
	p.A.ProtectDisk("db", "ha", sizes["db"], sizes["db/xvdb"], sizes["db/xvdc"])
	p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	written := map[string][]byte{}
	for name, size := range sizes {
		c, err := daemontest.DialDisk(p.A.Disk(name))
		require.NoError(t, err)
		written[name] = bytes.Repeat([]byte(name+" has this. "), int(size))[:size]
		for at := int64(0); at < size; at += 3 << 20 {
			require.NoError(t, c.Write(at, written[name][at:min(size, at+3<<20)]))
		}
		require.NoError(t, c.Flush())
		require.ErrorIs(t, c.Write(size, make([]byte, 512)), syscall.ENOSPC, "the next disk begins behind it")
	}
	p.A.PowerOff()
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "b" && s.Vms[0].State == v1.VM_ONE_COPY })
	for name, size := range sizes {
		c, err := daemontest.DialDisk(p.B.Disk(name))
		require.NoError(t, err)
		read := make([]byte, size)
		for at := int64(0); at < size; at += 3 << 20 {
			require.NoError(t, c.Read(at, read[at:min(size, at+3<<20)]))
		}
		require.True(t, bytes.Equal(written[name], read), name)
	}
	p.A.PowerOn()
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
}

// mirrored protects a guest db on a at level ha, and returns a client of its disk.
func mirrored(t *testing.T, p *daemontest.Pool) *nbdtest.Client {
	p.A.ProtectDisk("db", "ha", 8<<20)
	p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	c, err := daemontest.DialDisk(p.A.Disk("db"))
	require.NoError(t, err)
	return c
}

// TestWrongDataAreMended: a disk that returns something else than was written there is found out, the other copy answers, and the block is right again.
func TestWrongDataAreMended(t *testing.T) { daemontest.Virtual(t, testWrongDataAreMended) }

func testWrongDataAreMended(t *testing.T) {
	p := daemontest.Start(t)
	c := mirrored(t, p)
	written, read := bytes.Repeat([]byte("answer"), 2048), make([]byte, 12288)
	require.NoError(t, c.Write(0, written))
	f, err := os.OpenFile(p.A.Image("db"), os.O_RDWR, 0)
	require.NoError(t, err)
	defer f.Close()
	_, err = f.WriteAt([]byte("Answer"), 6000)
	require.NoError(t, err)
	require.NoError(t, c.Read(0, read))
	require.Equal(t, written, read)
	require.Eventually(t, func() bool {
		_, err := f.ReadAt(read, 0)
		return err == nil && bytes.Equal(written, read)
	}, 10*time.Second, time.Millisecond, "it is mended")
}

// TestBrokenCopyIsTold: a VM goes on by way of the other host when the disk of its own one fails. Until that is mended people are told what to do, and that
// the other host is the one that may not fail.
func TestBrokenCopyIsTold(t *testing.T) {
	t.Parallel()
	p := daemontest.StartProcesses(t)
	c := mirrored(t, p)
	p.A.Fault("write data")
	const told = "the copy of db on a cannot be used: input/output error. Resync starts automatically once that is repaired."
	const retired = "the disk of db on a failed too often and is out of service. Repair it, then run: holdfast clear" // on a busy machine that comes first
	var item *v1.ToDo
	p.A.Await(func(s *v1.StatusResponse) bool {
		require.NoError(t, c.Write(0, make([]byte, 4096))) // again and again: the fault may come after the first one
		item = cmp.Or(daemontest.FindToDo(s, "COPY_UNUSABLE", "db", "a"), daemontest.FindToDo(s, "OUT_OF_SERVICE", "db", "a"))
		return item != nil && s.Summary == "If b fails now, db stops until b is back."
	})
	require.Contains(t, []string{told, retired}, item.Text)
	p.A.Heal()
	p.A.Clear() // it may have failed so often that it is out of service
	p.A.Await(func(s *v1.StatusResponse) bool {
		return s.Redundant && daemontest.FindToDo(s, "COPY_UNUSABLE", "db", "a") == nil
	})
}

// TestHangingDiskHoldsUpNobody: while the disk of its host does not answer, the guest is served from the other copy, also what it asks for one thing after the other.
func TestHangingDiskHoldsUpNobody(t *testing.T) {
	t.Parallel()
	p := daemontest.StartProcesses(t)
	c := mirrored(t, p)
	require.NoError(t, c.Write(0, make([]byte, 4096)))
	p.A.Fault("hang data")
	defer p.A.Heal()
	answers := make(chan error)
	for i := range int64(3) {
		time.Sleep(100 * time.Millisecond) // each comes alone
		go func() { answers <- c.Write(4096*i, make([]byte, 4096)) }()
	}
	for range 3 {
		select {
		case err := <-answers:
			require.NoError(t, err)
		case <-time.After(time.Minute):
			require.Fail(t, "the disk that hangs holds up the guest")
		}
	}
}

// TestFailedFlushEndsTheGuest: no guest is told that its flush failed, because Linux would take that for a disk without a cache.
func TestFailedFlushEndsTheGuest(t *testing.T) {
	t.Parallel()
	p := daemontest.StartProcesses(t)
	p.A.ProtectDisk("db", "none", 1<<20)
	p.A.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == 1 && s.Vms[0].State == v1.VM_UNPROTECTED })
	c, err := daemontest.DialDisk(p.A.Disk("db"))
	require.NoError(t, err)
	flushed := bytes.Repeat([]byte{7}, 4096)
	require.NoError(t, errors.Join(c.Write(0, flushed), c.Flush(), c.Write(4096, flushed)))
	p.A.Fault("write data")
	require.Eventually(t, func() bool { return errors.Is(c.Write(8192, flushed), syscall.EIO) }, time.Minute, time.Millisecond, "a write may fail")
	require.ErrorContains(t, c.Flush(), "the connection to the disk ended")
	p.A.Heal()
	read := make([]byte, 4096)
	require.Eventually(t, func() bool {
		c, err := daemontest.DialDisk(p.A.Disk("db"))
		return err == nil && errors.Join(c.Read(0, read), c.Flush(), c.Close()) == nil
	}, time.Minute, 10*time.Millisecond, "it boots anew")
	require.Equal(t, flushed, read)
	require.Equal(t, 1, toldBy(t, p.A)["flush-failed a"])
}
