package notify_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
	"holdfast/xen/testbed/daemontest"
)

func TestFullDestinationRaisesAnAlert(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		folder := t.TempDir()
		if err := unix.Mount("none", folder, "tmpfs", 0, "size=1m"); err != nil {
			t.Skipf("only root can mount a file system: %v", err)
		}
		t.Cleanup(func() { require.NoError(t, unix.Unmount(folder, unix.MNT_DETACH)) })
		filler := filepath.Join(folder, "filler")
		require.NoError(t, os.WriteFile(filler, make([]byte, 1<<20), 0o600))

		p := startPool(t, "alert.after=20s")
		p.A.Stop()
		p.A.Backups = member.Destinations{"nas": {Folder: folder}}
		p.A.Start()
		p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
		p.A.ProtectDisk("db", "ha", 64<<10)
		p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
		done(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Set{Set: &v1.Set{Name: "db", Policy: map[string]string{"backup-to": "nas"}}}})
		p.after(32, "w: [plant] WARNING: the backup of db fails")

		require.NoError(t, os.Remove(filler))
		p.after(120, "w: [plant] RESOLVED: the backup of db fails")
	})
}
