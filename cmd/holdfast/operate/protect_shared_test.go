package operate

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

func TestProtectSharedWarnsFirst(t *testing.T) {
	t.Parallel()
	var confirmed []string
	socket := (&scripted{
		status: &v1.StatusResponse{Vms: []*v1.VM{{Name: "db", Level: "restart", State: v1.VM_REDUNDANT}}},
		do: func(r *v1.DoRequest) (*v1.DoResponse, error) {
			if r.DryRun {
				return &v1.DoResponse{State: v1.DoResponse_POSSIBLE, Text: "a may reset itself."}, nil
			}
			confirmed = append(confirmed, r.GetProtectShared().GetVm(), r.Confirm)
			return &v1.DoResponse{State: v1.DoResponse_DONE}, nil
		},
	}).serve(t)
	_, said, code := holdfast(t, socket, "protect", "db", "restart", "--shared")
	require.Equal(t, exitUsage, code)
	require.Contains(t, said, "a may reset itself.")
	require.Empty(t, confirmed)

	_, _, code = holdfast(t, socket, "protect", "db", "restart", "--shared", "--confirm", "db")
	require.Zero(t, code)
	require.Equal(t, []string{"db", "db"}, confirmed)
}

func TestProtectSharedNeedsAWatchdog(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, config := daemontest.Start(t), filepath.Join(t.TempDir(), "db.cfg")
		require.NoError(t, os.WriteFile(config, []byte("name = 'db'\nmemory = 1\ndisk = [ '/dev/san/db,raw,xvda,rw' ]\n"), 0o600))
		_, said, code := holdfast(t, p.A.Socket, "protect", "db", "restart", "--shared", "--boot", "--from", config, "--confirm", "db")
		require.Equal(t, exitRefused, code)
		require.Contains(t, said, "a cannot run db on shared storage: its hypervisor has no watchdog")
	})
}
