package device

import (
	"errors"
	"math"

	"golang.org/x/sys/unix"
)

// IsHole reports whether the file system says that a range has no data. It never does for a block device.
func IsHole(d Device, at, size int64) bool { return NextData(d, at) >= at+size }

// NextData returns the first position from at on that may have data, or math.MaxInt64 if there is none.
func NextData(d Device, at int64) int64 {
	if sparse, is := d.(interface{ NextData(at int64) int64 }); is {
		return sparse.NextData(at)
	}
	return at
}

// maxReadahead is more than the kernel reads ahead in a file.
const maxReadahead = 64 << 20

// NextData implements the function of the same name.
func (f *file) NextData(at int64) int64 {
	if f.blockDevice {
		return at
	}
	next := f.seekData(at)
	if next == at && f.reserved(at, block) {
		// Preallocated space counts as data while it is in the page cache. Readahead would keep a sequential reader from ever seeing a hole.
		f.Evict(at, maxReadahead)
		next = f.seekData(at)
	}
	return next
}

func (f *file) seekData(at int64) int64 {
	next, err := f.Seek(at, unix.SEEK_DATA)
	switch {
	case errors.Is(err, unix.ENXIO):
		return math.MaxInt64
	case err != nil:
		return at
	}
	return next
}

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
