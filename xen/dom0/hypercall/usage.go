package hypercall

import "time"

// domainBlocked is XEN_DOMINF_blocked: all processors that are online wait for an event.
const domainBlocked = 1 << 4

// Usage returns for how long a domain's processors have run in all, and whether one of them has work to do. The time includes what Xen
// does on their behalf, such as handling faults. Unlike Dirty it does not pause the domain.
func (x *Xen) Usage(d Domain) (cpu time.Duration, runnable bool, err error) {
	found := d
	err = x.domctl(domctlInfo, d, nil, func(b []byte) {
		found, runnable, cpu = Domain(order.Uint16(b)), order.Uint32(b[4:])&domainBlocked == 0, time.Duration(order.Uint64(b[56:]))
	})
	if err == nil && found != d { // it answers for the next one that there is
		err = ErrNoDomain
	}
	if err != nil {
		return 0, false, failed("get its CPU time", d, err)
	}
	return cpu, runnable, nil
}
