package memory

import (
	"time"

	"holdfast/xen/hypervisor"
)

// cpuLoad is how many processors a guest keeps busy, and since when.
type cpuLoad struct {
	cpus  float64
	since time.Time
}

// SetCPULoad has a guest of some name keep so many processors busy whenever this host has it. Other guests are idle.
func (h *Host) SetCPULoad(name string, cpus float64) {
	h.cpuLoads.Store(name, cpuLoad{cpus, time.Now()})
}

// CPUTimes implements hypervisor.CPUMeter. Its domains have no numbers.
func (h *Host) CPUTimes() (times []hypervisor.CPUTime, err error) {
	names, err := h.Domains()
	for _, name := range names {
		t := hypervisor.CPUTime{Name: name}
		if stored, found := h.cpuLoads.Load(name); found {
			l := stored.(cpuLoad)
			t.Time = time.Duration(l.cpus * float64(time.Since(l.since)))
		}
		times = append(times, t)
	}
	return times, err
}
