package hostprep

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/machine/storage"
	"holdfast/xen/machine/storage/storagetest"
)

func TestReplacedDiskForCopiesIsTakenIntoUse(t *testing.T) {
	disk := storagetest.NewDisk(t, 2)
	d := newDebian(t, files{"/var/lib/holdfast/identity.json": "", "/packages": "installed fdisk xfsprogs\n"})
	var out strings.Builder
	var mounted []string
	run := func(input, name string, args ...string) (string, error) {
		if name == "mount" && len(args) == 1 {
			mounted = append(mounted, args[0])
			return "", nil
		}
		return d.run(input, name, args...)
	}
	system := func() *System { return &System{Root: d.root, Run: run, Out: &out} }
	system().MountCopies(storage.Volume{UUID: "lost", Type: "ext4", Folder: "/disks"})
	d.mustPrepare(Options{}, false)

	require.ErrorContains(t, system().Prepare(Options{Copies: []string{disk}}), "--confirm")
	require.NoError(t, system().Prepare(Options{Copies: []string{disk}, Confirm: []string{disk}}))
	assert.Regexp(t, `^UUID=\S{36} /var/lib/holdfast/disks xfs .*\n$`, d.files()["/etc/fstab"])
	assert.Equal(t, []string{copiesFolder}, mounted)
	assert.NotContains(t, out.String(), "Reboot")
}
