package filesystem

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// ErrNotFound is returned while no device has a file system.
var ErrNotFound = errors.New("no device has the file system")

// mounted returns what is at the mount points now.
func (f *FileSystem) mounted() ([]entry, error) {
	table, err := readTable()
	return slices.DeleteFunc(table, func(e entry) bool { return !f.isAt(e.Point) }), err
}

// Unmount removes the mounts of a file system that has failed. If its device is still there, no file on it may be open, because the next
// mount would get the same dead superblock. Otherwise open files stay behind, and fail: a guest may keep an ISO image open for months.
func (f *FileSystem) Unmount() error {
	mounted, err := f.mounted()
	if err != nil {
		return err
	}
	for _, e := range slices.Backward(mounted) {
		if e.source != f.Device.Path || Probe(e.Point) == nil {
			continue // somebody has mounted another one, or this one again
		}
		err := unix.Unmount(e.Point, 0)
		if errors.Is(err, unix.EBUSY) && f.Device.Gone() {
			err = unix.Unmount(e.Point, unix.MNT_DETACH)
		}
		if err != nil {
			return fmt.Errorf("unmount %s: %w", e.Point, err)
		}
	}
	return nil
}

// Find returns the one device that has a file system that is not mounted.
func (f *FileSystem) Find() (Device, error) {
	if !f.Device.Gone() && f.isOn(f.Device) {
		return f.Device, nil
	}
	found, err := f.search()
	if errors.Is(err, ErrNotFound) {
		f.Device.reassemble()
		return f.search()
	}
	return found, err
}

func (f *FileSystem) isOn(d Device) bool {
	uuid, err := d.uuid()
	return err == nil && uuid == f.UUID
}

func (f *FileSystem) search() (Device, error) {
	names, err := os.ReadDir(blockDevices)
	if err != nil {
		return Device{}, err
	}
	var found []Device
	for _, name := range names {
		if d := deviceNamed(name.Name()); d.Sectors == f.Device.Sectors && d.mayHaveHostData() && f.isOn(d) {
			found = append(found, d)
		}
	}
	switch len(found) {
	case 0:
		return Device{}, ErrNotFound
	case 1:
		return found[0], nil
	}
	return Device{}, fmt.Errorf("both %s and %s have the UUID %s", found[0].Path, found[1].Path, f.UUID)
}

// Mount checks the file system on the device that Find has returned, and mounts it as it was. It completes an earlier attempt.
func (f *FileSystem) Mount(d Device) error {
	if f.fstabSources() != f.Fstab {
		return errors.New("its entry in /etc/fstab has changed")
	}
	mounted, err := f.mounted()
	if err != nil {
		return err
	}
	first := f.Mounts[0]
	for _, m := range f.Mounts {
		existing := slices.IndexFunc(mounted, func(e entry) bool { return e.Point == m.Point })
		switch {
		case existing >= 0 && deviceAt(mounted[existing].source).Name != d.Name:
			err = fmt.Errorf("%s is mounted at %s in its place", mounted[existing].source, m.Point)
		case existing >= 0:
		case f.Type == "btrfs" && strings.HasSuffix(m.Options, ",subvol="+m.Root), m == first && m.Root == "/":
			err = f.mountDevice(d, m)
		case m != first && first.Root == "/":
			flags, _, _ := strings.Cut(m.Options, ",") // rw or ro
			_, err = run("mount", "-o", "bind,"+flags, filepath.Join(first.Point, m.Root), m.Point)
		default:
			err = fmt.Errorf("only its folder %s was mounted", m.Root)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *FileSystem) mountDevice(d Device, m Mount) error {
	// While it is open, no other disk can get its name.
	held, err := os.Open(d.Path)
	if err != nil {
		return err
	}
	defer held.Close()
	if d.Gone() {
		return ErrNotFound
	}
	if strings.HasPrefix(f.Type, "ext") {
		// The kernel may still cache what the disk did not take. That includes the mark that a check is needed, hence -f.
		if err := unix.IoctlSetInt(int(held.Fd()), unix.BLKFLSBUF, 0); err != nil {
			return fmt.Errorf("drop the cache of %s: %w", d.Path, err)
		}
		const corrected = 1
		_, err := run("e2fsck", "-p", "-f", d.Path)
		if exit, exited := errors.AsType[*exec.ExitError](err); err != nil && (!exited || exit.ExitCode() != corrected) {
			return err
		}
	}
	_, err = run("mount", "-t", f.Type, "-o", m.Options, d.Path, m.Point)
	if err != nil && f.Type == "xfs" && f.Device.Gone() {
		// XFS refuses a UUID that its dead predecessor still has. That one has no device to write to.
		_, err = run("mount", "-t", f.Type, "-o", m.Options+",nouuid", d.Path, m.Point)
	}
	return err
}
