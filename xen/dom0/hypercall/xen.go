// Package hypercall asks the hypervisor for what no toolstack offers. It stops and releases domains, tells which of
// their memory changed, maps that memory, and reads and sets their processors.
//
//	Xen ──► /dev/xen/privcmd ──► hypervisor ──► memory of /dev/xen/hypercall
//
// It decides nothing and keeps nothing of a domain. Numbers and layouts are those of Xen's public headers
// (domctl.h, memory.h, sched.h, hvm/hvm_op.h); they are equal from Xen 4.17 to 4.22.
package hypercall

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"golang.org/x/sys/unix"

	"holdfast/xen/dom0/privcmd"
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

// The hypercalls.
const (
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
	device  privcmd.Device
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
	device, err := privcmd.Open()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoXen, err)
	}
	memory, err := privcmd.Buffer(argsBytes + dataBytes)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("hypercall: memory for the hypervisor: %w", err), device.Close())
	}
	x := &Xen{device: device, enter: device.Hypercall, memory: memory, args: memory[:argsBytes], data: memory[argsBytes:]}
	for _, version := range versions {
		x.version = version
		if _, err = x.Info(0); err == nil {
			return x, nil
		}
	}
	return nil, errors.Join(fmt.Errorf("%w: %w", ErrVersion, err), x.Close())
}

// Close gives the way back. Mappings stay.
func (x *Xen) Close() error { return errors.Join(unix.Munmap(x.memory), x.device.Close()) }

// ensure makes data hold at least so many bytes. The caller holds mu.
func (x *Xen) ensure(bytes int) error {
	if bytes <= len(x.data) {
		return nil
	}
	memory, err := privcmd.Buffer(argsBytes + (bytes+argsBytes-1)&^(argsBytes-1))
	if err != nil {
		return err
	}
	old := x.memory
	x.memory, x.args, x.data = memory, memory[:argsBytes], memory[argsBytes:]
	return unix.Munmap(old)
}

var order = binary.LittleEndian

func address(b []byte) uint64 { return privcmd.Address(b) }

// call performs a hypercall.
func (x *Xen) call(number uint64, args ...uint64) (int, error) {
	var request [6]uint64
	request[0] = number
	copy(request[1:], args)
	return x.enter(request)
}

// failed names what was asked of which domain.
func failed(what string, d Domain, err error) error {
	if errors.Is(err, unix.ESRCH) {
		err = ErrNoDomain
	}
	return fmt.Errorf("domain %d: %s: %w", d, what, err)
}
