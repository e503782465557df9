package guestconfig

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRelocate(t *testing.T) {
	const stored = `name = "db"; uuid = "6f1c2a34-0b5d-4e6f-8a7b-9c0d1e2f3a4b"
vif = [ "mac=00:16:3e:00:00:01,bridge=br7" ]
disk = [ "/iso,raw,hdc,cdrom", "vdev=xvda,no-discard,target=/dev/vg/db" ]`
	tools, to := XL(nil), []Disk{{Name: "xvda", Target: "/new, disk"}}
	relocate := func(config string, r Relocation) *Spec {
		config, err := tools.Relocate(config, r)
		require.NoError(t, err)
		spec, err := ParseNew(tools, r.Name, config)
		require.NoError(t, err)
		return spec
	}

	same := relocate(stored, Relocation{Name: "db", Disks: to})
	require.Equal(t, []Disk{{Name: "xvda", Target: "/new, disk", Format: "raw", NoDiscard: true}}, same.Disks)
	require.Equal(t, "/iso", same.CDDrives[0].Target)
	require.Equal(t, "00:16:3e:00:00:01", same.NICs[0].MAC)

	clone := relocate(stored, Relocation{Name: "test", Disks: to, NewIdentity: true})
	require.NotEqual(t, same.UUID, clone.UUID)
	require.NotEqual(t, same.NICs[0].MAC, clone.NICs[0].MAC)
	require.Equal(t, "br7", clone.NICs[0].Bridge)

	added := relocate("memory = 64", Relocation{Name: "db", Disks: to})
	require.Equal(t, []Disk{{Name: "xvda", Target: "/new, disk", Format: "raw"}}, added.Disks)

	scripted := relocate(`disk = [ "vdev=xvda,script=block-drbd,target=r0" ]`, Relocation{Name: "db", Disks: to})
	require.Equal(t, added.Disks, scripted.Disks, "the new target is a plain file")

	_, err := tools.Relocate(stored, Relocation{Name: "db", Disks: []Disk{{Name: "xvdb"}}})
	require.ErrorContains(t, err, "has the disks xvda, and the data is for xvdb")
	_, err = tools.Relocate(stored, Relocation{Name: "../db", Disks: to})
	require.ErrorContains(t, err, "not valid as a file name")
}
