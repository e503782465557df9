package daemon

import (
	"time"

	"holdfast/engine/model"
	"holdfast/xen/internal/observe/doctor"
	"holdfast/xen/internal/pool/settings"
)

// outputLease returns the function that says how long this host's output leases are at present.
func (p *parts) outputLease(cfg *Config) func() time.Duration {
	physical := cfg.InspectMachine && doctor.IsPhysical(doctor.Linux())
	return func() time.Duration {
		switch {
		case cfg.Hooks.AlwaysLease:
			return cfg.Engine.Pair.Lease
		case settings.Read(p.node).OutputLease.Applies(physical):
			return p.node.FailureDetection() / 2 // so it has run out when a failover begins
		}
		return 0
	}
}

// firstSettings returns the order that gives a new pool the settings which existing pools do not get, or a zero order.
func (p *parts) firstSettings(cfg *Config) model.Order {
	if !cfg.InspectMachine || p.node.Document(settings.Key).Revision != 0 {
		return model.Order{}
	}
	order, _, _ := settings.Change(p.node, map[string]string{"output-lease": string(settings.LeaseAuto)}) // it is valid
	return order
}
