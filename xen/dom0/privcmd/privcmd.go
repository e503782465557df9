// Package privcmd uses the two devices through which Linux lets dom0's programs reach Xen. It knows no hypercall: those are in package
// hypercall. Numbers and layouts are those of Linux' uapi/xen/privcmd.h.
package privcmd

import (
	"encoding/binary"
	"errors"
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Device is an open /dev/xen/privcmd.
type Device interface {
	// Hypercall takes the number of one, and its arguments.
	Hypercall(request [6]uint64) (int, error)
	// Map maps frames of a domain, of 8 bytes each, and writes an error number of 4 bytes for each. unix.Munmap ends the mapping.
	Map(domain uint16, frames, results []byte, protection int) ([]byte, error)
	// MapResource maps pages that Xen keeps for a domain, for reading and writing. unix.Munmap ends the mapping.
	MapResource(domain uint16, kind, id uint32, first, pages int) ([]byte, error)
	Close() error
}

// Tests replace these to run without Xen.
var (
	// Open opens the device.
	Open = open
	// Buffer returns zeroed memory for the hypervisor to read and write. unix.Munmap gives it back.
	Buffer = buffer
)

const (
	ioctlHypercall   = 0x305000
	ioctlMapBatch    = 32<<16 | 0x5004
	ioctlMapResource = 32<<16 | 0x5007
	pageBytes        = 4096
)

type device int

func open() (Device, error) {
	fd, err := unix.Open("/dev/xen/privcmd", unix.O_RDWR|unix.O_CLOEXEC, 0)
	return device(fd), err
}

func (d device) Close() error { return unix.Close(int(d)) }

func (d device) Hypercall(request [6]uint64) (int, error) {
	return d.ioctl(ioctlHypercall, unsafe.Pointer(&request))
}

func (d device) Map(domain uint16, frames, results []byte, protection int) ([]byte, error) {
	count := len(frames) / 8
	memory, err := unix.Mmap(int(d), 0, count*pageBytes, protection, unix.MAP_SHARED)
	if err != nil {
		return nil, err
	}
	var request [32]byte
	binary.LittleEndian.PutUint32(request[0:], uint32(count))
	binary.LittleEndian.PutUint16(request[4:], domain)
	binary.LittleEndian.PutUint64(request[8:], Address(memory))
	binary.LittleEndian.PutUint64(request[16:], Address(frames))
	binary.LittleEndian.PutUint64(request[24:], Address(results))
	_, err = d.ioctl(ioctlMapBatch, unsafe.Pointer(&request))
	if err != nil && !errors.Is(err, unix.ENOENT) { // some are missing
		return nil, errors.Join(err, unix.Munmap(memory))
	}
	return memory, nil
}

func (d device) MapResource(domain uint16, kind, id uint32, first, pages int) ([]byte, error) {
	memory, err := unix.Mmap(int(d), 0, pages*pageBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, err
	}
	var request [32]byte
	binary.LittleEndian.PutUint16(request[0:], domain)
	binary.LittleEndian.PutUint32(request[4:], kind)
	binary.LittleEndian.PutUint32(request[8:], id)
	binary.LittleEndian.PutUint32(request[12:], uint32(first))
	binary.LittleEndian.PutUint64(request[16:], uint64(pages))
	binary.LittleEndian.PutUint64(request[24:], Address(memory))
	if _, err := d.ioctl(ioctlMapResource, unsafe.Pointer(&request)); err != nil {
		return nil, errors.Join(err, unix.Munmap(memory))
	}
	return memory, nil
}

func (d device) ioctl(request uintptr, argument unsafe.Pointer) (int, error) {
	result, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(d), request, uintptr(argument))
	if errno != 0 {
		return 0, errno
	}
	return int(result), nil
}

// Address returns where memory is that lies outside Go's heap, such as a Buffer, or is pinned.
func Address(b []byte) uint64 { return uint64(uintptr(unsafe.Pointer(unsafe.SliceData(b)))) }

// bufferDevice has memory that is always there for the hypervisor, which faults nothing in. Locked memory is not: the kernel may move it, and
// a hypercall at that moment fails.
const bufferDevice = "/dev/xen/hypercall"

func buffer(bytes int) ([]byte, error) {
	fd, err := unix.Open(bufferDevice, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("%s, which Linux has since 4.18: %w", bufferDevice, err)
	}
	memory, err := unix.Mmap(fd, 0, bytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	return memory, errors.Join(err, unix.Close(fd)) // the mapping stays
}
