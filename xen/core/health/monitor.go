package health

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"holdfast/engine/model"
)

// Monitor keeps the last report of each sensor of one member. It and its sensors are safe for concurrent use, and never block.
type Monitor struct {
	self     model.NodeID
	patience int

	mu      sync.Mutex
	sensors []*Sensor
}

// NewMonitor returns one without sensors. patience is the machine's timeout multiplier, from 1 on.
func NewMonitor(self model.NodeID, patience int) *Monitor {
	return &Monitor{self: self, patience: patience}
}

// Patience returns the machine's timeout multiplier.
func (m *Monitor) Patience() int { return m.patience }

// MaxAge returns how long the evidence for a component counts on this machine.
func (m *Monitor) MaxAge(c Component) time.Duration {
	return c.Row().MaxAge * time.Duration(m.patience)
}

// Sensor is the source of some evidence. A component may have several.
type Sensor struct {
	monitor   *Monitor
	component Component
	check     string

	reported bool
	at       time.Time // of the last report, or else of its creation
	faults   []Fault
	coverage Coverage
}

// Sensor adds a sensor, which has to report within the component's MaxAge from now on. The member does not count as redundant
// before the first report. check says what hangs if the reports cease, such as "a request to xenstore".
func (m *Monitor) Sensor(c Component, check string) *Sensor {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := &Sensor{monitor: m, component: c, check: check, at: time.Now()}
	m.sensors = append(m.sensors, s)
	return s
}

// Report says that a check has just ended, with all the faults that it has found, in a stable order. They replace the earlier ones.
func (s *Sensor) Report(faults ...Fault) { s.ReportOn(nil, faults...) }

// ReportOn is Report for a VMSensor, which also says which VMs its check has covered. The caller must not change that afterwards.
func (s *Sensor) ReportOn(covered Coverage, faults ...Fault) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	s.reported, s.at, s.faults, s.coverage = true, time.Now(), slices.Clone(faults), covered
}

// Faults returns what the sensors have reported, and a fault for each whose evidence has expired.
func (m *Monitor) Faults() []Fault {
	m.mu.Lock()
	defer m.mu.Unlock()
	var all []Fault
	for _, s := range m.sensors {
		for _, f := range s.current() {
			f.Member, f.Component = m.self, s.component
			if !slices.ContainsFunc(all, f.Same) {
				all = append(all, f)
			}
		}
	}
	return all
}

func (s *Sensor) current() []Fault {
	maxAge := s.monitor.MaxAge(s.component)
	if maxAge == 0 || time.Since(s.at) <= maxAge {
		return s.faults
	}
	if slices.ContainsFunc(s.faults, func(f Fault) bool { return len(f.VMs) == 0 }) {
		return s.faults // they already concern all VMs, and say more
	}
	expired := Fault{Uncertain: true, Cause: fmt.Sprintf("%s has not completed within %.0f s", s.check, maxAge.Seconds())}
	return append([]Fault{expired}, s.faults...)
}

// Failed reports whether a component has a fault, or its evidence has expired.
func (m *Monitor) Failed(c Component) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(m.sensors, func(s *Sensor) bool { return s.component == c && len(s.current()) > 0 })
}

// Unchecked reports whether a sensor has yet to make its first report.
func (m *Monitor) Unchecked() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(m.sensors, func(s *Sensor) bool { return !s.reported })
}
