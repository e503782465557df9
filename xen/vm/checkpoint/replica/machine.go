package replica

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/xen/hypervisor/state"
)

// appendMachine appends fields, each behind its length: processors, devices, and for each card its frames in the same form.
// The platform comes last, in the form of a card whose first frame is empty. So does the transparent state after it, with two empty frames.
func appendMachine(b []byte, m *state.Machine) []byte {
	b = appendFields(b, m.Context, m.Devices)
	for _, frames := range m.Said {
		b = appendFields(b, appendFields(nil, frames...))
	}
	if len(m.Platform) > 0 {
		b = appendFields(b, appendFields(nil, nil, m.Platform))
	}
	if n := len(m.Transparent); n > 0 { // it is large, so it is copied only once
		b = protowire.AppendVarint(b, uint64(2*protowire.SizeBytes(0)+protowire.SizeBytes(n)))
		b = appendFields(b, nil, nil, m.Transparent)
	}
	return b
}

// machineRoom returns at least as many bytes as appendMachine appends.
func machineRoom(m *state.Machine) int {
	const lengthBytes = 4 // of a field below 256 MiB
	n := len(m.Context) + len(m.Devices) + len(m.Platform) + len(m.Transparent) + 9*lengthBytes
	for _, frames := range m.Said {
		n += (1 + len(frames)) * lengthBytes
		for _, frame := range frames {
			n += len(frame)
		}
	}
	return n
}

func decodeMachine(b []byte) (state.Machine, error) {
	all, ok := fields(b)
	if !ok || len(all) < 2 {
		return state.Machine{}, fmt.Errorf("%w: the state of processors and devices", ErrPart)
	}
	m := state.Machine{Context: all[0], Devices: all[1]}
	for _, nic := range all[2:] {
		frames, ok := fields(nic)
		if !ok {
			return state.Machine{}, fmt.Errorf("%w: the guest's answers", ErrPart)
		}
		switch {
		case len(frames) == 2 && len(frames[0]) == 0:
			m.Platform = frames[1]
		case len(frames) == 3 && len(frames[0])+len(frames[1]) == 0:
			m.Transparent = frames[2]
		default:
			m.Said = append(m.Said, frames)
		}
	}
	return m, nil
}

func appendFields(b []byte, all ...[]byte) []byte {
	for _, field := range all {
		b = protowire.AppendBytes(b, field)
	}
	return b
}

// mostFields is more cards than a guest has, and more answers than are kept of one. Empty fields take far more memory decoded than on the wire.
const mostFields = 300

func fields(b []byte) (all [][]byte, ok bool) {
	for len(b) > 0 {
		field, n := protowire.ConsumeBytes(b)
		if n < 0 || len(all) == mostFields {
			return nil, false
		}
		all, b = append(all, field), b[n:]
	}
	return all, true
}
