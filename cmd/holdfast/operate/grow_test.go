package operate

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/daemon/daemontest"
)

func TestGrow(t *testing.T) { daemontest.Virtual(t, testGrow) }

func testGrow(t *testing.T) {
	p := daemontest.Start(t)
	p.A.ProtectDisk("db", "ha", 1<<20, 2<<20)
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	require.NoError(t, os.Truncate(p.A.Image("db"), 9<<20))
	require.NoError(t, os.Truncate(p.A.Image("db/xvdb"), 3<<20))
	out, _, code := holdfast(t, p.A.Socket, "grow", "db", "xvdb", "3M")
	require.Zero(t, code)
	require.Contains(t, out, "db is redundant at level ha")
	out, _, _ = holdfast(t, p.B.Socket, "status", "db")
	require.Contains(t, out, "xvda   1 MiB")
	require.Contains(t, out, "xvdb   3 MiB")
	_, _, code = holdfast(t, p.A.Socket, "grow", "db")
	require.Zero(t, code)
	out, _, _ = holdfast(t, p.B.Socket, "status", "db")
	require.Contains(t, out, "xvda   9 MiB")
	_, said, code := holdfast(t, p.A.Socket, "grow", "db")
	require.Equal(t, exitRefused, code)
	require.Contains(t, said, "Refused, nothing was changed: No disk of db has grown")
	for _, size := range []string{"256G", "5000G"} {
		require.Contains(t, isRefused(t, p.A, "grow", "db", "xvda", size), "can have 256 GiB in all")
	}
}

func TestSizes(t *testing.T) {
	for text, want := range map[string]uint64{"500M": 500 << 20, "20G": 20 << 30, "2t": 2 << 40, "": 0, "G": 0, "20": 0, "20GG": 0, "-1G": 0, "0G": 0, "99999999T": 0} {
		got, err := bytesOf(text)
		require.Equal(t, want, got, text)
		require.Equal(t, want == 0, err != nil, text)
	}
}
