package hostwatch

import (
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/xen/base/atomicfile"
	"holdfast/xen/disk"
	"holdfast/xen/disk/filesystem"
)

// Copies mounts the file system for copies again. It belongs to the checks of one Disk.
type Copies struct {
	Place     disk.Place // of any copy
	State     string     // the state folder
	Log       *slog.Logger
	Fail      func()              // has all open copies given up
	Remounted func(device string) // reports a repair

	known     filesystem.FileSystem // the one to mount; without a UUID, there is none
	failing   bool                  // the last check has failed
	inService bool                  // it has worked, and has not failed since; if it is unmounted now, somebody wants that
	mountedAt time.Time             // when that was tried last
	obstacle  error                 // why it failed
}

// copiesRecord is stored, because the disk may be missing when the daemon starts.
type copiesRecord struct {
	Folder     string                `json:"folder"`
	FileSystem filesystem.FileSystem `json:"fileSystem"`
}

// remountRest spares a dying disk, which fails again after each mount.
const remountRest = time.Minute

func (c *Copies) file() string   { return filepath.Join(c.State, "copies-filesystem.json") }
func (c *Copies) folder() string { return filepath.Dir(c.Place.Folder) }

// Load reads which file system had the copies last. It comes before the first check.
func (c *Copies) Load() {
	var record copiesRecord
	text, _ := os.ReadFile(c.file()) // without it, nothing is mounted
	if json.Unmarshal(text, &record) == nil && record.Folder == c.folder() && len(record.FileSystem.Mounts) > 0 {
		c.known = record.FileSystem
	}
}

// identify adds the UUID to a file system that may be mounted again.
func (c *Copies) identify(f filesystem.FileSystem) filesystem.FileSystem {
	if f.Device.Name == "" || f.Covers(c.State) { // the daemon cannot do without its own
		return filesystem.FileSystem{}
	}
	if err := f.Identify(); err != nil {
		c.Log.Warn("the file system for copies may not be mounted again after a failure", "error", err)
	}
	return f
}

// adopt records the file system that has the copies now.
func (c *Copies) adopt(f filesystem.FileSystem) {
	if reflect.DeepEqual(f, c.known) {
		return
	}
	if c.inService && c.known.Device.Gone() {
		c.Fail() // somebody else has mounted it again since the last check
	}
	c.known = f
	text, err := json.Marshal(copiesRecord{c.folder(), f})
	if err == nil {
		err = atomicfile.Write(c.file(), text)
	}
	if err != nil {
		c.Log.Warn("cannot record which file system has the copies", "error", err)
	}
}

// works follows a check that has passed without a repair.
func (c *Copies) works() { c.failing, c.inService, c.obstacle = false, true, nil }

// repair takes the next step after a check has failed. It reports whether it has mounted the file system, or else what keeps it from
// that, apart from the disk itself.
func (c *Copies) repair(failure error) (mounted bool, obstacle error) {
	f, first := &c.known, !c.failing
	c.failing = true
	unmounted, readOnly := errors.Is(failure, disk.ErrNotMounted), errors.Is(failure, unix.EROFS)
	gone := f.Device.Gone()
	dead := errors.Is(failure, unix.EIO) || errors.Is(failure, unix.EUCLEAN) || errors.Is(failure, unix.ENODEV)
	if !dead && !readOnly && !unmounted {
		return false, nil // the daemon may be out of descriptors or memory
	}
	if !unmounted || gone {
		c.Fail()
	}
	switch {
	case f.UUID == "":
		return false, nil
	case !gone && (readOnly || unmounted && c.inService):
		// Revive, which the copies call too, repairs what the kernel has made read-only, and mounts only what it has unmounted itself.
		if mounted, _ = c.Place.Revive(); mounted {
			c.Remounted(f.Device.Path)
		}
		return mounted, nil
	case first && unmounted && !c.inService:
		return false, nil // the host may be booting, and about to mount it
	case !unmounted && !gone && time.Since(c.mountedAt) < remountRest:
		return false, nil
	}
	c.inService = false
	if err := f.Unmount(); err != nil {
		if first && errors.Is(err, unix.EBUSY) {
			return false, nil // the copies are just being closed
		}
		return false, err
	}
	return c.mount()
}

func (c *Copies) mount() (mounted bool, obstacle error) {
	f := c.known
	device, err := f.Find()
	if err == nil {
		if c.obstacle == nil || time.Since(c.mountedAt) >= remountRest {
			c.obstacle, c.mountedAt = f.Mount(device), time.Now()
		}
		err = c.obstacle
	}
	if errors.Is(err, filesystem.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	f.Device, c.failing = device, false
	c.adopt(f)
	c.Remounted(device.Path)
	return true, nil
}
