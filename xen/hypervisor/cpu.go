package hypervisor

import "time"

// CPUMeter is a Hypervisor that knows how busy its domains are.
type CPUMeter interface {
	// CPUTimes returns them for all domains, including dom0 and those that the pool does not manage. It disturbs no guest.
	CPUTimes() ([]CPUTime, error)
}

// CPUTime is for how long the processors of a domain have run in all.
type CPUTime struct {
	ID   int // tells it from an earlier domain of its name
	Name string
	Time time.Duration
}
