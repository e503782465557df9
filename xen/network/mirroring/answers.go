package mirroring

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"holdfast/xen/base/nonblock"
)

// mostAnswers is how many answers go with one checkpoint. The guest stands still while they are taken.
const mostAnswers = 256

// answersPerCall is how many of them one system call takes.
const answersPerCall = 64

// Record keeps what a guest answers. If its host is lost between a checkpoint and the release of its answers, the twin believes that it has
// sent them. It would repeat them only when its own time-out has passed. A Record is for one goroutine.
type Record struct {
	socket int
	batch  *nonblock.Batch
}

// NewRecord begins to keep what the guest on a NIC answers.
func NewRecord(nic string) (*Record, error) {
	link, err := netlink.LinkByName(nic)
	if err != nil {
		return nil, err
	}
	// The kernel counts more than half a KiB for each frame, and doubles this: so Take leaves none behind that would get old.
	socket, err := open(link.Attrs().Index, fromGuest, mostAnswers<<8)
	if err != nil {
		return nil, fmt.Errorf("capture the guest's replies on %s: %w", nic, err)
	}
	return &Record{socket: socket, batch: nonblock.NewBatch(answersPerCall, head+largest)}, nil
}

// Where a frame has what fromGuest looks at.
const (
	atProtocol = 23 // of IPv4
	atFlags4   = 47 // of TCP, behind IPv4 without options
	atFlags6   = 67
)

// fromGuest lets through small TCP segments with the end of something said. A frame of a virtual LAN would lose its tag.
var fromGuest = []bpf.Instruction{
	bpf.LoadExtension{Num: bpf.ExtType},
	bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.PACKET_OUTGOING, SkipTrue: 16},
	bpf.LoadExtension{Num: bpf.ExtVLANTagPresent},
	bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: 0, SkipTrue: 14},
	bpf.LoadExtension{Num: bpf.ExtLen},
	bpf.JumpIf{Cond: bpf.JumpGreaterThan, Val: largest, SkipTrue: 12},
	bpf.LoadAbsolute{Off: atType, Size: 2},
	bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.ETH_P_IP, SkipTrue: 4},
	bpf.LoadAbsolute{Off: atProtocol, Size: 1},
	bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.IPPROTO_TCP, SkipTrue: 8},
	bpf.LoadAbsolute{Off: atFlags4, Size: 1},
	bpf.Jump{Skip: 4},
	bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.ETH_P_IPV6, SkipTrue: 5},
	bpf.LoadAbsolute{Off: atNext, Size: 1},
	bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.IPPROTO_TCP, SkipTrue: 3},
	bpf.LoadAbsolute{Off: atFlags6, Size: 1},
	bpf.JumpIf{Cond: bpf.JumpBitsNotSet, Val: pushed, SkipTrue: 1},
	bpf.RetConstant{Val: largest},
	bpf.RetConstant{Val: 0},
}

// Take returns what the guest has answered since the last call. The guest stands still, so its checkpoint knows of all that (R1).
func (r *Record) Take() (frames [][]byte) {
	for n := answersPerCall; n == answersPerCall && len(frames) < mostAnswers; {
		n, _ = r.batch.Receive(uintptr(r.socket)) // after an error there are none
		for frame := range r.batch.Packets() {
			frames = append(frames, bytes.Clone(frame))
		}
	}
	return frames
}

// Close ends it.
func (r *Record) Close() error { return unix.Close(r.socket) }

// turn has what is sent to a tunnel's end enter this host by a NIC instead, as if its guest had sent it. So it passes the NIC's plug and firewall.
func turn(end, nic netlink.Link) error {
	err := netlink.QdiscAdd(&netlink.Clsact{QdiscAttrs: netlink.QdiscAttrs{
		LinkIndex: end.Attrs().Index, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT,
	}})
	if err != nil && !errors.Is(err, unix.EEXIST) {
		return err
	}
	return lead(end, &netlink.MirredAction{
		ActionAttrs: netlink.ActionAttrs{Action: netlink.TC_ACT_STOLEN}, MirredAction: netlink.TCA_INGRESS_REDIR, Ifindex: nic.Attrs().Index,
	})
}

// answer sends frames of a Record in the guest's name.
func (e *Receiver) answer(frames [][]byte) {
	for _, frame := range frames {
		_, _ = unix.Write(e.tunnel, frame) // else the guest repeats it itself
	}
}
