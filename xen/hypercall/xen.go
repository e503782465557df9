// Package hypercall asks the hypervisor for what no toolstack offers. It stops and releases domains, tells which of
// their memory changed, maps that memory, and reads and sets their processors.
//
//	Xen ──► /dev/xen/privcmd ──► hypervisor ──► memory of /dev/xen/hypercall
//
// It decides nothing and keeps nothing of a domain. Numbers and layouts are those of Xen's public headers
// (domctl.h, memory.h, sched.h, hvm/hvm_op.h) and of Linux' uapi/xen/privcmd.h; they are equal from Xen 4.17 to 4.22.
package hypercall

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/xen/hypervisor"
)

var (
	// ErrNoXen is returned by Open where there is no hypervisor to ask.
	ErrNoXen = errors.New("this machine is not a Xen dom0: /dev/xen/privcmd cannot be opened")
	// ErrVersion is returned by Open for a hypervisor whose interface is not known.
	ErrVersion = errors.New("this version of Xen is not known: install one from 4.17 to 4.22, or a newer Holdfast")
	// ErrNoDomain is wrapped where a domain is not there, or not any more.
	ErrNoDomain = hypervisor.ErrGone
)

// Domain is the number that the hypervisor gave to a domain. It is used again only after all others, some 32,700.
type Domain uint16

// The requests of privcmd, and the hypercalls.
const (
	ioctlHypercall = 0x305000
	ioctlMapBatch  = 32<<16 | 0x5004

	callMemory = 12
	callSched  = 29
	callHVM    = 34
	callDomctl = 36
)

// versions are those of domctl's interface whose layouts are the ones used here.
var versions = []uint32{0x15, 0x16, 0x17, 0x18}

// Xen is the way to the hypervisor. It is safe for concurrent use; calls wait for each other, so who must not wait opens
// its own.
type Xen struct {
	mu      sync.Mutex
	fd      int
	version uint32
	memory  []byte // that the hypervisor reads and writes
	args    []byte // parts of memory
	data    []byte
	// enter makes a hypercall, given its number and arguments. It is privcmd, except in tests.
	enter func(request [6]uint64) (int, error)
}

const (
	argsBytes = 4096
	// dataBytes is room for the frames of a batch and their errors, and for the state of most guests' processors.
	dataBytes = 256 << 10
)

// Open finds the hypervisor and the version of its interface.
func Open() (*Xen, error) {
	fd, err := unix.Open("/dev/xen/privcmd", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoXen, err)
	}
	memory, err := buffer(argsBytes + dataBytes)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("hypercall: memory for the hypervisor: %w", err), unix.Close(fd))
	}
	x := &Xen{fd: fd, memory: memory, args: memory[:argsBytes], data: memory[argsBytes:]}
	x.enter = x.privcmd
	for _, version := range versions {
		x.version = version
		if _, err = x.Info(0); err == nil {
			return x, nil
		}
	}
	return nil, errors.Join(fmt.Errorf("%w: %w", ErrVersion, err), x.Close())
}

// Close gives the way back. Mappings stay.
func (x *Xen) Close() error { return errors.Join(unix.Munmap(x.memory), unix.Close(x.fd)) }

// ensure makes data hold at least so many bytes. The caller holds mu.
func (x *Xen) ensure(bytes int) error {
	if bytes <= len(x.data) {
		return nil
	}
	memory, err := buffer(argsBytes + (bytes+argsBytes-1)&^(argsBytes-1))
	if err != nil {
		return err
	}
	old := x.memory
	x.memory, x.args, x.data = memory, memory[:argsBytes], memory[argsBytes:]
	return unix.Munmap(old)
}

// bufferDevice has memory that is always there for the hypervisor, which faults nothing in. Locked memory is not: the kernel may move it, and
// a hypercall at that moment fails.
const bufferDevice = "/dev/xen/hypercall"

// buffer returns zeroed memory for the hypervisor to read and write.
func buffer(bytes int) ([]byte, error) {
	fd, err := unix.Open(bufferDevice, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("%s, which Linux has since 4.18: %w", bufferDevice, err)
	}
	memory, err := unix.Mmap(fd, 0, bytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	return memory, errors.Join(err, unix.Close(fd)) // the mapping stays
}

var order = binary.LittleEndian

func address(b []byte) uint64 { return uint64(uintptr(unsafe.Pointer(unsafe.SliceData(b)))) }

// call performs a hypercall.
func (x *Xen) call(number uint64, args ...uint64) (int, error) {
	var request [6]uint64
	request[0] = number
	copy(request[1:], args)
	return x.enter(request)
}

func (x *Xen) privcmd(request [6]uint64) (int, error) {
	return x.ioctl(ioctlHypercall, unsafe.Pointer(&request))
}

func (x *Xen) ioctl(request uintptr, argument unsafe.Pointer) (int, error) {
	result, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(x.fd), request, uintptr(argument))
	runtime.KeepAlive(x)
	if errno != 0 {
		return 0, errno
	}
	return int(result), nil
}

// failed names what was asked of which domain.
func failed(what string, d Domain, err error) error {
	if errors.Is(err, unix.ESRCH) {
		err = ErrNoDomain
	}
	return fmt.Errorf("domain %d: %s: %w", d, what, err)
}
