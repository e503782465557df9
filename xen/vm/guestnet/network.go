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

// NIC is a guest's network interface with its plug. Marks, HasOutput and Forget must not block.
type NIC = hypervisor.NIC

// maxMarks is the most that overlapping epochs need.
const maxMarks = 2

// Marks returns how many unreleased marks all of these NICs can hold: 1 or 2.
func Marks(nics []NIC) int {
	marks := maxMarks
	for _, nic := range nics {
		marks = min(marks, nic.Marks())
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

// Of returns the Network that a hypervisor brings with it. For Xen that is Linux bridges or Open vSwitch, sch_plug, and VXLAN in WireGuard.
func Of(h hypervisor.Hypervisor) Network { return builtIn{h} }

type builtIn struct{ hypervisor.Hypervisor }

func (builtIn) Plug(domain hypervisor.Domain) ([]NIC, error) {
	return domain.NICs()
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
