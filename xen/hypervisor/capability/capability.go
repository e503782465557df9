// Package capability resolves the optional interfaces of package hypervisor. It is the only place that asks for them by type
// assertion. A field is nil if the hypervisor lacks that capability.
//
// An assertion fails silently when a signature drifts, so each struct has an interface with all of its capabilities, and package
// dom0 has the compiler check Xen against those.
package capability

import "holdfast/xen/hypervisor"

// Host is what a hypervisor can do besides hypervisor.Hypervisor.
type Host struct {
	Consoles      hypervisor.Consoles
	PortKeeper    hypervisor.PortKeeper
	CPUMeter      hypervisor.CPUMeter
	Lister        hypervisor.Lister
	Screener      hypervisor.Screener
	SharedStorage hypervisor.SharedStorage
	Watchdog      hypervisor.Watchdog
	Toolstack     ToolstackChecker
}

// FullHost has all of them.
type FullHost interface {
	hypervisor.Hypervisor
	hypervisor.Consoles
	hypervisor.PortKeeper
	hypervisor.CPUMeter
	hypervisor.Lister
	hypervisor.Screener
	hypervisor.SharedStorage
	hypervisor.Watchdog
	ToolstackChecker
}

// OfHost returns the capabilities of h, which may be nil.
func OfHost(h hypervisor.Hypervisor) Host {
	return Host{
		as[hypervisor.Consoles](h), as[hypervisor.PortKeeper](h),
		as[hypervisor.CPUMeter](h), as[hypervisor.Lister](h), as[hypervisor.Screener](h), as[hypervisor.SharedStorage](h), as[hypervisor.Watchdog](h),
		as[ToolstackChecker](h),
	}
}

// Domain is what a domain can do besides hypervisor.Domain.
type Domain struct {
	Features       hypervisor.FeatureReporter
	Rebooter       hypervisor.Rebooter
	StopRecorder   hypervisor.StopRecorder
	DiscChanger    hypervisor.DiscChanger
	DiskReporter   hypervisor.DiskReporter
	DiskRedirector hypervisor.DiskRedirector
	Sleeper        hypervisor.Sleeper
	TrafficMeter   hypervisor.TrafficMeter
	DeviceModel    DeviceModelChecker
	GenerationID   GenerationIDSetter
	Clock          RealTimeClock
	Agent          AgentPort
}

// FullDomain has all of them.
type FullDomain interface {
	hypervisor.Domain
	hypervisor.FeatureReporter
	hypervisor.Rebooter
	hypervisor.StopRecorder
	hypervisor.DiscChanger
	hypervisor.DiskReporter
	hypervisor.DiskRedirector
	hypervisor.Sleeper
	hypervisor.TrafficMeter
	DeviceModelChecker
	GenerationIDSetter
	RealTimeClock
	AgentPort
}

// OfDomain returns the capabilities of d, which may be nil.
func OfDomain(d hypervisor.Domain) Domain {
	return Domain{
		as[hypervisor.FeatureReporter](d), as[hypervisor.Rebooter](d), as[hypervisor.StopRecorder](d),
		as[hypervisor.DiscChanger](d), as[hypervisor.DiskReporter](d), as[hypervisor.DiskRedirector](d),
		as[hypervisor.Sleeper](d), as[hypervisor.TrafficMeter](d), as[DeviceModelChecker](d),
		as[GenerationIDSetter](d), as[RealTimeClock](d), as[AgentPort](d),
	}
}

// Source is a hypervisor.Source with its capabilities.
type Source struct {
	hypervisor.Source
	Throttler   hypervisor.Throttler
	Marker      hypervisor.DirtyMarker
	Transparent hypervisor.TransparentSource
	Meter       hypervisor.Meter
	Attempts    hypervisor.AttemptCounter
	Reuser      hypervisor.DeviceReuser
}

// FullSource has all of them.
type FullSource interface {
	hypervisor.Source
	hypervisor.Throttler
	hypervisor.DirtyMarker
	hypervisor.TransparentSource
	hypervisor.Meter
	hypervisor.AttemptCounter
	hypervisor.DeviceReuser
}

// OfSource returns s with its capabilities.
func OfSource(s hypervisor.Source) *Source {
	return &Source{
		s, as[hypervisor.Throttler](s), as[hypervisor.DirtyMarker](s), as[hypervisor.TransparentSource](s), as[hypervisor.Meter](s),
		as[hypervisor.AttemptCounter](s), as[hypervisor.DeviceReuser](s),
	}
}

// Twin is a hypervisor.Twin with its capabilities.
type Twin struct {
	hypervisor.Twin
	Configurable hypervisor.Configurable
	Transparent  hypervisor.TransparentTwin
	Features     hypervisor.FeatureChecker
}

// FullTwin has all of them.
type FullTwin interface {
	hypervisor.Twin
	hypervisor.Configurable
	hypervisor.TransparentTwin
	hypervisor.FeatureChecker
}

// OfTwin returns t with its capabilities.
func OfTwin(t hypervisor.Twin) Twin {
	return Twin{t, as[hypervisor.Configurable](t), as[hypervisor.TransparentTwin](t), as[hypervisor.FeatureChecker](t)}
}

// FullNIC has the optional method of hypervisor.NIC, which package guestnet looks for in any kind of NIC.
type FullNIC interface {
	hypervisor.NIC
	Marks() int
}

func as[T any](v any) T {
	t, _ := v.(T)
	return t
}
