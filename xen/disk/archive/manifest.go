// Package archive is the format of backups: a VM's configuration and its disks, as a tar file that is written and read in one pass.
//
//	manifest.json       the format's version, the VM, and the names and sizes of its disks
//	disks/NAME/OFFSET   data of a disk, at an offset in bytes; what no piece covers is zeros
//	disks/NAME/0OFFSET  empty, for sectors that were lost: see Lost
//	checksum.xxh64      the XXH64 of all bytes before this member
//
// Only a complete archive has the last member, so one that was cut short is never taken for a backup. xen/FORMATS.md is the
// specification. A Reader or Writer belongs to one goroutine. The package opens no files: names in an archive are never paths.
package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"time"
)

// Version is the newest version of the format. Fields may be added to the manifest without a new one.
const Version = 1

const (
	manifestName = "manifest.json"
	checksumName = "checksum.xxh64"
	diskFolder   = "disks/"

	sector      = 512
	maxManifest = 1 << 20
	maxDisks    = 256
	maxDiskSize = 1 << 50
)

var (
	// ErrNotArchive is wrapped for data that does not begin like a backup.
	ErrNotArchive = errors.New("this is not a Holdfast backup")
	// ErrDamaged is wrapped for an archive that is truncated, or is not what was written.
	ErrDamaged = errors.New("the backup is damaged")
	// ErrNewer is wrapped for an archive of a later version.
	ErrNewer = errors.New("the backup was written by a later release")
)

// Manifest describes a backup.
type Manifest struct {
	Version int `json:"holdfastBackup"`
	// VM is the name of the VM, Level its protection level, and Config its configuration: xl.cfg(5).
	VM     string `json:"vm"`
	Level  string `json:"level"`
	Config string `json:"config"`
	// Time is the instant that the disks show. Running says that the guest was running then.
	Time    time.Time `json:"time"`
	Running bool      `json:"running"`
	Disks   []Disk    `json:"disks"`
	// Frozen says that the guest's agent had frozen its file systems at that instant, or used VSS.
	Frozen bool `json:"frozen,omitempty"`
	// Lost has the ranges that were saved as zeros. An archive begins before they are known, so a Reader has all only after Extract.
	Lost []Lost `json:"lost,omitempty"`
}

// Disk is one of the guest's disks.
type Disk struct {
	Name string `json:"name"` // as in the configuration, such as xvda
	Size int64  `json:"size"` // bytes
	// SectorSize is the logical sector size in bytes; 0: not known.
	SectorSize int `json:"sectorSize,omitempty"`
}

var diskName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_]{0,31}$`)

// Validate returns what is wrong with the VM's name or the disks of a manifest, or nil.
func Validate(m *Manifest) error { return m.validate() }

func (m *Manifest) validate() error {
	if m.VM == "" || len(m.Disks) == 0 || len(m.Disks) > maxDisks {
		return fmt.Errorf("it describes a VM %q with %d disks", m.VM, len(m.Disks))
	}
	seen := map[string]bool{}
	for _, d := range m.Disks {
		if !diskName.MatchString(d.Name) || seen[d.Name] {
			return fmt.Errorf("the disk name %q is invalid or repeated", d.Name)
		}
		if seen[d.Name] = true; d.Size <= 0 || d.Size > maxDiskSize || d.Size%sector != 0 {
			return fmt.Errorf("disk %s has the invalid size %d", d.Name, d.Size)
		}
	}
	return m.validateLost()
}

func header(name string, size int64, modified time.Time) *tar.Header {
	return &tar.Header{Typeflag: tar.TypeReg, Name: name, Size: size, Mode: 0o600, ModTime: modified.Truncate(time.Second), Format: tar.FormatUSTAR}
}

// trailerSize is the length of the checksum's member and of tar's end marker, which the checksum does not cover.
const trailerSize = 4 * sector

// trailer returns the last bytes of an archive.
func trailer(sum uint64, modified time.Time) ([]byte, error) {
	var b bytes.Buffer
	text, w := fmt.Sprintf("%016x\n", sum), tar.NewWriter(&b)
	if err := w.WriteHeader(header(checksumName, int64(len(text)), modified)); err != nil {
		return nil, err
	}
	_, err := w.Write([]byte(text))
	err = errors.Join(err, w.Close())
	return b.Bytes(), err
}
