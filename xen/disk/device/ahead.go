package device

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// stretch is how much of a file is written ahead at once.
	stretch = 256 << 10
	// block is the unit in which file systems keep what was written.
	block = 4 << 10
)

// writeAhead follows a small write. If that has entered a stretch in which nothing was written yet, it writes the zeros that the rest has.
//
// A file system has to record each first write to room that it has reserved, so the flush behind it takes about twice as long. A guest's log pays that for
// each commit. It enters every stretch, and then pays once. Of scattered writes few enter one: on average they cause as many zeros as they have bytes.
//
// The first write to a block that is shared with a snapshot costs the same, so the rest of such a stretch is written again as it is.
//
// It returns the end of what it has written, or 0.
func (f *file) writeAhead(at, size int64) (written int64) {
	begin := (at + stretch - 1) / stretch * stretch
	from, end := (at+size+block-1)/block*block, min(begin+stretch, f.size)
	if size >= least || begin >= at+size || from >= end {
		return 0
	}
	flags := f.extentFlags(from, end-from)
	if flags&(unwritten|reflinked) == 0 || !f.writing.TryLock() {
		return 0
	}
	defer f.writing.Unlock()
	rest := make([]byte, end-from)
	_, err := f.File.ReadAt(rest, from)
	if err == nil && (flags&reflinked != 0 || IsBlank(rest)) { // the file system knows nothing of writes that are still in memory
		_, _ = f.File.WriteAt(rest, from) // it changes nothing, whether it fails or not
		return end
	}
	return 0
}

// WriteExactly is WriteAt without writing ahead, for a file whose other blocks are to stay shared.
func WriteExactly(d Device, b []byte, at int64) (int, error) {
	f, is := d.(*file)
	if !is {
		return d.WriteAt(b, at)
	}
	if err := f.pacer.BeginWrite(); err != nil {
		return 0, err
	}
	defer f.pacer.EndWrite(f, at, int64(len(b)))
	f.writing.RLock()
	defer f.writing.RUnlock()
	return f.File.WriteAt(b, at)
}

// FS_IOC_FIEMAP of uapi/linux/fs.h, and FIEMAP_EXTENT_UNWRITTEN and FIEMAP_EXTENT_SHARED of fiemap.h.
const (
	mapExtents = 0xc020660b
	unwritten  = 0x800
	reflinked  = 0x2000
)

// mapHeader is struct fiemap, without its extents.
type mapHeader struct {
	start, length          uint64
	flags, mapped, room, _ uint32
}

// mappedExtent is struct fiemap_extent.
type mappedExtent struct {
	logical, physical, length uint64
	_                         [2]uint64
	flags                     uint32
	_                         [3]uint32
}

// extentMap is struct fiemap with room for one extent.
type extentMap struct {
	mapHeader
	first mappedExtent
}

// reserved reports whether a part begins in room that the file system has reserved, and knows no write to.
func (f *file) reserved(at, size int64) bool { return f.extentFlags(at, size)&unwritten != 0 }

// extentFlags returns those of the extent in which a part begins, or 0. It asks ext4 and XFS only. A file system that always copies
// on write records each write anyway, and zeros would use its reserved room up.
func (f *file) extentFlags(at, size int64) (flags uint32) {
	raw, err := f.SyscallConn()
	if err != nil {
		return 0
	}
	m := extentMap{mapHeader: mapHeader{start: uint64(at), length: uint64(size), room: 1}}
	_ = raw.Control(func(fd uintptr) { // it fails only after Close
		var system unix.Statfs_t
		if unix.Fstatfs(int(fd), &system) != nil || system.Type != unix.EXT4_SUPER_MAGIC && system.Type != unix.XFS_SUPER_MAGIC {
			return
		}
		_, _, failure := unix.Syscall(unix.SYS_IOCTL, fd, mapExtents, uintptr(unsafe.Pointer(&m)))
		if failure == 0 && m.mapped == 1 && m.first.logical <= m.start {
			flags = m.first.flags
		}
	})
	return flags
}
