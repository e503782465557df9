package daemon_test

import (
	"bytes"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// checkedVM is a VM with a disk full of data. Its scrub takes a week, unless a test asks for a short one.
type checkedVM struct {
	*shippedVM
	data    []byte
	a, b, c string // the files of the copies
}

func newCheckedVM(t *testing.T, level string, scrub time.Duration) *checkedVM {
	return newLargerCheckedVM(t, level, scrub, checkedBytes)
}

// checkedBytes is how much of its disk a checkedVM has written.
const checkedBytes = 2 << 20

func newLargerCheckedVM(t *testing.T, level string, scrub time.Duration, size int64) *checkedVM {
	p := daemontest.Start(t)
	v := &checkedVM{shippedVM: &shippedVM{Pool: p, t: t, C: p.JoinRemote("c")}, data: make([]byte, size)}
	v.disks = map[string][]byte{"db": v.data}
	for _, m := range []*daemontest.Member{v.A, v.B, v.C} {
		m.Stop()
		m.Scrub = scrub
		m.Start()
	}
	time.Sleep(10 * time.Second)
	v.A.ProtectDisk("db", level, size)
	v.awaitRunning()
	v.write(v.A, "db", 0, checkedBytes)
	require.NoError(t, dialDisk(t, v.A).Flush())
	time.Sleep(3 * time.Second) // at level ft, for the checkpoint
	v.a, v.b, v.c = v.A.Image("db"), filepath.Join(v.B.Copies("db"), "data"), filepath.Join(v.C.Copies("db"), "data")
	return v
}

const week = 7 * 24 * time.Hour

func (v *checkedVM) awaitRunning() {
	v.A.Await(func(s *v1.StatusResponse) bool {
		return len(s.Vms) == 1 && (s.Vms[0].State == v1.VM_REDUNDANT || s.Vms[0].State == v1.VM_UNPROTECTED)
	})
}

func (v *checkedVM) eventually(what string, holds func() bool) {
	v.t.Helper()
	require.Eventually(v.t, holds, time.Minute, 200*time.Millisecond, what)
}

func (v *checkedVM) awaitIntact(paths ...string) {
	v.t.Helper()
	for _, path := range paths {
		v.eventually(path, func() bool { return equals(v.t, path, v.data) })
	}
}

func (v *checkedVM) awaitEvents(m *daemontest.Member, events ...string) {
	v.t.Helper()
	for _, event := range events {
		v.eventually(event, func() bool { return toldBy(v.t, m)[event] > 0 })
	}
}

func (v *checkedVM) awaitChecksums(m *daemontest.Member) {
	v.t.Helper()
	v.eventually("the checksums on "+m.Name(), func() bool {
		table, err := os.ReadFile(filepath.Join(m.Copies("db"), "sums"))
		return err == nil && !bytes.Contains(table, make([]byte, 4))
	})
}

// dropChecksums leaves the copies of some hosts as an earlier release would, and calls meanwhile while their daemons are down.
func (v *checkedVM) dropChecksums(meanwhile func(), hosts ...*daemontest.Member) {
	v.B.Stop() // the resync empties the write intent, so that the next one copies nothing
	v.B.Start()
	time.Sleep(15 * time.Second)
	v.B.Stop()
	v.A.Stop()
	for _, m := range hosts {
		require.NoError(v.t, os.WriteFile(filepath.Join(m.Copies("db"), "sums"), make([]byte, len(v.data)/1024), 0o600))
		require.NoError(v.t, os.RemoveAll(filepath.Join(m.Copies("db"), "scrub")))
	}
	meanwhile()
	v.A.Start()
	v.B.Start()
}

func TestMissingChecksumsAreFilledIn(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"ha", "ft"} {
		daemontest.RunVirtual(t, "a block is bad already at "+level, func(t *testing.T) {
			v := newCheckedVM(t, level, week)
			v.dropChecksums(func() { change(t, v.a, 5000) }, v.A)
			v.awaitChecksums(v.A)
			v.awaitEvents(v.A, "differs a", "mended a")
			v.awaitIntact(v.a, v.b)
		})
	}
	daemontest.RunVirtual(t, "on the secondary", func(t *testing.T) {
		v := newCheckedVM(t, "ha", week)
		v.dropChecksums(func() {}, v.B)
		v.awaitChecksums(v.B)
	})
	daemontest.RunVirtual(t, "on the only copy", func(t *testing.T) {
		v := newCheckedVM(t, "none", week)
		v.dropChecksums(func() {}, v.A)
		v.awaitChecksums(v.A)
		change(t, v.a, 5000)
		require.Error(t, dialDisk(t, v.A).Read(4096, make([]byte, 4096)))
		v.awaitEvents(v.A, "bad-blocks a")
	})
	daemontest.RunVirtual(t, "both versions are kept", func(t *testing.T) {
		v := newCheckedVM(t, "ha", week)
		v.dropChecksums(func() { change(t, v.a, 5000) }, v.A, v.B)
		v.awaitEvents(v.B, "versions-kept b")
		kept, err := filepath.Glob(filepath.Join(v.B.Copies(".differing"), "db-xvda-4096-*"))
		require.NoError(t, err)
		require.Len(t, kept, 1)
		require.True(t, equals(t, kept[0], v.data[4096:8192]))
		v.data[5000] = 255
		v.awaitIntact(v.a, v.b)
	})
}

func TestBadBlocksAreRepaired(t *testing.T) {
	t.Parallel()
	daemontest.RunVirtual(t, "by a read", func(t *testing.T) {
		v := newCheckedVM(t, "ha", week)
		change(t, v.a, 5000)
		v.requireDisks(v.A)
		v.awaitEvents(v.A, "damaged a", "mended a")
		scraped := httptest.NewRecorder()
		v.A.Monitor.ServeHTTP(scraped, httptest.NewRequest("GET", "/metrics", nil))
		require.Contains(t, scraped.Body.String(), `holdfast_vm_repairs_total{pool="plant",vm="db",host="a"} 1`)
	})
	daemontest.RunVirtual(t, "in one extent of both copies", func(t *testing.T) {
		v := newCheckedVM(t, "ha", 10*time.Second)
		change(t, v.a, 5000)
		change(t, v.b, 50_000)
		v.awaitEvents(v.A, "mended a", "mended b")
		v.awaitIntact(v.a, v.b)
		require.Zero(t, toldBy(t, v.A)["unmended a"])
	})
	daemontest.RunVirtual(t, "in and from the recovery copy", func(t *testing.T) {
		v := newCheckedVM(t, "ha", 10*time.Second)
		submit(t, v.A, addRecoveryOnC(0))
		v.A.Await(recoveryIsCurrent)
		change(t, v.c, 5000)
		v.awaitEvents(v.C, "bad-blocks c", "blocks-repaired c")
		v.awaitIntact(v.c)

		change(t, v.c, 5000)
		v.write(v.A, "db", 7680, 512) // now no host has the block with the recorded checksum
		v.awaitIntact(v.c)

		change(t, v.a, 50_000)
		change(t, v.b, 50_000)
		v.awaitIntact(v.a, v.b)
		v.eventually("all copies are verified", func() bool {
			copies := v.W.Status().Vms[0].Copies
			return len(copies) == 3 && !slices.ContainsFunc(copies, func(c *v1.DiskCopy) bool { return c.Verified == nil })
		})
	})
}
