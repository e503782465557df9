package hypercall

import (
	"fmt"

	"golang.org/x/sys/unix"

	"holdfast/engine/planted"
)

const (
	// vcpuBytes is room for a struct vcpu_guest_context, and registerRAX is where that has rax.
	vcpuBytes   = 8 << 10
	registerRAX = 600

	// The XSAVE state of a vCPU begins with XCR0 and with all bits that were ever set in XCR0.
	xsaveEverEnabled = 8
	xcr0SSE          = 1 << 1

	// Offsets in a struct multicall_entry.
	multiResult = 8
	multiArgs   = 16
)

// SetResult makes the hypercall in which the first processor of a stopped domain waits return value. No other register changes.
//
// Xen sets registers only all at once, from a structure that has room for x87 and SSE state, and resets what else XSAVE manages:
// AVX, AVX-512, AMX and PKRU (vcpu_setup_fpu in its i387.c). Linux does not reload these after a cancelled suspend if the same task
// runs next. So the XSAVE state is read before, and written back afterwards.
func (x *Xen) SetResult(d Domain, value uint64) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if err := x.setResult(d, value); err != nil {
		return failed("set the result of its hypercall", d, err)
	}
	return nil
}

func (x *Xen) setResult(d Domain, value uint64) error {
	xsave, err := x.readXSAVE(d)
	if err != nil {
		return fmt.Errorf("read its XSAVE state: %w", err)
	}
	vcpu := func(b []byte) { order.PutUint64(b[8:], address(x.data)) }
	if err := x.domctlLocked(domctlGetVCPU, d, vcpu, nil); err != nil {
		return err
	}
	order.PutUint64(x.data[registerRAX:], value)
	if order.Uint64(xsave[xsaveEverEnabled:])&xcr0SSE == 0 || planted.On(planted.XenLosesAVX) { // the host or the guest does not use XSAVE
		return x.domctlLocked(domctlSetVCPU, d, vcpu, nil)
	}
	// One hypercall makes both changes. If this process were killed between two, the next daemon would resume a damaged guest.
	setVCPU, setXSAVE := x.args[:domctlBytes], x.args[domctlBytes:2*domctlBytes]
	vcpu(x.newDomctl(setVCPU, domctlSetVCPU, d))
	putXSAVE(x.newDomctl(setXSAVE, domctlSetXSAVE, d), 0, xsave)
	return x.multicall(x.args[2*domctlBytes:], setVCPU, setXSAVE)
}

// readXSAVE returns the XSAVE state of the first vCPU. It lies in x.data, after vcpuBytes.
func (x *Xen) readXSAVE(d Domain) ([]byte, error) {
	var features, size uint64
	read := func(b []byte) { features, size = order.Uint64(b[8:]), order.Uint64(b[16:]) }
	if err := x.domctlLocked(domctlGetXSAVE, d, nil, read); err != nil { // without a buffer, Xen names the host's features and their size
		return nil, err
	}
	if err := x.ensure(vcpuBytes + int(size)); err != nil {
		return nil, err
	}
	room := x.data[vcpuBytes:][:size]
	if err := x.domctlLocked(domctlGetXSAVE, d, func(b []byte) { putXSAVE(b, features, room) }, read); err != nil {
		return nil, err
	}
	return room[:size], nil // Xen takes back only this size, which is that of the features that the guest has enabled
}

// putXSAVE fills a struct xen_domctl_vcpuextstate for the first vCPU.
func putXSAVE(b []byte, features uint64, state []byte) {
	order.PutUint64(b[8:], features)
	order.PutUint64(b[16:], uint64(len(state)))
	order.PutUint64(b[24:], address(state))
}

// multicall performs all domctls in order, with its list in room, and returns the first error.
func (x *Xen) multicall(room []byte, domctls ...[]byte) error {
	list := room[:len(domctls)*multiBytes]
	clear(list)
	for i, domctl := range domctls {
		order.PutUint64(list[i*multiBytes:], callDomctl)
		order.PutUint64(list[i*multiBytes+multiArgs:], address(domctl))
	}
	if _, err := x.call(callMulti, address(list), uint64(len(domctls))); err != nil {
		return err
	}
	for i := range domctls {
		if result := int64(order.Uint64(list[i*multiBytes+multiResult:])); result < 0 {
			return unix.Errno(-result)
		}
	}
	return nil
}
