package dom0

import (
	"errors"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor"
)

// CPUTimes implements hypervisor.CPUMeter.
func (h *Dom0) CPUTimes() (times []hypervisor.CPUTime, err error) {
	const domains = "/local/domain"
	r := nodeReader{store: h.store}
	for _, id := range r.list(domains) {
		cpu, _, err := h.xen.Usage(hypercall.Domain(number(id)))
		if errors.Is(err, hypercall.ErrNoDomain) { // it has just ended
			continue
		}
		if err != nil {
			return nil, err
		}
		times = append(times, hypervisor.CPUTime{ID: number(id), Name: r.read(domains + "/" + id + "/name"), Time: cpu})
	}
	return times, r.err
}
