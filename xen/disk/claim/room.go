package claim

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"holdfast/xen/disk/device"
)

// KeepFree has new and growing disks leave some bytes free in their folder. It must precede the first use of an Access.
func (t *Table) KeepFree(reserved func(folder string) int64) { t.reserved = reserved }

// Reserved returns how many bytes have to stay free in a folder.
func (a *Access) Reserved(folder string) int64 {
	if a.table == nil || a.table.reserved == nil {
		return 0
	}
	return a.table.reserved(folder)
}

// Room is device.Room without what is reserved.
func (a *Access) Room(folder string) (int64, error) {
	free, err := device.Room(folder)
	return max(0, free-a.Reserved(folder)), err
}

// checkRoom fails if a disk's file would take reserved space at a size. Metadata may: a running VM depends on it.
func (a *Access) checkRoom(path string, size int64) error {
	folder := filepath.Dir(path)
	if IsMetadata(path) || a.Reserved(folder) == 0 {
		return nil
	}
	if info, err := os.Stat(path); err == nil {
		size -= info.Size()
	}
	if room, err := a.Room(folder); err == nil && !device.Fits(size, room) {
		return fmt.Errorf("allocate %d MiB for %s: %w, apart from what is reserved for the VMs", size>>20, path, unix.ENOSPC)
	}
	return nil
}
