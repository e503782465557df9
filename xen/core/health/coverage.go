package health

import (
	"maps"

	"holdfast/engine/model"
)

// Subject is a VM as a check has found it. Evidence about it says nothing of other homes, or of another definition.
type Subject struct {
	Homes model.NodeSet `json:"homes"`
	// Definition is the revision of that document.
	Definition uint64 `json:"definition"`
}

// Coverage says about which VMs a member has evidence, whether of a fault or of none. A report that was made before a VM got its homes
// has no fault for it either, so only this tells the two apart. Members send it to each other as JSON.
//
// It is nil if the member has no sensor that checks VM by VM.
type Coverage map[model.VMID]Subject

// Lacks reports whether the member has yet to check a VM.
func (c Coverage) Lacks(vm model.VMID, now Subject) bool { return c != nil && c[vm] != now }

// VMSensor is like Sensor, for a check that takes a while for each new VM. No VM is covered until ReportOn says so.
func (m *Monitor) VMSensor(c Component, check string) *Sensor {
	s := m.Sensor(c, check)
	m.mu.Lock()
	defer m.mu.Unlock()
	s.coverage = Coverage{}
	return s
}

// Coverage returns the VMs that all sensors cover. Call it before Faults, so that those are at least as new.
func (m *Monitor) Coverage() (common Coverage) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.sensors {
		if common == nil {
			common = maps.Clone(s.coverage)
		}
		maps.DeleteFunc(common, s.coverage.Lacks)
	}
	return common
}
