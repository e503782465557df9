package daemon_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// The members of daemontest have no disks.folder.
func TestDisksAreMirroredWithoutAConfiguredFolder(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.ProtectDisk("db", "ha", 1<<20)
		p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
		require.Len(t, p.W.Status().Vms[0].Disks, 1)
		require.FileExists(t, filepath.Join(p.B.Copies("db"), "data"))
	})
}

func TestVMThatWasProtectedWithoutItsDisksIsNotRedundant(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.Protect("db", "ha")
		require.NoError(t, p.A.Daemon.AppendConfig("db", "disk = [ '/dev/vg/db,raw,xvda,rw' ]\n"))
		p.W.AwaitToDo("UNMIRRORED_DISKS", "db", "")
		require.False(t, p.W.Status().Redundant)
		require.Equal(t, "db has disks that are not mirrored.", p.W.Status().Vms[0].Risk)
	})
}
