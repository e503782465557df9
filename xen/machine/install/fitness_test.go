package install

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/machine/hostprep"
	"holdfast/xen/machine/storage"
)

// blankDisks returns sda, sdb and so on.
func blankDisks(sizesGiB ...int64) (disks []storage.Disk) {
	for i, size := range sizesGiB {
		disks = append(disks, storage.Disk{Path: fmt.Sprintf("/dev/sd%c", 'a'+i), Bytes: size << 30, SectorBytes: 512})
	}
	return disks
}

func TestSuggestedDisks(t *testing.T) {
	for _, c := range []struct {
		role           string
		sizesGiB       []int64
		system, copies string
	}{
		{roleHost, []int64{100, 100}, "sda sdb", "sda sdb"},
		{roleHost, []int64{900, 100, 900, 100}, "sdb sdd", "sda sdc"},
		{roleHost, []int64{100, 900, 900, 900, 900}, "sda", "sdb sdc sdd sde"},
		{roleHost, []int64{1, 100}, "sdb", "sdb"},
		{roleHost, []int64{6, 6}, "sda", "sdb"},
		{roleHost, []int64{1}, "", ""},
		{roleWitness, []int64{6, 6}, "sda sdb", ""},
	} {
		q := interview{machine: &Machine{Root: t.TempDir()}, disks: blankDisks(c.sizesGiB...)}
		q.Role = c.role
		system := q.suggestSystem()
		assert.Equal(t, c.system, strings.Join(system, " "), c)
		assert.Equal(t, c.copies, strings.Join(q.suggestCopies(storage.Choice{System: system}), " "), c)
	}
}

func TestBIOSNeedsSmallSectors(t *testing.T) {
	m, disks := Machine{Root: t.TempDir()}, blankDisks(100, 100)
	disks[0].SectorBytes = 4096
	_, err := m.planDisks(disks, storage.Choice{System: []string{"sdb"}, Copies: []string{"sda"}}, true)
	require.NoError(t, err)
	_, err = m.newJob(answers{Disks: storage.Choice{System: []string{"sda"}}}, disks)
	require.ErrorContains(t, err, "a BIOS cannot boot from sda")
	files{"/sys/firmware/efi/systab": ""}.WriteTo(t, m.Root)
	_, err = m.planDisks(disks, storage.Choice{System: []string{"sda"}}, true)
	require.NoError(t, err)
}

func TestUnfitMachineKeepsItsDisks(t *testing.T) {
	m := newMachine(t, 8, 1)
	m.putAnswers("role = 'Host'\nxen-options = 'dom0_mem=16G dom0_max_vcpus=32'")
	refused := func(reason string) {
		t.Helper()
		screen := m.boot()
		assert.Contains(t, screen, reason)
		assert.NotContains(t, screen, "Preparing the disks")
	}
	files{"/proc/cpuinfo": "flags\t\t: fpu svm_lock\n"}.WriteTo(t, m.Root)
	refused("a host needs VT-x or AMD-V")
	files{"/proc/cpuinfo": "flags\t\t: fpu vmx sse\n"}.WriteTo(t, m.Root)

	image := filepath.Join(m.medium(), systemImage)
	whole, err := os.ReadFile(image)
	require.NoError(t, err)
	const written = 120
	for _, damaged := range [][]byte{whole[:written], slices.Concat(whole[:written], make([]byte, len(whole)-written))} {
		require.NoError(t, os.WriteFile(image, damaged, 0o644))
		refused("the end of live/filesystem.squashfs is missing")
	}
	require.NoError(t, os.WriteFile(image, whole, 0o644))

	files{"/packages/Packages": fmt.Sprintf("SHA256: %x\n", sha256.Sum256(nil)), "/packages/grub-pc_1.deb": "x"}.WriteTo(t, m.medium())
	refused("grub-pc_1.deb has the wrong checksum")
	files{"/packages/grub-pc_1.deb": ""}.WriteTo(t, m.medium())

	require.Contains(t, m.boot(), complete)
	assert.Contains(t, m.installed()[hostprep.GRUBMenu], "xen ucode=scan dom0_mem=16G dom0_max_vcpus=32\n")
	assert.Contains(t, m.ran, "systemctl enable holdfast-helper.socket")
}
