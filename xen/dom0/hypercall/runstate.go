package hypercall

import "time"

const domctlVCPUInfo = 14 // XEN_DOMCTL_getvcpuinfo

// RunState is what Xen's scheduler says of a vCPU. One that is online, but neither idle nor running, waits for a physical CPU or for
// its device model, or is paused.
type RunState struct {
	Online, Idle, Running bool
	Time                  time.Duration // for which it has run
}

// RunState describes one vCPU of a domain.
func (x *Xen) RunState(d Domain, vcpu uint32) (RunState, error) {
	var s RunState
	err := x.domctl(domctlVCPUInfo, d, func(b []byte) { order.PutUint32(b, vcpu) }, func(b []byte) {
		s = RunState{Online: b[4] != 0, Idle: b[5] != 0, Running: b[6] != 0, Time: time.Duration(order.Uint64(b[8:]))}
	})
	if err != nil {
		return RunState{}, failed("get the state of a vCPU", d, err)
	}
	return s, nil
}
