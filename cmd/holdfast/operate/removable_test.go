package operate

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
	"holdfast/xen/testbed/daemontest"
)

// TestRemovable: the package is not taken from a host that has copies of VMs, nor from one that does not say whether it has.
func TestRemovable(t *testing.T) { daemontest.Virtual(t, testRemovable) }

func testRemovable(t *testing.T) {
	key, err := member.NewKey()
	require.NoError(t, err)
	state, none := t.TempDir(), filepath.Join(t.TempDir(), "none.sock")
	_, _, code := holdfast(t, none, "removable", "--state", state)
	require.Zero(t, code, "it is in no pool")
	require.NoError(t, (&member.Identity{Pool: "plant", ID: 2, Name: "b", Role: member.Host, Key: key, Founder: 1}).Write(state))
	_, errs, code := holdfast(t, none, "removable", "--state", state)
	require.Equal(t, exitRefused, code)
	require.Contains(t, errs, "systemctl start holdfastd")

	p := daemontest.Start(t)
	_, _, code = holdfast(t, p.B.Socket, "removable", "--state", state)
	require.Zero(t, code, "it has no copies")
	p.A.Protect("db", "ft")
	p.B.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == 1 })
	_, errs, code = holdfast(t, p.B.Socket, "removable", "--state", state)
	require.Equal(t, exitRefused, code)
	require.Contains(t, errs, "b has a copy of db. End its protection first: holdfast stop db, then holdfast forget db")
}
