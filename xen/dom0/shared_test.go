package dom0

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
)

func TestIdentifyDevice(t *testing.T) {
	sys := t.TempDir()
	for name, text := range map[string]string{
		"sda/device/wwid": "naa.6001", "sda/sda2/partition": "2", "sda/sda2/start": "2048",
		"sdb/device/wwid": "t10.ATA QEMU HARDDISK QM00001", "nvme0n1/wwid": "eui.0025", "nbd0/backend": "db", "vda/serial": "data",
		"dm-0/dm/uuid": "mpath-36002", "dm-1/dm/uuid": "LVM-one", "dm-2/dm/uuid": "LVM-two",
	} {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(sys, name)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(sys, name), []byte(text+"\n"), 0o600))
	}
	for above, below := range map[string][]string{"dm-0": {"vda"}, "dm-1": {"sda/sda2", "dm-0"}, "dm-2": {"sda", "vda"}} {
		require.NoError(t, os.Mkdir(filepath.Join(sys, above, "slaves"), 0o700))
		for _, one := range below {
			require.NoError(t, os.Symlink(filepath.Join(sys, one), filepath.Join(sys, above, "slaves", filepath.Base(one))))
		}
	}
	for name, want := range map[string]hypervisor.DiskIdentity{
		"sda":      {ID: "naa.6001", Backing: "naa.6001"},
		"sda/sda2": {ID: "naa.6001 from sector 2048", Backing: "naa.6001"},
		"sdb":      {ID: "t10.ATA QEMU HARDDISK QM00001"},
		"nvme0n1":  {ID: "eui.0025", Backing: "eui.0025"},
		"nbd0":     {ID: "nbd db", Backing: "nbd db"},
		"vda":      {},
		"dm-0":     {ID: "mpath-36002", Backing: "mpath-36002"},
		"dm-1":     {ID: "LVM-one", Backing: "mpath-36002, naa.6001", Movable: true},
		"dm-2":     {ID: "LVM-two", Movable: true},
	} {
		assert.Equal(t, want, identifyDevice(filepath.Join(sys, name)), name)
	}
}

func TestInspectDevice(t *testing.T) {
	sys := t.TempDir()
	for name, text := range map[string]string{
		"free/ro": "0", "free/free1/partition": "1", "protected/ro": "1",
		"whole/holders/dm-0/dm/uuid": "LVM-one", "whole/holders/dm-0/dm/name": "guest-data",
		"sda/sda2/partition": "2", "sda/sda2/holders/dm-1/dm/uuid": "LVM-two", "sda/sda2/holders/dm-1/dm/name": "guest-root",
		"mpatha/holders/dm-2/dm/uuid": "part1-mpath-36001", "mpatha/holders/dm-2/dm/name": "mpatha1",
		"mpathb/holders/dm-3/holders/dm-4/dm/uuid": "LVM-three", "mpathb/holders/dm-3/holders/dm-4/dm/name": "guest-swap",
	} {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(sys, name)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(sys, name), []byte(text+"\n"), 0o600))
	}
	for name, want := range map[string]hypervisor.DiskIdentity{
		"free": {}, "protected": {ReadOnly: true}, "whole": {Activated: "guest-data"}, "sda": {Activated: "guest-root"},
		"mpatha": {}, "mpathb": {Activated: "guest-swap"},
	} {
		assert.Equal(t, want, inspectDevice(filepath.Join(sys, name)), name)
	}
}

const someMounts = `22 1 259:2 / / rw,relatime shared:1 - ext4 /dev/root rw
40 22 0:51 / /srv/vms rw,relatime shared:2 - nfs4 nas:/vms rw,vers=4.2
41 22 253:1 / /srv/cluster rw - gfs2 /dev/mapper/cluster rw
`

func TestIdentifyFile(t *testing.T) {
	assert.Equal(t, hypervisor.DiskIdentity{Local: true}, identifyFile("/srv/vms/db", someMounts, "259:2", 7))
	assert.Equal(t, hypervisor.DiskIdentity{ID: "nfs /srv/vms/db", Backing: "inode 7 of nas:/vms"}, identifyFile("/srv/vms/db", someMounts, "0:51", 7))
	assert.Zero(t, identifyFile("/srv/vms/db", someMounts, "253:1", 7))
	assert.Zero(t, identifyFile("/srv/vms/db", someMounts, "8:0", 7))
}

// A file on btrfs has a device number that mountinfo does not list.
func TestFileIsFoundByItsMount(t *testing.T) {
	const btrfs = "42 22 0:33 /@vms /var/vms rw - btrfs /dev/sda2 rw,subvol=/@vms\n"
	assert.True(t, identifyFile("/var/vms/db", someMounts+btrfs, "42", 7).Local)

	const path = "/proc/self/mountinfo"
	mount := mountID(path)
	if mount == "" {
		t.Skip("the kernel does not tell a file's mount")
	}
	mounts, err := os.ReadFile(path)
	require.NoError(t, err)
	assert.Regexp(t, "(?m)^"+mount+" .* - proc ", string(mounts))
}

func FuzzIdentifyFile(f *testing.F) {
	f.Add(someMounts, "0:51")
	f.Fuzz(func(t *testing.T, mounts, device string) {
		id := identifyFile("/srv/vms/db", mounts, device, 7)
		require.False(t, id.Local && id.Backing != "", "a local file counts as shared")
	})
}

func TestStoredWriterOpens(t *testing.T) {
	w, err := parseWriter([]byte(`{"format":1,"domain":7,"uuid":"00ff","paths":["/dev/san/db"]}`))
	require.NoError(t, err)
	require.Equal(t, writer{1, 7, "00ff", []string{"/dev/san/db"}}, w)
	for _, bad := range []string{"", "{}", `{"format":2,"domain":7}`, `{"format":1,"domain":0}`} {
		_, err := parseWriter([]byte(bad))
		require.Error(t, err, bad)
	}
}

func TestBootRecords(t *testing.T) {
	records, err := openBootRecords(t.TempDir())
	require.NoError(t, err)
	h := &Dom0{records: records}
	guests, err := h.Writers()
	require.NoError(t, err)
	require.Empty(t, guests)
	require.NoError(t, h.Fence(t.Context(), "db"), "a guest that never ran here")

	require.NoError(t, h.StoreTimers([]byte("timers")))
	require.NoError(t, records.store("db"+writerSuffix, []byte("damaged")))
	stored, err := h.LoadTimers()
	require.NoError(t, err)
	require.Equal(t, "timers", string(stored))
	require.Error(t, h.Fence(t.Context(), "db"), "a record that cannot be read proves nothing")
	guests, err = h.Writers()
	require.NoError(t, err)
	require.Equal(t, []string{"db"}, guests)
}
