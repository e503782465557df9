package xlcfg

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNeededGrantFrames(t *testing.T) {
	for _, c := range []struct {
		settings    string
		disks, nics int
		want        uint64
	}{
		{"vcpus = 4", 7, 1, 0},
		{"vcpus = 4", 8, 1, 128},
		{"vcpus = 64", 6, 1, 0},
		{"vcpus = 8", 1, 8, 128},
		{"vcpus = 1", 30, 1, 0},
		{"vcpus = 1; maxvcpus = 4", 8, 1, 128},
		{"vcpus = 4", 16, 1, 256},
		{"vcpus = 8", 32, 8, 256},
		{"vcpus = 8; max_grant_frames = 256", 32, 8, 0},
		{"vcpus = 4; max_grant_frames = 128", 16, 1, 256},
		{"vcpus = 4; max_grant_frames = 72", 8, 1, 0},
		{"vcpus = 4; max_grant_frames = 32", 5, 1, 0},
		{"vcpus = 4; xen_platform_pci = 0", 8, 1, 0},
	} {
		text := "type = 'hvm'\ndisk = [ ',raw,hdd,cdrom' ]\n" + c.settings
		for i := range c.disks {
			text = AppendToList(text, "disk", fmt.Sprintf("/disk%d,raw,d%[1]d,rw", i))
		}
		for range c.nics {
			text = AppendToList(text, "vif", "bridge=xenbr0")
		}
		config, err := Parse(text)
		require.NoError(t, err)
		require.Equal(t, c.want, config.NeededGrantFrames(), "%+v", c)
	}
}
