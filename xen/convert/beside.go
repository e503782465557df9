package convert

import (
	"bytes"
	"encoding/binary"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// An image does not show that a snapshot has frozen it, or that its VM is running. Only the files beside it do.

// checkBeside notes the problems that the other files of an image's folder reveal.
func (vm *VM) checkBeside(im *image) {
	path := im.file.Name()
	entries, _ := os.ReadDir(filepath.Dir(path)) // a folder that cannot be listed reveals nothing
	for _, entry := range entries {
		switch name := entry.Name(); {
		case name == filepath.Base(path):
		case isVMwareSnapshot(name, path), isHyperVCheckpoint(name, path), entry.Type().IsRegular() && im.isParentOf(name):
			vm.problem("%s has the snapshot %.80q, and lacks all that was written since. Remove the VM's snapshots first.", path, name)
		case isVMwareLock(name, path):
			vm.problem(vmwareLocked)
		}
	}
}

const vmwareLocked = "VMware has locked the VM, so it may still be running. Its disks would then be inconsistent."

var (
	// VMware keeps what was written to db.vmdk or db-flat.vmdk after a snapshot in db-000001.vmdk.
	vmwareSnapshot = regexp.MustCompile(`^(.*)-\d{6}\.vmdk$`)
	// Hyper-V keeps it in db_GUID.avhdx, or during a backup in db-AutoRecovery.avhdx.
	hyperVCheckpoint = regexp.MustCompile(`(?i)^(.*)(?:_[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|-AutoRecovery)\.avhdx?$`)
)

// vmwareDisk returns "db" for the path of db.vmdk or db-flat.vmdk.
func vmwareDisk(path string) (disk string, isVMDK bool) {
	disk, isVMDK = strings.CutSuffix(filepath.Base(path), ".vmdk")
	return strings.TrimSuffix(disk, "-flat"), isVMDK
}

func isVMwareSnapshot(name, path string) bool {
	disk, isVMDK := vmwareDisk(path)
	match := vmwareSnapshot.FindStringSubmatch(name)
	return isVMDK && match != nil && match[1] == disk
}

// isVMwareLock reports whether a name is that of the lock of a disk, or of the VM whose folder it is in.
func isVMwareLock(name, path string) bool {
	disk, isVMDK := vmwareDisk(path)
	return isVMDK && (name == disk+".vmdk.lck" || name == disk+"-flat.vmdk.lck" || strings.HasSuffix(name, ".vmx.lck"))
}

func isHyperVCheckpoint(name, path string) bool {
	match := hyperVCheckpoint.FindStringSubmatch(name)
	return match != nil && strings.EqualFold(match[1], strings.TrimSuffix(filepath.Base(path), filepath.Ext(path)))
}

// snapshotBeside returns the name of a snapshot that VMware has made of the disk in a file, or "".
func snapshotBeside(path string) string {
	names, _ := fs.Glob(os.DirFS(filepath.Dir(path)), "*-[0-9][0-9][0-9][0-9][0-9][0-9].vmdk") // the pattern is valid
	for _, name := range names {
		if isVMwareSnapshot(name, path) {
			return name
		}
	}
	return ""
}

// isParentOf reports whether a file of the image's folder is a qcow2 overlay or a differencing VHD that builds on the image.
func (im *image) isParentOf(name string) bool {
	f, err := os.Open(filepath.Join(filepath.Dir(im.file.Name()), name))
	if err != nil {
		return false
	}
	defer f.Close()
	child, be := &image{file: f}, binary.BigEndian
	switch head := child.sectorAt(0); {
	case bytes.HasPrefix(head, []byte(qcow2Magic)):
		offset, length := int64(be.Uint64(head[8:])), min(be.Uint32(head[16:]), sector)
		return offset != 0 && filepath.Base(string(child.sectorAt(offset)[:length])) == filepath.Base(im.file.Name())
	case im.format == "vhd" && bytes.HasPrefix(head, []byte(vhdMagic)) && be.Uint32(head[60:]) == differencingVHD:
		// The footer has the ID of its disk, and the offset of the dynamic header. That has the ID of the parent.
		parent := child.sectorAt(int64(be.Uint64(head[16:])))[40:56]
		return bytes.Equal(parent, im.sectorAt(im.fileBytes - sector)[68:84])
	}
	return false
}
