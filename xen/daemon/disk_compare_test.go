package daemon_test

import (
	"bytes"
	"context"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// TestUnreadDataAreCompared: a byte changes on each copy where nobody reads. It is found, told and mended, and then the other host may be lost.
func TestUnreadDataAreCompared(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			compareUnread(t, level)
		})
	}
}

func compareUnread(t *testing.T, level string) {
	const size = 8<<20 + 512
	p := daemontest.Start(t)
	p.A.ProtectDisk("db", level, size)
	p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	c, err := daemontest.DialDisk(p.A.Disk("db"))
	require.NoError(t, err)
	written := make([]byte, size) // the rest is as the guest brought it
	copy(written, bytes.Repeat([]byte("it was so. "), 600_000)[:6<<20])
	for at := int64(0); at < 6<<20; at += 3 << 20 {
		require.NoError(t, c.Write(at, written[at:at+3<<20]))
	}
	require.NoError(t, c.Write(6<<20, written[6<<20:6<<20+4096]))
	require.NoError(t, c.Flush())

	a, b := p.A.Image("db"), filepath.Join(p.B.Copies("db"), "data")
	equal := func() bool { return equals(t, a, written) && equals(t, b, written) }
	require.Eventually(t, equal, time.Minute, 10*time.Millisecond)
	time.Sleep(15 * time.Second) // a round of the scrub, which gives the rest its checksums
	for _, place := range []struct {
		path string
		at   int64
	}{{b, 5_000_000}, {b, size - 100}, {a, 3_000_000}} {
		change(t, place.path, place.at)
	}
	require.Eventually(t, equal, time.Minute, 100*time.Millisecond)
	change(t, a, 6<<20+50_000) // the guest has written to the extent, but not there
	change(t, a, size-100)
	require.Eventually(t, equal, time.Minute, 100*time.Millisecond)

	var told map[string]int
	counts := func() []int {
		told = toldBy(t, p.A)
		return []int{told["damaged a"], told["damaged b"], told["differs a"], told["mended a"], told["mended b"]}
	}
	want := []int{1, 1, 0, 3, 2}
	require.Eventually(t, func() bool { return slices.Equal(want, counts()) }, time.Minute, 100*time.Millisecond, "the same words are said once")
	require.Zero(t, told["degraded a"]+told["degraded b"], "both copies stay in sync")
	scraped := httptest.NewRecorder()
	p.A.Monitor.ServeHTTP(scraped, httptest.NewRequest("GET", "/metrics", nil))
	require.Contains(t, scraped.Body.String(), `holdfast_vm_wrong_data_total{pool="plant",vm="db",host="b"} 2`)

	db := p.A.Status().Vms[0]
	require.NotNil(t, db.ComparedPercent)

	p.A.PowerOff()
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "b" && s.Vms[0].State == v1.VM_ONE_COPY })
	c, err = daemontest.DialDisk(p.B.Disk("db"))
	require.NoError(t, err)
	read := make([]byte, 3<<20)
	require.NoError(t, c.Read(4<<20, read))
	require.True(t, bytes.Equal(written[4<<20:7<<20], read))
}

// toldBy counts what a member has told, by kind and whom it is about.
func toldBy(t *testing.T, m *daemontest.Member) map[string]int {
	t.Helper()
	answer, err := daemontest.Client(m.Socket).Events(context.Background(), connect.NewRequest(&v1.EventsRequest{All: true}))
	require.NoError(t, err)
	told := map[string]int{}
	for _, event := range answer.Msg.Events {
		told[event.Kind+" "+event.Member]++
	}
	return told
}

// change changes a byte below Holdfast.
func change(t *testing.T, path string, at int64) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	require.NoError(t, err)
	defer f.Close()
	_, err = f.WriteAt([]byte{255}, at)
	require.NoError(t, err)
}

func equals(t *testing.T, path string, want []byte) bool {
	got, err := os.ReadFile(path)
	require.NoError(t, err)
	return bytes.Equal(want, got)
}
