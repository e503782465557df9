package admission

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/guestconfig"
)

// A host needs no space for the disks that it has devices for, and what an older daemon does not report is no objection.
func TestDiskSpace(t *testing.T) {
	little, enough := int64(100<<20), int64(320<<20)
	disks := &hypervisor.Disks{Disk: hypervisor.Disk{Size: 200 << 20}, More: []hypervisor.Disk{{Size: 50 << 20}}}
	own := &hypervisor.Disks{Disk: hypervisor.Disk{Size: 200 << 20, Devices: map[model.NodeID]string{2: "/dev/vg/db"}}, More: disks.More}
	for name, c := range map[string]struct {
		disks *hypervisor.Disks
		room  *int64
		want  string
	}{
		"no disks":       {nil, &little, ""},
		"not known":      {disks, nil, ""},
		"enough":         {disks, &enough, ""},
		"too little":     {disks, &little, "b has 100 MiB free for disks, and the copy of db needs 250"},
		"devices for it": {own, &little, ""},
	} {
		t.Run(name, func(t *testing.T) {
			spec := &guestconfig.Spec{Definition: hypervisor.Definition{Name: "db", Disks: c.disks}}
			err := CheckDiskSpace(spec, Host{Machine: hypervisor.Machine{DiskRoom: c.room}, ID: 2, Name: "b", Answered: true})
			if c.want == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.want)
			}
		})
	}
}
