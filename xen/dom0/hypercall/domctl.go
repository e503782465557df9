package hypercall

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"
)

// The commands of domctl. The command's own structure begins at byte 16.
const (
	domctlPause      = 3
	domctlUnpause    = 4
	domctlInfo       = 5
	domctlShadow     = 10
	domctlSetVCPU    = 12
	domctlGetVCPU    = 13
	domctlResume     = 27
	domctlTrigger    = 28
	domctlGetContext = 33
	domctlSetContext = 34
	domctlSetXSAVE   = 62
	domctlGetXSAVE   = 63

	domctlHead  = 16
	domctlBytes = 144
)

// domctl performs a command about d: fill writes its structure, read takes what came back.
func (x *Xen) domctl(command uint32, d Domain, fill, read func([]byte)) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.domctlLocked(command, d, fill, read)
}

func (x *Xen) domctlLocked(command uint32, d Domain, fill, read func([]byte)) error {
	body := x.newDomctl(x.args, command, d)
	if fill != nil {
		fill(body)
	}
	_, err := x.call(callDomctl, address(x.args))
	if err == nil && read != nil {
		read(body)
	}
	return err
}

// newDomctl writes the head of a command at the start of room, and returns the command's own structure, zeroed.
func (x *Xen) newDomctl(room []byte, command uint32, d Domain) []byte {
	clear(room[:domctlBytes])
	order.PutUint32(room, command)
	order.PutUint32(room[4:], x.version)
	order.PutUint16(room[8:], uint16(d))
	return room[domctlHead:domctlBytes]
}

// Info is what the hypervisor says of a domain.
type Info struct {
	Paused   bool
	Shutdown bool // it stopped itself, or was stopped, for Reason
	Reason   Reason
	Dying    bool
	Pages    uint64 // that it has
	MaxPages uint64 // that it may have
	VCPUs    uint32 // processors online
	UUID     [16]byte
	HVM      bool // PVH too
	Emulated bool // a whole computer is emulated around it: HVM proper
	// SharedInfo is the frame at which an HVM or PVH guest has mapped its shared info page.
	SharedInfo uint64
}

// emulatedPIC tells that a domain has the interrupt controller of a PC: XEN_X86_EMU_PIC. PVH has none.
const emulatedPIC = 1 << 5

// Reason is why a domain stopped: SHUTDOWN_* of sched.h.
type Reason uint8

// The reasons.
const (
	PowerOff Reason = iota
	Reboot
	Suspended
	Crashed
	Watchdog
	SoftReset
)

// Info describes a domain. Errors wrap ErrNoDomain if there is none.
func (x *Xen) Info(d Domain) (Info, error) {
	var i Info
	found := d
	err := x.domctl(domctlInfo, d, nil, func(b []byte) {
		found = Domain(order.Uint16(b))
		flags := order.Uint32(b[4:])
		i = Info{
			Dying: flags&1 != 0, HVM: flags&2 != 0, Shutdown: flags&4 != 0, Paused: flags&8 != 0, Reason: Reason(flags >> 16),
			Pages: order.Uint64(b[8:]), MaxPages: order.Uint64(b[16:]), VCPUs: order.Uint32(b[64:]),
		}
		i.SharedInfo = order.Uint64(b[48:])
		copy(i.UUID[:], b[76:92])
		i.Emulated = order.Uint32(b[104:])&emulatedPIC != 0
	})
	if err == nil && found != d { // it answers for the next one that there is
		err = ErrNoDomain
	}
	if err != nil {
		return Info{}, failed("get its domain info", d, err)
	}
	return i, nil
}

// Pause stops a domain's processors, once more if they are paused already.
func (x *Xen) Pause(d Domain) error { return x.plain(domctlPause, d, "pause") }

// Unpause takes one Pause back.
func (x *Xen) Unpause(d Domain) error { return x.plain(domctlUnpause, d, "unpause") }

// Resume lets a domain go on that stopped itself with a shutdown.
func (x *Xen) Resume(d Domain) error { return x.plain(domctlResume, d, "resume") }

func (x *Xen) plain(command uint32, d Domain, what string) error {
	if err := x.domctl(command, d, nil, nil); err != nil {
		return failed(what, d, err)
	}
	return nil
}

// ContextSize returns how large a buffer Context needs. Xen demands room for every processor that the domain may have, each with all
// registers that the host's have.
func (x *Xen) ContextSize(d Domain) (size int, err error) {
	if err := x.domctl(domctlGetContext, d, nil, func(b []byte) { size = int(order.Uint32(b)) }); err != nil {
		return 0, failed("get the size of its HVM context", d, err)
	}
	return size, nil
}

// Context reads the state of processors and interrupt controllers into buffer, which has ContextSize, and returns its size.
func (x *Xen) Context(d Domain, buffer []byte) (size int, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if err := x.ensure(len(buffer)); err != nil {
		return 0, failed("read its HVM context", d, err)
	}
	room := x.data[:len(buffer)]
	err = x.domctlLocked(domctlGetContext, d, func(b []byte) {
		order.PutUint32(b, uint32(len(room)))
		order.PutUint64(b[8:], address(room))
	}, func(b []byte) { size = int(order.Uint32(b)) })
	if err != nil {
		return 0, failed("read its HVM context", d, err)
	}
	return copy(buffer, room[:size]), nil
}

// SetContext gives a paused domain the state that Context read.
func (x *Xen) SetContext(d Domain, context []byte) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if err := x.ensure(len(context)); err != nil {
		return failed("set its HVM context", d, err)
	}
	n := copy(x.data, context)
	err := x.domctlLocked(domctlSetContext, d, func(b []byte) {
		order.PutUint32(b, uint32(n))
		order.PutUint64(b[8:], address(x.data))
	}, nil)
	if err != nil {
		return failed("set its HVM context", d, err)
	}
	return nil
}

// triggerPower is the power button: XEN_DOMCTL_SENDTRIGGER_POWER.
const triggerPower = 3

// PressPower presses the power button of a domain's emulated computer.
func (x *Xen) PressPower(d Domain) error {
	if err := x.domctl(domctlTrigger, d, func(b []byte) { order.PutUint32(b, triggerPower) }, nil); err != nil {
		return failed("press its power button", d, err)
	}
	return nil
}

// The operations of domctl's shadow_op, and how often it is asked again while the hypervisor is busy with another one.
const (
	shadowOff      = 0
	shadowLogDirty = 2
	shadowClean    = 11
	shadowFinal    = 1 // a mode of shadowClean: pages that the hypervisor keeps mapped for writing count as changed
	shadowTries    = 50
	shadowPause    = 2 * time.Millisecond
)

// shadow performs an operation on the log of changed memory.
func (x *Xen) shadow(d Domain, what string, fill, read func([]byte)) error {
	var err error
	for range shadowTries {
		if err = x.domctl(domctlShadow, d, fill, read); !errors.Is(err, unix.EBUSY) {
			break
		}
		time.Sleep(shadowPause) // XCP-ng answers so while it works on another domain
	}
	if err != nil {
		return failed(what, d, err)
	}
	return nil
}

// LogDirty has the hypervisor note which frames of a domain change, from now on.
func (x *Xen) LogDirty(d Domain) error {
	err := x.logDirty(d)
	if errors.Is(err, unix.EINVAL) { // it is on already, perhaps for the frames of a screen only
		if err = x.LogOff(d); err == nil {
			err = x.logDirty(d)
		}
	}
	return err
}

func (x *Xen) logDirty(d Domain) error {
	return x.shadow(d, "start the dirty page log", func(b []byte) { order.PutUint32(b, shadowLogDirty) }, nil)
}

// LogOff ends that.
func (x *Xen) LogOff(d Domain) error {
	return x.shadow(d, "stop the dirty page log", func(b []byte) { order.PutUint32(b, shadowOff) }, nil)
}

// Clean writes which frames changed since the last Clean into the bitmap, one bit each, and begins anew.
func (x *Xen) Clean(d Domain, bitmap *Bitmap) error {
	return x.shadow(d, "read the dirty page log", func(b []byte) {
		order.PutUint32(b, shadowClean)
		order.PutUint32(b[4:], shadowFinal)
		order.PutUint64(b[16:], address(bitmap.memory))
		order.PutUint64(b[24:], bitmap.frames)
	}, nil)
}
