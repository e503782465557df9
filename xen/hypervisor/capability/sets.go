package capability

import (
	"holdfast/xen/hypervisor/frameset"
	"holdfast/xen/hypervisor/state"
)

// SetSource returns sets where a hypervisor.Source returns lists, which take 512 MiB for a guest of 256 GiB.
type SetSource interface {
	AllSet() *frameset.Set
	ChangedSet() (*frameset.Set, error)
}

// AllSet is All.
func (s *Source) AllSet() (*frameset.Set, error) {
	if sets := as[SetSource](s.Source); sets != nil {
		return sets.AllSet(), nil
	}
	return toSet(s.All())
}

// ChangedSet is Changed.
func (s *Source) ChangedSet() (*frameset.Set, error) {
	if sets := as[SetSource](s.Source); sets != nil {
		return sets.ChangedSet()
	}
	return toSet(s.Changed())
}

func toSet(frames []state.Frame, err error) (*frameset.Set, error) {
	set := &frameset.Set{}
	set.Add(frames...)
	return set, err
}
