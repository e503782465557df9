package notify_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

func TestDegradedRAIDRaisesAnAlert(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		root := t.TempDir()
		setMissing := func(array, disks string) {
			dir := filepath.Join(root, "sys/block", array, "md")
			require.NoError(t, os.MkdirAll(dir, 0o700))
			require.NoError(t, os.WriteFile(dir+"/next", []byte(disks+"\n"), 0o600))
			require.NoError(t, os.Rename(dir+"/next", dir+"/degraded"))
		}
		setMissing("md126", "0")
		p := startPool(t)
		p.B.Stop()
		p.B.SystemRoot = root
		p.B.Start()
		p.B.Await(func(s *v1.StatusResponse) bool { return s.Redundant })

		setMissing("md127", "1")
		p.after(40, "w: [plant] WARNING: the software RAID on b is degraded")
		require.Contains(t, p.A.AwaitToDo("RAID_DEGRADED", "", "b").Text, "lacks a disk in md127.")

		setMissing("md127", "0")
		p.after(90, "w: [plant] RESOLVED: the software RAID on b is degraded")
	})
}
