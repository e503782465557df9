package daemon

import (
	"time"

	"holdfast/xen/pool/settings"
)

// outputLease returns the function that says how long the output leases are that this host asks for and grants at present.
func (p *parts) outputLease(cfg *Config) func() time.Duration {
	return func() time.Duration {
		switch {
		case cfg.Hooks.AlwaysLease:
			return cfg.Engine.Pair.Lease
		case settings.Read(p.node).OutputLease:
			return p.node.FailureDetection() / 2 // so it has run out when a failover begins
		}
		return 0
	}
}
