package runner

import (
	"cmp"
	"fmt"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api/refusal"
	"holdfast/xen/core/events"
	"holdfast/xen/core/health"
	"holdfast/xen/vm/guest"
)

// ToolstackFault returns why a host could create no domain at all, or "".
func ToolstackFault(faults []health.Fault, host model.NodeID) string {
	for _, f := range faults {
		if f.Member == host && f.Component == health.Toolstack {
			return f.Cause
		}
	}
	return ""
}

func (m *Core) CheckNoUnmanagedDomain(c *pool.Config) error {
	vm, hosts := m.node.VMName(c.VM), m.cfg.Status.UnmanagedOn(c.VM)&m.Heard()
	if hosts.Empty() {
		return nil
	}
	return RefuseAs(refusal.UnmanagedDomain, fmt.Sprintf("A domain %s that Holdfast did not start is running on %s. Shut it down there first.",
		vm, events.List(m.node.MemberNames(hosts))), "xl shutdown "+vm)
}

func (m *Core) StartImpact(_ Request, p *Plan) string {
	if c := m.node.Pool().VM(p.EngineCommand.VM); c.Level == model.LevelNone || c.Shared {
		return p.VM + " boots."
	}
	return p.VM + " boots, and has one copy until its other host is in sync."
}

// ShutdownTime returns how long a command allows a guest to shut down, which may be guest.NoShutdownLimit.
func (m *Core) ShutdownTime(r Request, id model.VMID) time.Duration {
	if r.ShutdownSeconds != nil {
		return time.Duration(*r.ShutdownSeconds) * time.Second
	}
	return m.defaultShutdownTime(id)
}

func (m *Core) defaultShutdownTime(id model.VMID) time.Duration {
	return cmp.Or(m.cfg.Placement.ShutdownTimeout(id), guest.NoShutdownLimit)
}

func DescribeLimit(limit time.Duration) string {
	if limit == time.Minute {
		return "a minute"
	}
	return events.Duration(limit)
}
