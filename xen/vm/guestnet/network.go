// Package guestnet controls the network traffic of guests: it buffers their output (R1), redirects their traffic through the other
// host when this host's network fails, and mirrors their clients' packets to the twin.
//
//	guest ──► NIC: plug ──► this host's network, or a tunnel to the other host
//	           ▲
//	 Output, Port ── one worker each for plugs, tunnels and mirroring
//
// A Network is the implementation. Port and Output belong to the node's loop, and leave every call that can block to a worker.
package guestnet

import (
	"context"
	"errors"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
)

// Network connects guests to this host's networks. It is safe for concurrent use, and its methods may block.
type Network interface {
	// Plug puts a plug on each NIC of a domain, so that its output waits. With an error it returns the NICs that have one.
	Plug(hypervisor.Domain) ([]NIC, error)
	// Connected reports whether this host reaches all networks of these guests. Networks that it cannot check count as reached,
	// and the error names them.
	Connected([]hypervisor.Definition) (bool, error)
	// Carry connects a tunnel from the other host to the networks of a guest that runs there. Drop ends that.
	Carry(hypervisor.Definition, hypervisor.Tunnel) error
	Drop(model.VMID) error
}

// NIC is a guest's network interface with its plug. hypervisor.NIC describes the methods. Only Spoke must not block.
type NIC interface {
	Hold() error
	Mark() error
	Release() error
	Pass() error
	Drop() error
	Shut() error
	Remove() error
	Announce() error
	HasOutput(then func()) bool
}

// MultiMarker is a NIC whose plug says how many marks it holds. They form a FIFO: Release lets the output before the oldest one go,
// and Hold, Pass and Drop forget them all. One mark too many is an error. Marks never changes, and must not block.
type MultiMarker interface {
	Marks() int
}

// maxMarks is the most that overlapping epochs need.
const maxMarks = 2

// Marks returns how many unreleased marks all of these NICs can hold: 1 or 2. A NIC that is no MultiMarker holds one.
func Marks(nics []NIC) int {
	marks := maxMarks
	for _, nic := range nics {
		m, is := nic.(MultiMarker)
		if !is {
			return 1
		}
		marks = min(marks, m.Marks())
	}
	return marks
}

// AckDetector is a NIC that can tell bare TCP acknowledgements from other output. Without it each of them starts a checkpoint.
// OnlyAcks reports whether Spoke has seen nothing else since the last mark, and no sender is waiting for them. It must not block.
type AckDetector interface {
	OnlyAcks() bool
}

// StreamDetector is a NIC that recognizes bulk transfers from the guest. Without it their barriers follow each other without a gap.
// Streaming reports whether what Spoke has seen since the last mark belongs to one. It must not block.
type StreamDetector interface {
	Streaming() bool
}

// BPDUFilter is a NIC that keeps the guest's spanning tree frames off the network, unless its definition allows them. Without it, or
// after an error, a guest can get its hosts' switch ports disabled.
type BPDUFilter interface {
	FilterBPDUs(guest hypervisor.Definition) error
}

// Redirector is a NIC whose traffic can go through a tunnel. Without it a guest is cut off while its host's network is down.
type Redirector interface {
	Lead(hypervisor.Tunnel) error
	Back() error
}

// Mirrorer is a NIC that supports packet mirroring. Without it clients retransmit after a failover. Forget must not block.
type Mirrorer interface {
	Tell(hypervisor.Tunnel) error
	Hear(hypervisor.Tunnel) error
	Forget()
	Said() [][]byte
	Alert(on bool) error
	Repeat(ctx context.Context, said [][]byte) (packets int, err error)
}

// Of returns the Network that a hypervisor brings with it. For Xen that is Linux bridges or Open vSwitch, sch_plug, and VXLAN in WireGuard.
func Of(h hypervisor.Hypervisor) Network { return builtIn{h} }

type builtIn struct{ hypervisor.Hypervisor }

func (builtIn) Plug(domain hypervisor.Domain) ([]NIC, error) {
	guestNICs, err := domain.NICs()
	nics := make([]NIC, len(guestNICs))
	for i, nic := range guestNICs {
		nics[i] = nic
	}
	return nics, err
}

// Each calls do for every NIC that is a T, and returns all errors.
func Each[T any](nics []NIC, do func(T) error) error {
	var failures []error
	for _, nic := range nics {
		if t, is := nic.(T); is {
			failures = append(failures, do(t))
		}
	}
	return errors.Join(failures...)
}
