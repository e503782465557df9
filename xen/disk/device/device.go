// Package device is what copies of disks lie on: a raw device, such as an LVM volume, or a file. Tests have devices that lose power.
package device

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"holdfast/xen/base/aio"
)

// Device keeps bytes. Its methods may be called from several goroutines; what two of them write to the same place at once is theirs to order.
type Device interface {
	io.ReaderAt
	io.WriterAt
	// Sync makes durable what was written before. After an error nobody knows what is there of that, whatever a later Sync says.
	Sync() error
	// Size returns its bytes.
	Size() int64
	Close() error
}

// Opener opens devices. Tests have one of their own.
type Opener interface {
	// Open opens a device, or a file that exists, for nobody else to use. It must have so many bytes at least.
	Open(path string, size int64) (Device, error)
	// Create opens a file, or makes it with room for so many bytes. It fails where there is no room, so that no write does later.
	Create(path string, size int64) (Device, error)
}

// System opens the devices and files of this host.
var System Opener = &system{mayFree: func() bool { return false }}

// Freeing is System, but a discard in a file from Create frees the space if may allows it then. The caller keeps that space available.
func Freeing(may func() bool) Opener { return &system{mayFree: may} }

type system struct{ mayFree func() bool }

// SizeOf returns the bytes of a device or file.
func SizeOf(path string) (int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return f.Seek(0, io.SeekEnd)
}

// Extend makes a file larger, with room for all of it, so that no write fails later. What is new are zeros. A file that
// is as large stays as it is.
func Extend(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Size() >= size {
		return err
	}
	more := size - info.Size()
	if err = reserve(f, info.Size(), more); err != nil {
		return errors.Join(fmt.Errorf("make %s larger by %d MiB: %w", path, more>>20, err), f.Truncate(info.Size()))
	}
	return f.Sync()
}

// spare is how many bytes a new disk leaves free at most: others need room there too, such as the daemon for its own records.
const spare = 64 << 20

// Room returns how many bytes are free in a folder, or where it would be made.
func Room(folder string) (int64, error) {
	var room unix.Statfs_t
	err := unix.Statfs(folder, &room)
	for errors.Is(err, unix.ENOENT) && folder != filepath.Dir(folder) {
		folder = filepath.Dir(folder)
		err = unix.Statfs(folder, &room)
	}
	if err != nil {
		return 0, fmt.Errorf("check the free space in %s: %w", folder, err)
	}
	return int64(room.Bavail) * room.Bsize, nil
}

// Fits reports whether something new has room where so many bytes are free. What is small leaves as much as it takes: a copy
// needs little files to be opened at all.
func Fits(size, free int64) bool { return size+min(size, spare) <= free }

// reserve makes a file larger, with room for all of it. Where there is none it takes nothing, also not for a moment.
func reserve(f *os.File, from, more int64) error {
	free, err := Room(filepath.Dir(f.Name()))
	if err == nil && !Fits(more, free) {
		err = unix.ENOSPC
	}
	if err == nil {
		err = unix.Fallocate(int(f.Fd()), 0, from, more)
	}
	if errors.Is(err, unix.EOPNOTSUPP) {
		err = f.Truncate(from + more)
	}
	return err
}

// step is how much of a device is blanked at once: whoever wants the guest's disk meanwhile waits for that.
const step = 64 << 20

// Blank makes a part of a device or file zeros, durably. Thin volumes and files need no room for that, and some devices
// no time. guard does each step, unless there is a reason not to go on. ErrSize is wrapped if the device ends before.
func Blank(path string, from, to int64, guard func(step func() error) error) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err == nil && size < to {
		err = fmt.Errorf("%s: %w: it has %d bytes of %d", path, ErrSize, size, to)
	}
	for ; err == nil && from < to; from += step {
		err = guard(func() error { return blank(f, from, min(step, to-from)) })
	}
	if err != nil {
		return fmt.Errorf("zero the added part of the disk: %w", err)
	}
	return f.Sync()
}

func blank(f *os.File, from, n int64) (err error) {
	for _, way := range []uint32{unix.FALLOC_FL_PUNCH_HOLE, unix.FALLOC_FL_ZERO_RANGE} {
		if err = unix.Fallocate(int(f.Fd()), way|unix.FALLOC_FL_KEEP_SIZE, from, n); !errors.Is(err, unix.EOPNOTSUPP) {
			return err
		}
	}
	_, err = io.CopyN(io.NewOffsetWriter(f, from), zeros{}, n)
	return err
}

// zeros are as many as somebody wants.
type zeros struct{}

func (zeros) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}

// Same reports whether both paths lead to the same device or file.
func Same(one, other string) bool {
	var a, b unix.Stat_t
	if unix.Stat(one, &a) != nil || unix.Stat(other, &b) != nil {
		return false
	}
	if a.Mode&unix.S_IFMT == unix.S_IFBLK && b.Mode&unix.S_IFMT == unix.S_IFBLK {
		return a.Rdev == b.Rdev
	}
	return a.Dev == b.Dev && a.Ino == b.Ino
}

var (
	// ErrInUse is wrapped when something else on this host uses the device.
	ErrInUse = errors.New("something else uses it")
	// ErrSize is wrapped when the device is smaller than it has to be.
	ErrSize = errors.New("it is too small")
)

// file is a file, or a device of the kernel.
type file struct {
	*os.File
	size    int64
	disk    uint64 // the number of the block device that it is, or lies on
	pacer   Pacer
	writing sync.RWMutex // writes share it; zeros that are written ahead have it alone

	// shared is a second, read-only handle for flushes. The kernel holds a handle for a moment after its flush. An exclusive one
	// would make the next Open fail, and the late close of a writable one would look like another program's.
	shared *os.File

	blockDevice bool
	mayFree     func() bool // of a file from Create; any other always may
}

func (system) Open(path string, size int64) (Device, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("open the disk: %w", err)
	}
	return claim(f, size)
}

func (s system) Create(path string, size int64) (Device, error) {
	d, err := create(path, size)
	if f, is := d.(*file); is {
		f.mayFree = s.mayFree
	}
	return d, err
}

func create(path string, size int64) (Device, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err == nil {
		return claim(f, size)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("open the disk: %w", err)
	}
	part := path + ".new"
	if f, err = os.OpenFile(part, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
		return nil, fmt.Errorf("create the disk: %w", err)
	}
	if err = reserve(f, 0, size); err == nil {
		err = errors.Join(f.Sync(), os.Rename(part, path))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create a disk of %d MiB, %s: %w", size>>20, path, err), f.Close(), os.Remove(part))
	}
	if err := f.Close(); err != nil {
		return nil, fmt.Errorf("create the disk: %w", err)
	}
	return System.Open(path, size) // errors name a file as it was opened
}

// claim keeps others away, as far as the kernel can.
func claim(f *os.File, size int64) (Device, error) {
	fail := func(err error) (Device, error) {
		return nil, errors.Join(fmt.Errorf("disk %s: %w", f.Name(), err), f.Close())
	}
	info, err := f.Stat()
	if err != nil {
		return fail(err)
	}
	d := &file{File: f, size: info.Size(), blockDevice: info.Mode()&fs.ModeDevice != 0}
	stat := info.Sys().(*syscall.Stat_t)
	d.disk = uint64(stat.Dev)
	if d.blockDevice {
		d.disk = uint64(stat.Rdev)
		// Only this refuses a device that is mounted, or below another one.
		own, err := os.OpenFile(f.Name(), os.O_RDWR|unix.O_EXCL, 0)
		if errors.Is(err, unix.EBUSY) {
			return fail(fmt.Errorf("%w: it is mounted, or part of another device (lsblk shows it)", ErrInUse))
		}
		if err != nil {
			return fail(err)
		}
		_ = f.Close()
		f, d.File = own, own
		if d.size, err = f.Seek(0, io.SeekEnd); err != nil {
			return fail(err)
		}
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		return fail(fmt.Errorf("%w: another program has it open (fuser -v shows it)", ErrInUse))
	} else if err != nil {
		return fail(err)
	}
	if d.size < size {
		return fail(fmt.Errorf("%w: it has %d bytes of %d", ErrSize, d.size, size))
	}
	if d.shared, err = os.Open(fmt.Sprint("/proc/self/fd/", f.Fd())); err != nil { // the name may lead elsewhere by now
		return fail(err)
	}
	return d, nil
}

// Close releases the lock itself. A child process that is just being started shares it, and would make the next Open fail. A write
// that hangs keeps it until that write ends. A block device stays busy until the child runs its program.
func (f *file) Close() error {
	if raw, err := f.SyscallConn(); err == nil && f.writing.TryLock() {
		defer f.writing.Unlock()
		_ = raw.Control(func(fd uintptr) { _ = unix.Flock(int(fd), unix.LOCK_UN) }) // if it fails, closing releases the lock
	}
	_ = f.shared.Close() // it may be nil
	return f.File.Close()
}

// least is the least that is looked at for zeros when it is written.
const least = 64 << 10

// WriteAt writes. Zeros are there already where nobody has written yet: most of a new disk is copied so.
func (f *file) WriteAt(b []byte, at int64) (int, error) {
	if len(b) >= least && IsBlank(b) && f.untouched(at, int64(len(b))) {
		return len(b), nil
	}
	if err := f.pacer.BeginWrite(); err != nil {
		return 0, err
	}
	f.writing.RLock()
	n, err := f.writeSlices(b, at)
	f.writing.RUnlock()
	end := at + int64(n)
	if err == nil {
		end = max(end, f.writeAhead(at, int64(n)))
	}
	f.pacer.EndWrite(f, at, end-at)
	return n, err
}

// IsBlank reports whether data are zeros.
func IsBlank(data []byte) bool {
	return len(data) == 0 || data[0] == 0 && bytes.Equal(data[1:], data[:len(data)-1])
}

// untouched reports whether a part of a file was never written to, and has zeros. That it has is read: file systems have been known to call fresh data a hole.
func (f *file) untouched(at, size int64) bool {
	if !IsHole(f, at, size) {
		return false
	}
	b := make([]byte, size)
	_, err := f.ReadAt(b, at)
	f.Evict(at, size)
	return err == nil && IsBlank(b)
}

// Evict has the kernel forget what it remembers of a place, so that the next read is of the medium itself. What is not there yet it keeps.
func Evict(d Device, at, size int64) {
	if e, can := d.(interface{ Evict(at, size int64) }); can {
		e.Evict(at, size)
	}
}

func (f *file) Evict(at, size int64) {
	if raw, err := f.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.Fadvise(int(fd), at, size, unix.FADV_DONTNEED) }) // a wish
	}
}

func (f *file) Size() int64 { return f.size }

// Sync makes durable what was written, and of the file's own data what is needed to read it.
func (f *file) Sync() error { return f.pacer.Sync(f) }

// Flush implements Medium.
func (f *file) Flush() error {
	raw, err := cmp.Or(f.shared, f.File).SyscallConn()
	if err != nil {
		return err
	}
	var failure error
	if err := raw.Control(func(fd uintptr) { failure = aio.Fdatasync(fd) }); err != nil {
		return err
	}
	if failure != nil {
		return fmt.Errorf("make %s durable: %w", f.Name(), failure)
	}
	return nil
}
