package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/machine/program"
	"holdfast/xen/machine/storage/storagetest"
)

var someCopies = storagetest.Files{"/db/marks": "", "/db/data": "patients", "/.imported/my-web-1a2b/xvda.raw": "pages"}

func survey(t *testing.T, path string) Disk {
	t.Helper()
	disks, err := Survey(program.Exec, []string{path})
	require.NoError(t, err)
	return disks[0]
}

// applyTo gives one disk the system and the copies.
func applyTo(t *testing.T, run program.Runner, path string, destroy ...string) (Layout, error) {
	t.Helper()
	plan, err := NewPlan([]Disk{survey(t, path)}, Choice{System: []string{path}, Destroy: destroy}, true)
	if err != nil {
		return Layout{}, err
	}
	return plan.Apply(run, false)
}

func writeAt(t *testing.T, path string, offset int64, data []byte) {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = file.WriteAt(data, offset)
	require.NoError(t, errors.Join(err, file.Sync(), file.Close()))
}

// applyWithCuts interrupts each attempt one program later than the one before, until one is complete.
func applyWithCuts(t *testing.T, path string) Layout {
	errCut := errors.New("power cut")
	for allowed := 0; ; allowed++ {
		left := allowed
		layout, err := applyTo(t, func(input, name string, args ...string) (string, error) {
			if left--; left < 0 {
				return "", errCut
			}
			return program.Exec(input, name, args...)
		}, path)
		if !errors.Is(err, errCut) {
			require.NoError(t, err, "with %d programs", allowed)
			return layout
		}
	}
}

func TestInterruptedInstallationsKeepTheCopies(t *testing.T) {
	path := storagetest.NewDisk(t, 8)
	require.True(t, survey(t, path).Blank())
	first := applyWithCuts(t, path)
	someCopies.Store(t, first.Copies.Path)
	storagetest.Files{"/old": ""}.Store(t, first.Root.Path)
	assert.Contains(t, survey(t, path).Contents(), "Holdfast's copies of db, my-web")

	second := applyWithCuts(t, path)
	assert.Equal(t, first.Copies.UUID, second.Copies.UUID)
	assert.Equal(t, someCopies, storagetest.Load(t, second.Copies.Path))
	assert.Empty(t, storagetest.Load(t, second.Root.Path))
	storagetest.Mounted(t, second.Copies.Path, func(dir string) {
		storagetest.Run(t, "cp", "--reflink=always", dir+"/db/data", dir+"/clone")
	})
}

func TestDamagedCopiesAreKept(t *testing.T) {
	path := storagetest.NewDisk(t, 8)
	layout, err := applyTo(t, program.Exec, path)
	require.NoError(t, err)
	writeAt(t, layout.Copies.Path, 0, make([]byte, 4096))
	_, err = applyTo(t, program.Exec, path)
	assert.ErrorIs(t, err, ErrProtected)
	assert.True(t, survey(t, path).ShowsVMs())

	forgotten := func() bool { return program.Runner(program.Exec).Do("partx", "--delete", path) == nil }
	require.Eventually(t, forgotten, time.Minute, 100*time.Millisecond, "another program keeps a partition open")
	writeAt(t, path, 0, make([]byte, mib))
	_, err = applyTo(t, program.Exec, path)
	assert.ErrorContains(t, err, "damaged partition table")
	assert.True(t, survey(t, path).ShowsVMs())
}

func TestSurveyFindsDataWithoutWriting(t *testing.T) {
	const claims = "/var/lib/holdfast/claims.json"
	for want, files := range map[string]storagetest.Files{
		`ext4 "my data"`:                                         {"/notes": ""},
		"Holdfast's copies of db":                                {"/var/lib/holdfast/disks/db/record": ""},
		"Holdfast's copies of mail":                              {claims: `{"claims":[{"vm":"mail","state":"held","path":"/srv/mail.img"}]}`, "/srv/mail.img": ""},
		`ext4 "my data" (its list of VMs' disks cannot be read)`: {claims: "{"},
		"a Holdfast system (may hold disks of VMs)":              {"/var/lib/holdfast/identity.json": "", "/srv/vms/copies/db/marks": ""},
	} {
		path := storagetest.NewDisk(t, 1)
		storagetest.Run(t, "mkfs.ext4", "-L", "my data", path)
		files.Store(t, path)
		sectorsWritten := func() string {
			stat, err := os.ReadFile("/sys/block/" + filepath.Base(path) + "/stat")
			require.NoError(t, err)
			return strings.Fields(string(stat))[6]
		}
		before := sectorsWritten()
		assert.Equal(t, want, survey(t, path).Contents())
		assert.Equal(t, before, sectorsWritten())
	}
}

func TestDiskInUseIsNotErased(t *testing.T) {
	path := storagetest.NewDisk(t, 8)
	storagetest.Run(t, "mkfs.ext4", path)
	plan, err := NewPlan([]Disk{survey(t, path)}, Choice{System: []string{path}}, true)
	require.NoError(t, err)
	storagetest.Mounted(t, path, func(string) {
		_, err := applyTo(t, program.Exec, path, path)
		assert.ErrorContains(t, err, "in use")
		_, err = plan.Apply(program.Exec, false)
		assert.ErrorContains(t, err, "busy")
	})
	assert.Equal(t, "ext4", survey(t, path).Contents())
}

// writeArrayMember writes an md superblock whose data begins after 1 MiB. mdadm would need the kernel's driver.
func writeArrayMember(t *testing.T, path string, level uint32) {
	const versionAt, uuidAt, ownSectorAt, checksumAt = 4, 16, 144, 216
	block := make([]byte, 256)
	var sum uint32
	for at, value := range map[int]uint32{0: mdMagic, versionAt: 1, uuidAt: 7, mdLevelAt: level, mdDataOffsetAt: mib / 512, ownSectorAt: 8} {
		binary.LittleEndian.PutUint32(block[at:], value)
		sum += value
	}
	binary.LittleEndian.PutUint32(block[checksumAt:], sum)
	writeAt(t, path, mdSuperblockAt, block)
}

func TestMembersOfOldArrays(t *testing.T) {
	path, dir := storagetest.NewDisk(t, 8), t.TempDir()
	someCopies.WriteTo(t, dir)
	storagetest.Run(t, "mkfs.ext4", "-d", dir, "-E", fmt.Sprint("offset=", mib), path, "16M")
	writeArrayMember(t, path, 1)
	assert.Equal(t, "Holdfast's copies of db, my-web", survey(t, path).Contents())

	writeArrayMember(t, path, 5)
	_, err := applyTo(t, program.Exec, path)
	require.ErrorContains(t, err, "linux_raid_member (may hold disks of VMs)")
	_, err = applyTo(t, program.Exec, path, path)
	require.NoError(t, err)
	assert.NotContains(t, storagetest.Run(t, "wipefs", "--no-act", path), "raid", "a stale superblock misleads GRUB")
}
