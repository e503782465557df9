package storage

import (
	"encoding/binary"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/machine/program"
	"holdfast/xen/machine/storage/storagetest"
)

func TestSameDrive(t *testing.T) {
	for _, c := range []struct {
		a, b Device
		same bool
	}{
		{Device{}, Device{}, false},
		{Device{Serial: "S"}, Device{Serial: "S"}, true},
		{Device{WWN: "1"}, Device{WWN: "1"}, true},
		{Device{Serial: "S", WWN: "1"}, Device{Serial: "S"}, true},
		{Device{Serial: "S", WWN: "1"}, Device{Serial: "S", WWN: "2"}, false},
		{Device{Serial: "S", WWN: "1"}, Device{Serial: "T", WWN: "1"}, false},
		{Device{Serial: "S", Size: 1}, Device{Serial: "S", Size: 2}, false},
	} {
		c.a.Path, c.b.Path = "/test/a", "/test/b"
		assert.Equal(t, c.same, c.a.sameDrive(c.b), "%+v", c)
	}
}

func TestOnlyOnePathToADriveIsUsable(t *testing.T) {
	paths := []string{storagetest.NewDisk(t, 8), storagetest.NewDisk(t, 8)}
	withOneSerial := func(input, name string, args ...string) (string, error) {
		output, err := program.Exec(input, name, args...)
		return regexp.MustCompile(`"serial": *null`).ReplaceAllString(output, `"serial": "S"`), err
	}
	disks, err := Survey(withOneSerial, paths)
	require.NoError(t, err)
	_, err = NewPlan(disks, Choice{System: paths[:1], Copies: paths[1:]}, true)
	assert.ErrorContains(t, err, "another path to")
	_, err = NewPlan(disks, Choice{System: []string{"S"}}, true)
	assert.NoError(t, err)

	storagetest.Run(t, "mkfs.ext4", "-q", disks[1].Path)
	storagetest.Mounted(t, disks[1].Path, func(string) {
		disks, err := Survey(withOneSerial, paths)
		require.NoError(t, err)
		assert.Contains(t, disks[0].Unavailable, "another path to")
	})
}

func TestDiskWithAnOldImageIsErased(t *testing.T) {
	storagetest.Need(t, "xorriso")
	path, image := storagetest.NewDisk(t, 8), filepath.Join(t.TempDir(), "old.iso")
	storagetest.Run(t, "xorriso", "-as", "mkisofs", "-V", "OLD", "--protective-msdos-label", "-o", image, t.TempDir())
	storagetest.Run(t, "dd", "if="+image, "of="+path, "conv=fsync")
	storagetest.Run(t, "partx", "--update", path)
	assert.Contains(t, survey(t, path).Contents(), `iso9660 "OLD"`)
	_, err := applyTo(t, program.Exec, path)
	require.NoError(t, err)
	assert.NotContains(t, storagetest.Run(t, "wipefs", "--no-act", path), "iso9660")
}

// writeRAID10Member is like writeArrayMember, for the layout near 2.
func writeRAID10Member(t *testing.T, path string, disks, role int) {
	const versionAt, uuidAt, ownSectorAt, checksumAt, rolesCountAt = 4, 16, 144, 216, 220
	block := make([]byte, mdRolesAt+4)
	var sum uint32
	for at, value := range map[int]uint32{
		0: mdMagic, versionAt: 1, uuidAt: 7, mdLevelAt: 10, mdLayoutAt: mdNear2, mdDisksAt: uint32(disks), mdDataOffsetAt: mib / 512,
		ownSectorAt: 8, rolesCountAt: 2, mdRolesAt: uint32(role),
	} {
		binary.LittleEndian.PutUint32(block[at:], value)
		sum += value
	}
	binary.LittleEndian.PutUint32(block[checksumAt:], sum)
	writeAt(t, path, mdSuperblockAt, block)
}

func TestCopiesOnSeveralDisksAreKept(t *testing.T) {
	paths := []string{storagetest.NewDisk(t, 2), storagetest.NewDisk(t, 2), storagetest.NewDisk(t, 2)}
	dir := t.TempDir()
	someCopies.WriteTo(t, dir)
	var created string
	// Every member gets a file system of its own at its start, as if a guest had written that.
	run := func(input, name string, args ...string) (string, error) {
		if name == "mdadm" {
			created = strings.Join(args, " ")
			for role, path := range paths {
				storagetest.Run(t, "mkfs.ext4", "-q", "-d", dir, "-E", "offset=1048576", path+"p4", "16M")
				writeRAID10Member(t, path+"p4", len(paths), (role+2)%3)
			}
		}
		if name == "mdadm" || name == "mkfs.xfs" || strings.HasPrefix(args[len(args)-1], "/dev/md/") {
			return "UUID=1\n", nil
		}
		return program.Exec(input, name, args...)
	}
	plan := func(paths ...string) *Plan {
		disks, err := Survey(run, paths)
		require.NoError(t, err)
		p, err := NewPlan(disks, Choice{Copies: paths}, true)
		require.NoError(t, err)
		return p
	}
	first, err := plan(paths...).Apply(run, false)
	require.NoError(t, err)
	assert.Regexp(t, "--raid-devices=3 .*--level=10 --layout=n2", created)

	again := plan(paths[:2]...)
	require.False(t, again.Erases())
	second, err := again.Apply(run, false)
	require.NoError(t, err)
	start, err := probe(run, paths[1]+"p4", mib)
	require.NoError(t, err)
	assert.Equal(t, start["UUID"], second.Copies.UUID)
	assert.Equal(t, first.Copies.Array, second.Copies.Array)
	assert.True(t, survey(t, paths[0]).ShowsVMs())

	writeRAID10Member(t, paths[0]+"p4", 2, 1)
	assert.Equal(t, "Holdfast's copies of db, my-web", survey(t, paths[0]).Contents())
}
