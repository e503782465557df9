package install

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"holdfast/xen/machine/storage"
)

// planDisks is storage.NewPlan for a system that this machine's firmware can boot.
func (m *Machine) planDisks(disks []storage.Disk, choice storage.Choice, withCopies bool) (*storage.Plan, error) {
	plan, err := storage.NewPlan(disks, choice, withCopies)
	if err != nil || m.live().UEFI() {
		return plan, err
	}
	const biosSectorBytes = 512
	for _, d := range plan.SystemDisks() {
		if d.SectorBytes > biosSectorBytes {
			return nil, fmt.Errorf("a BIOS cannot boot from %s, which has sectors of %d bytes. Boot the installer with UEFI, or choose another disk",
				d.Name(), d.SectorBytes)
		}
	}
	return plan, nil
}

var (
	cpuFlags            = regexp.MustCompile(`(?m)^flags\s*:.*$`)
	virtualizationFlags = regexp.MustCompile(`\b(vmx|svm)\b`)
)

// checkHost returns the memory for dom0, or why the machine cannot be a host.
func (m *Machine) checkHost() (dom0MiB int, err error) {
	live := m.live()
	// Linux also hides the flag if the firmware has turned the feature off.
	if flags := cpuFlags.FindString(live.Read("/proc/cpuinfo")); flags != "" && !virtualizationFlags.MatchString(flags) {
		return 0, errors.New("a host needs VT-x or AMD-V, and this machine has neither. Turn virtualization on in the firmware's settings")
	}
	return live.Dom0MiB()
}

// checkMedium finds a medium that was downloaded or written only in part. It reads little, because a virtual drive can be very slow.
func (j *job) checkMedium() error {
	medium := j.machine.medium()
	err := errors.Join(checkSquashfs(filepath.Join(medium, systemImage)), checkPackages(filepath.Join(medium, "packages"), j.packages))
	if err != nil {
		return fmt.Errorf("the installation medium is incomplete: %w. Compare the image with its checksum, and write it again", err)
	}
	return nil
}

// These describe struct squashfs_super_block, in Linux's squashfs_fs.h.
const (
	squashfsBytesUsedAt = 40
	squashfsIDTableAt   = 48
	// squashfsMetadataBytes is the largest size of a block of metadata with its header.
	squashfsMetadataBytes = 8194
)

// checkSquashfs follows the superblock to the index of user IDs, which is at the end of the file and points to the block before itself.
// The file's size alone says nothing on a USB drive, where older data follows the part that was written.
func checkSquashfs(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	var readErr error
	numberAt := func(offset int64) (number int64) {
		readErr = errors.Join(readErr, binary.Read(io.NewSectionReader(file, offset, 8), binary.LittleEndian, &number))
		return number
	}
	numberAt(numberAt(squashfsBytesUsedAt) - 8)
	index := numberAt(squashfsIDTableAt)
	block := numberAt(index)
	pointsBack := block > 0 && block < index && index-block <= squashfsMetadataBytes
	if readErr != nil || !pointsBack {
		return fmt.Errorf("the end of %s is missing or damaged", systemImage)
	}
	return nil
}

// checkPackages compares some packages with the checksums in their folder's index, if it has one.
func checkPackages(folder string, packages []string) error {
	index, err := os.ReadFile(filepath.Join(folder, "Packages"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, path := range packages {
		name := filepath.Base(path)
		data, err := os.ReadFile(filepath.Join(folder, name))
		if err != nil {
			return err
		}
		if !strings.Contains(string(index), fmt.Sprintf("SHA256: %x\n", sha256.Sum256(data))) {
			return fmt.Errorf("%s has the wrong checksum", name)
		}
	}
	return nil
}
