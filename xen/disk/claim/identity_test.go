package claim

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestIdentitiesOfBlockDevices(t *testing.T) {
	k := kernel{t.TempDir()}
	for name, text := range map[string]string{
		"dm-3/dm/uuid": "LVM-abc", "dm-4/dm/uuid": "", "md0/md/uuid": "1-2", "vda/serial": "disk7",
		"sda/device/wwid": "naa.5000", "sda/sda2/partition": "2", "sda/sda2/start": "4096",
		"sdb/device/wwid": "t10.USB   0000", "sdc/device/wwid": "t10.USB   0000", "sdc/sdc1/partition": "1",
		"nvme0n1/wwid": "eui.1", "nvme0c0n1/wwid": "eui.1", "nvme0c0n1/hidden": "1",
	} {
		path := filepath.Join(k.sysfs, "block", name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(text+"\n"), 0o600))
	}
	seen := map[string]bool{}
	for name, persistent := range map[string]string{
		"dm-3": "uuid LVM-abc", "md0": "uuid 1-2", "vda": "serial disk7", "nvme0n1": "serial eui.1",
		"sda": "serial naa.5000", "sda/sda2": "serial naa.5000 from sector 4096",
		"dm-4": "", "sdb": "", "sdc": "", "sdc/sdc1": "",
	} {
		identity, err := k.identifyDevice(filepath.Join(k.sysfs, "block", name))
		require.NoError(t, err)
		assert.Equal(t, persistent, Persistent(identity), name)
		assert.False(t, seen[identity], name)
		seen[identity] = true
	}
}

func TestFileBehindALinkIsFollowed(t *testing.T) {
	h := newHost(t)
	image, link := h.file("images/db"), h.at("current")
	require.NoError(t, os.Symlink(image, link))
	c := h.claim(Key{Owner: db, Disk: "data"}, link)
	require.NoError(t, os.Rename(image, image+".old"))
	h.file("images/db")
	path, found := h.Locate(c)
	assert.True(t, found)
	assert.Equal(t, image+".old", path)
}

// addDisk gives a device in a fake sysfs an attribute, and returns its identity.
func addDisk(t *testing.T, k kernel, name, attribute, text string) string {
	folder := filepath.Join(k.sysfs, "block", name)
	path := filepath.Join(folder, attribute)
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(t, os.WriteFile(path, []byte(text+"\n"), 0o600))
	identity, err := k.identifyDevice(folder)
	require.NoError(t, err)
	return identity
}

func TestPlaceholderIsNoIdentityEvenOnTheOnlyDisk(t *testing.T) {
	for text, attribute := range map[string]string{
		"naa.5000000000000001":                 "device/wwid",
		"naa.0000000000000000":                 "device/wwid",
		"eui.0000000000000000":                 "wwid",
		"00000000-0000-0000-0000-000000000000": "md/uuid",
	} {
		assert.Empty(t, Persistent(addDisk(t, kernel{t.TempDir()}, "disk", attribute, text)), text)
	}
}

func TestArraysWithOneUUIDAreToldApart(t *testing.T) {
	k := kernel{t.TempDir()}
	assert.Equal(t, "uuid 1-2", addDisk(t, k, "md126", "md/uuid", "1-2"))
	assert.Empty(t, Persistent(addDisk(t, k, "md127", "md/uuid", "1-2")))
}

// namedDevices is a Finder for which each path is its own identity.
type namedDevices struct{ Finder }

func (namedDevices) Identify(path string) (string, error) { return path, nil }

func TestDiskAndItsPartitionHaveOneOwner(t *testing.T) {
	for _, test := range []struct {
		held, wanted string
		refused      bool
	}{
		{"serial 1", "serial 1 from sector 2048", true},
		{"serial 1 from sector 2048", "serial 1", true},
		{"serial 1 from sector 2048", "serial 1 from sector 20480", false},
		{"serial 1", "serial 12 from sector 2048", false},
	} {
		h := newHost(t)
		h.finder = namedDevices{}
		h.claim(Key{Owner: db, Disk: "data"}, test.held)
		_, held := h.Holder(test.wanted)
		assert.Equal(t, test.refused, held, "%v", test)
		err := h.Put(Claim{Key: Key{Owner: web, Disk: "data"}, State: Reserved, Path: test.wanted, Identity: test.wanted})
		assert.Equal(t, test.refused, err != nil, "%v", test)
	}
}
