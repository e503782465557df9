package device

import "golang.org/x/sys/unix"

// NextHole returns the first position from at on for which a sparse file has no data. It returns at if there is none, or d is no file.
func NextHole(d Device, at int64) int64 {
	f, is := d.(*file)
	if !is || f.blockDevice {
		return at
	}
	if hole, err := f.Seek(at, unix.SEEK_HOLE); err == nil && hole < f.size {
		return hole
	}
	return at
}
