package daemon_test

import (
	"bytes"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// TestDeviceModelIsTheClient: a guest with emulated disks is taken in through the kernel. From its next start it has a door, which outlives daemons
// and not the guest.
func TestDeviceModelIsTheClient(t *testing.T) {
	t.Parallel()
	p := daemontest.Start(t)
	a, b := noteWay(p.A), noteWay(p.B)
	p.A.Settings = "type = 'hvm'\nxen_platform_pci = 0\n"
	p.A.ProtectDisk("db", "ha", 1<<20)
	p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	a.hears(t, "attach db", "below db", "step in /dev/of/db")

	p.A.PowerOff()
	runs := func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "b" && s.Vms[0].State == v1.VM_ONE_COPY }
	p.B.Await(runs)
	door := func() string {
		found := regexp.MustCompile(`"format=raw,vdev=xvda,access=rw,backendtype=qdisk,target=nbd:unix:([^,]+),`).FindStringSubmatch(p.B.Host.Config("db"))
		if found == nil {
			return ""
		}
		return found[1]
	}
	first, written := door(), bytes.Repeat([]byte{7}, 4096)
	c, err := daemontest.DialDisk(first)
	require.NoError(t, err)
	require.NoError(t, c.Write(0, written))

	p.B.Stop()
	p.B.Start()
	require.Eventually(t, func() bool {
		c, err = daemontest.DialDisk(first)
		return err == nil
	}, 10*time.Second, time.Millisecond)
	read := make([]byte, len(written))
	require.NoError(t, c.Read(0, read))
	require.Equal(t, written, read)
	require.NotContains(t, b.told(), "attach db", "the kernel has no part in it")

	guest, err := p.B.Host.Find("db")
	require.NoError(t, err)
	require.NoError(t, guest.Destroy(t.Context()))
	require.Eventually(t, func() bool { return door() != "" && door() != first }, time.Minute, 10*time.Millisecond)
	doors, err := filepath.Glob(p.B.Disk("db") + "#*")
	require.NoError(t, err)
	require.Equal(t, []string{door()}, doors)
}
