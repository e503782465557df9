package hypercall

import "golang.org/x/sys/unix"

// PortKind is what an event channel is bound to: EVTCHNSTAT_* of event_channel.h.
type PortKind uint8

// The kinds.
const (
	PortClosed PortKind = iota
	PortUnbound
	PortInterdomain
	PortPIRQ
	PortVIRQ
	PortIPI
	// PortXen is a channel that the hypervisor uses itself, to talk to the device model. It has no number in the header.
	PortXen
)

// Port is an open event channel of a domain.
type Port struct {
	Number uint32   `json:"number"`
	Kind   PortKind `json:"kind"`
	VCPU   uint32   `json:"vcpu,omitempty"`
	// Source is the other domain of an unbound or interdomain channel, and the number of a VIRQ or PIRQ.
	Source uint32 `json:"source,omitempty"`
}

const (
	callMulti    = 13
	callEvent    = 32
	eventStatus  = 5
	multiBytes   = 64 // struct multicall_entry
	statusBytes  = 24 // struct evtchn_status
	portsPerCall = 64 // Xen allocates channels in groups of this size, or of a multiple of it
)

// Ports appends the open event channels of a domain to list, in rising order.
func (x *Xen) Ports(d Domain, list []Port) ([]Port, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	calls, answers := x.data[:portsPerCall*multiBytes], x.data[portsPerCall*multiBytes:][:portsPerCall*statusBytes]
	for first := uint32(1); ; first += portsPerCall { // from 1, so that a batch ends with the first port of the next group
		for i := range portsPerCall {
			call, answer := calls[i*multiBytes:], answers[i*statusBytes:]
			order.PutUint64(call, callEvent)
			order.PutUint64(call[16:], eventStatus)
			order.PutUint64(call[24:], address(answer))
			order.PutUint32(answer, uint32(d))
			order.PutUint32(answer[4:], first+uint32(i))
		}
		if _, err := x.call(callMulti, address(calls), portsPerCall); err != nil {
			return list, failed("list its event channels", d, err)
		}
		for i := range portsPerCall {
			switch errno := unix.Errno(-order.Uint64(calls[i*multiBytes+8:])); errno {
			case 0:
				list = appendPort(list, answers[i*statusBytes:])
			case unix.EACCES:
				list = append(list, Port{Number: first + uint32(i), Kind: PortXen})
			case unix.EINVAL: // beyond the last group
				return list, nil
			default:
				return list, failed("list its event channels", d, errno)
			}
		}
	}
}

func appendPort(list []Port, status []byte) []Port {
	p := Port{Number: order.Uint32(status[4:]), Kind: PortKind(order.Uint32(status[8:])), VCPU: order.Uint32(status[12:])}
	switch p.Kind {
	case PortClosed:
		return list
	case PortUnbound, PortInterdomain:
		p.Source = uint32(order.Uint16(status[16:]))
	case PortVIRQ, PortPIRQ:
		p.Source = order.Uint32(status[16:])
	}
	return append(list, p)
}
