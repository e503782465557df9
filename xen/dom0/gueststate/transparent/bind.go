package transparent

import (
	"fmt"
	"slices"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/state"
)

// Hypercalls and their operations: xen.h, sched.h, vcpu.h, event_channel.h and hvm/hvm_op.h.
const (
	callVMAssist = 21
	callVCPU     = 24
	callSched    = 29
	callEvent    = 32
	callHVM      = 34

	assistEnable       = 0
	assistRunstateFlag = 5

	schedWatchdog = 6

	vcpuGetRunstate      = 4
	vcpuRegisterRunstate = 5
	vcpuRegisterInfo     = 10

	eventBindVIRQ    = 1
	eventBindPIRQ    = 2
	eventClose       = 3
	eventSend        = 4
	eventAllocate    = 6
	eventBindIPI     = 7
	eventBindVCPU    = 8
	eventUnmask      = 9
	eventInitControl = 11
	eventExpandArray = 12
	eventSetPriority = 13

	hvmSetParam  = 0
	hvmSetUpcall = 23

	domainSelf = 0x7ff0
	// upcallVector is Linux' HYPERVISOR_CALLBACK_VECTOR.
	upcallVector = 0xf3
)

// The HVM parameters that matter here: hvm/params.h.
const (
	paramCallback     = 0
	paramStoreFrame   = 1
	paramStorePort    = 2
	paramConsoleFrame = 17
	paramConsolePort  = 18
)

// words returns a structure of 32-bit members.
func words(values ...uint32) (b []byte) {
	for _, value := range values {
		b = order.AppendUint32(b, value)
	}
	return b
}

// withFrame returns a structure that begins with a frame.
func withFrame(f state.Frame, values ...uint32) []byte {
	return append(order.AppendUint64(nil, uint64(f)), words(values...)...)
}

func eventCall(what string, operation uint64, data []byte) call {
	return call{what, callEvent, []uint64{operation}, data}
}

func portCall(verb string, operation uint64, port uint32, values ...uint32) call {
	return eventCall(fmt.Sprintf("%s its event channel %d", verb, port), operation, append(words(port), words(values...)...))
}

func (v *vcpu) call(what string, operation uint64, data []byte) call {
	return call{fmt.Sprintf("%s of its vCPU %d", what, v.ID), callVCPU, []uint64{operation, uint64(v.ID)}, data}
}

// registrations are the calls that tell Xen where the guest keeps what the two share. All vCPUs but the first must be offline.
func (s *setup) registrations() []call {
	var calls []call
	for _, v := range s.VCPUs {
		if s.Upcall { // before the callback, or Xen would assert the interrupt line that this names only for the toolstack's sake
			calls = append(calls, call{"set its upcall vector", callHVM, []uint64{hvmSetUpcall}, words(v.ID, upcallVector)})
		}
	}
	calls = append(calls,
		// This also makes Xen use the 64-bit layout for all that follows.
		call{"set its callback", callHVM, []uint64{hvmSetParam}, order.AppendUint64(words(domainSelf, paramCallback), s.Callback)},
		call{"enable its runstate update flag", callVMAssist, []uint64{assistEnable, assistRunstateFlag}, nil})
	calls = append(calls, s.watchdogCalls()...)
	for _, v := range s.VCPUs {
		calls = append(calls,
			v.call("register the vcpu_info", vcpuRegisterInfo, withFrame(frameOf(v.Info), uint32(v.Info%state.PageBytes), 0)),
			v.call("register the runstate area", vcpuRegisterRunstate, order.AppendUint64(nil, v.RunstateArea)),
			eventCall("register a control block for its events", eventInitControl, withFrame(v.Control, 0, v.ID, 0, 0)))
	}
	for _, p := range s.PIRQs {
		calls = append(calls, p.mapping())
	}
	for _, f := range s.EventArray {
		calls = append(calls, eventCall("register its event array", eventExpandArray, withFrame(f)))
	}
	return calls
}

// checkOpen fails unless the ports that the twin's host has opened, for xenstore, console and device model, are the guest's too.
func (s *setup) checkOpen(open []hypercall.Port) error {
	toDom0 := func(p hypercall.Port) bool {
		return p.Kind == hypercall.PortUnbound || p.Kind == hypercall.PortInterdomain
	}
	for _, p := range open {
		if !slices.ContainsFunc(s.Ports, func(q hypercall.Port) bool {
			return q.Number == p.Number && (q.Kind == p.Kind || toDom0(p) && toDom0(q))
		}) {
			return fmt.Errorf("this host uses its event channel %d, which the guest uses differently", p.Number)
		}
	}
	return nil
}

// bindings are the calls that open the guest's ports, beside those that are open. Xen always takes the lowest free number, so the gaps are
// filled and closed again. A backend binds its port when it connects.
func (s *setup) bindings(open []hypercall.Port) (calls []call) {
	var gaps []call
	allocate := func() call { return eventCall("allocate an event channel", eventAllocate, words(domainSelf, 0)) }
	next := uint32(1)
	for _, p := range s.Ports {
		for ; next < p.Number; next++ {
			calls, gaps = append(calls, allocate()), append(gaps, portCall("close", eventClose, next))
		}
		switch next++; {
		case slices.ContainsFunc(open, func(q hypercall.Port) bool { return q.Number == p.Number }):
		case p.Kind == hypercall.PortVIRQ:
			calls = append(calls, eventCall("bind a VIRQ", eventBindVIRQ, words(p.Source, p.VCPU, 0)))
		case p.Kind == hypercall.PortPIRQ:
			calls = append(calls, eventCall("bind a PIRQ", eventBindPIRQ, words(p.Source, 0, 0)))
		case p.Kind == hypercall.PortIPI:
			calls = append(calls, eventCall("bind an IPI", eventBindIPI, words(p.VCPU, 0)))
		default:
			calls = append(calls, allocate())
		}
		switch {
		case isTimer(p):
			calls = append(calls, portCall("set the priority of", eventSetPriority, p.Number, timerPriority))
		case p.VCPU != 0 && p.Kind != hypercall.PortVIRQ && p.Kind != hypercall.PortIPI && p.Kind != hypercall.PortXen:
			calls = append(calls, portCall("set the vCPU of", eventBindVCPU, p.Number, p.VCPU))
		}
	}
	return append(calls, gaps...)
}

// checkBound fails unless the twin has the guest's ports, or unbound ones in place of those of backends.
func (s *setup) checkBound(has []hypercall.Port) error {
	unbound := func(p hypercall.Port) hypercall.Port {
		if p.Kind == hypercall.PortInterdomain {
			p.Kind = hypercall.PortUnbound
		}
		return p
	}
	if !slices.EqualFunc(s.Ports, has, func(p, q hypercall.Port) bool { return unbound(p) == unbound(q) }) {
		return fmt.Errorf("its event channels are %v, and those of the guest %v", has, s.Ports)
	}
	return nil
}
