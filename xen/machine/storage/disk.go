// Package storage finds out what a machine's disks hold, decides what may be erased, and makes Holdfast's partitions.
//
//	Survey ──► []Disk ──► NewPlan ──► Plan ──► Apply ──► Layout
//	reads only            no I/O               writes
//
// A system disk has partitions 1 to 3, and may have partition 4. A disk for copies has only partition 4. On several disks, partitions
// 2 and 3 are members of RAID 1 arrays, and partition 4 of a RAID 10 array, which can grow. Earlier releases made that one RAID 1 too.
//
//	1 holdfast-bios │ 2 holdfast-efi │ 3 holdfast-system │ 4 holdfast-copies
//
// All state is on the disks. Partition 4 is called holdfast-new until its file system is complete. From then on it is kept, even if it
// looks empty or damaged (R11), and it is never moved or made smaller.
//
// On a running machine, Usage takes the place of Survey, and a Member that of a Plan for a disk that joins existing arrays.
package storage

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"unicode"
)

// The names of Holdfast's partitions in the GPT.
const (
	nameBIOS   = "holdfast-bios"
	nameEFI    = "holdfast-efi"
	nameSystem = "holdfast-system"
	nameCopies = "holdfast-copies"
	nameNew    = "holdfast-new"
)

// The numbers of Holdfast's partitions.
const (
	biosPartition = iota + 1
	EFIPartition
	SystemPartition
	CopiesPartition
)

const (
	// AnswerLabel is the label of a file system with an answer file, in upper or lower case.
	AnswerLabel = "HF_ANSWERS"
	// ReceiptFile marks a complete installation. It holds the answer file's value of "reinstall".
	ReceiptFile = "/etc/holdfast/installed"
)

// Disk is a drive with what was found on it.
type Disk struct {
	Path, Model, Serial string
	Bytes               int64
	// SectorBytes is the logical sector size. A BIOS boots only from disks with 512.
	SectorBytes int64
	// Unavailable says why the disk cannot be chosen, if it cannot.
	Unavailable string
	// Volumes are its partitions, or the whole disk if it has none. A blank disk has no volumes.
	Volumes []Volume

	secondPath bool // another Disk is the same drive
}

// Volume is a partition or an unpartitioned disk. For a member of a RAID 1 or RAID 10 array, it describes the array's contents.
type Volume struct {
	Path              string
	Number            int    // 0 for a whole disk
	Name              string // of the partition
	Type, Label, UUID string // as blkid reports them
	Array             string // the UUID of the array, if it is in one

	// Folder is the directory for copies within the file system, or "" if it has none.
	Folder string
	// VMs are those that have data here.
	VMs []string
	// Doubt says why it may have data of VMs although none was found.
	Doubt string
	// Installed means that it has a complete installation or a member of a pool. Receipt is the content of its ReceiptFile.
	Installed bool
	Receipt   string

	claims  []claim // of the system on it
	striped bool    // it has only a part of its array's contents
}

// Name returns the kernel's name of the disk, such as sda.
func (d Disk) Name() string { return filepath.Base(d.Path) }

// Blank reports whether nothing was found on the disk.
func (d Disk) Blank() bool { return len(d.Volumes) == 0 }

// HasSystem reports whether the disk has the partitions of a system disk.
func (d Disk) HasSystem() bool {
	for i, name := range []string{nameBIOS, nameEFI, nameSystem} {
		if i >= len(d.Volumes) || d.Volumes[i].Name != name || d.Volumes[i].Number != i+1 {
			return false
		}
	}
	return true
}

// ShowsVMs reports whether the disk shows that Holdfast has had VMs on this machine, or has copies that are too damaged to tell.
func (d Disk) ShowsVMs() bool {
	return slices.ContainsFunc(d.Volumes, func(v Volume) bool {
		damaged := v.Folder != "" && v.Doubt != "" || v.Doubt == damagedTable
		return len(v.VMs) > 0 || len(v.claims) > 0 || damaged
	})
}

// String identifies the disk for a person.
func (d Disk) String() string {
	parts := []string{fmt.Sprintf("%.1f GiB", float64(d.Bytes)/gib)}
	if d.Model != "" {
		parts = append(parts, d.Model)
	}
	if d.Serial != "" {
		parts = append(parts, "serial "+d.Serial)
	}
	return fmt.Sprintf("%s (%s)", d.Name(), printable(strings.Join(parts, ", ")))
}

// Contents describes what is on the disk.
func (d Disk) Contents() string {
	if d.Blank() {
		return "blank"
	}
	return describe(d.Volumes)
}

// Partition returns the path that a partition of the disk has, or would have.
func (d Disk) Partition(number int) string {
	if last := d.Path[len(d.Path)-1]; last >= '0' && last <= '9' {
		return fmt.Sprintf("%sp%d", d.Path, number)
	}
	return fmt.Sprintf("%s%d", d.Path, number)
}

// protected reports whether the volume is erased only if its disk is in Choice.Destroy.
func (v Volume) protected() bool { return v.Folder != "" || len(v.VMs) > 0 || v.Doubt != "" }

// replaceable reports whether the installer made the volume for something other than the data of VMs.
func (v Volume) replaceable() bool {
	return slices.Contains([]string{nameBIOS, nameEFI, nameSystem, nameNew}, v.Name)
}

func (v Volume) describe() string {
	text := v.Type
	switch {
	case len(v.VMs) > 0:
		return "Holdfast's copies of " + strings.Join(v.VMs, ", ")
	case v.Folder != "":
		text = "Holdfast's file system for copies"
	case v.Installed:
		text = "a Holdfast system"
	case v.Name == nameBIOS || v.Name == nameEFI:
		text = "a boot loader's partition"
	case v.replaceable():
		text = "an incomplete installation"
	case v.Type == "":
		text = "unknown data"
	case v.Label != "":
		text += ` "` + v.Label + `"`
	}
	if v.Doubt != "" {
		text += " (" + v.Doubt + ")"
	}
	return text
}

func describe(volumes []Volume) string {
	var parts []string
	for _, v := range volumes {
		parts = append(parts, v.describe())
	}
	return printable(strings.Join(slices.Compact(parts), "; "))
}

// printable keeps a label from controlling the terminal on which the operator confirms.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsGraphic(r) {
			return r
		}
		return '?'
	}, text)
}
