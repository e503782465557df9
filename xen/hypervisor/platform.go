package hypervisor

import "holdfast/xen/hypervisor/state"

// Configurable is a Twin that takes a guest's platform ahead of a failover, so that a host that cannot offer it is found out in time.
type Configurable interface {
	// Configure is called after the pages of each checkpoint are written. After an error the twin is void.
	Configure(machine *state.Machine) error
}

// FeatureReporter is a Domain that knows its guest's CPU features.
type FeatureReporter interface {
	// CPUFeatures returns those that the guest sees, in the form of Release.Features, or "" if they are not known. They do not change
	// once it has run.
	CPUFeatures() (string, error)
}

// FeatureChecker is a Twin that knows which CPU features its guest would lose on this host.
type FeatureChecker interface {
	// MissingFeatures names those that the guest had in its newest checkpoint, and that the twin did not get. It follows Configure.
	MissingFeatures() ([]string, error)
}
