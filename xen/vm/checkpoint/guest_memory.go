package checkpoint

import (
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/frameset"
	"holdfast/xen/hypervisor/state"
)

// guestMemory is a hypervisor.Source with its optimizations. Xen has them all. One that a fake does not model is nil.
type guestMemory struct {
	hypervisor.Source
	Throttler   hypervisor.Throttler
	Marker      hypervisor.DirtyMarker
	Transparent hypervisor.TransparentSource
	Meter       hypervisor.Meter
	Attempts    hypervisor.AttemptCounter
	Reuser      hypervisor.DeviceReuser
}

func newGuestMemory(s hypervisor.Source) *guestMemory {
	m := &guestMemory{Source: s}
	m.Throttler, _ = s.(hypervisor.Throttler)
	m.Marker, _ = s.(hypervisor.DirtyMarker)
	m.Transparent, _ = s.(hypervisor.TransparentSource)
	m.Meter, _ = s.(hypervisor.Meter)
	m.Attempts, _ = s.(hypervisor.AttemptCounter)
	m.Reuser, _ = s.(hypervisor.DeviceReuser)
	return m
}

// AllSet is All.
func (s *guestMemory) AllSet() (*frameset.Set, error) {
	if sets, is := s.Source.(hypervisor.SetSource); is {
		return sets.AllSet(), nil
	}
	return toSet(s.All())
}

// ChangedSet is Changed.
func (s *guestMemory) ChangedSet() (*frameset.Set, error) {
	if sets, is := s.Source.(hypervisor.SetSource); is {
		return sets.ChangedSet()
	}
	return toSet(s.Changed())
}

func toSet(frames []state.Frame, err error) (*frameset.Set, error) {
	set := &frameset.Set{}
	set.Add(frames...)
	return set, err
}
