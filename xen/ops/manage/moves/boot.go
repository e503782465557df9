package moves

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/cluster"
)

// refuseUnbootable returns a refusal if a host is known to be unable to boot or resume a VM that runs, and otherwise nil.
func (m *Commands) refuseUnbootable(c *pool.Config, host model.NodeID) error {
	vm, name := m.node.VMName(c.VM), m.node.MemberName(host)
	blocked := m.cfg.Status.Migration(c).GetBlocked()
	switch why := cmp.Or(m.cfg.Inventory.Unbootable(name, vm), runner.ToolstackFault(m.cfg.Status.Faults(), host)); {
	case c.Off || host == model.NoNode:
	case m.cfg.Status.BootFailedOn(c).Has(host):
		return runner.Refuse(model.CodeUnavailable, m.cfg.Status.DescribeBootFailure(c, model.Nodes(host)), "")
	case why != "":
		return runner.Refuse(model.CodeUnavailable, fmt.Sprintf("%s could not boot %s: %s.", name, vm, why), api.Command("status", vm))
	case blocked != "":
		text := fmt.Sprintf("%s cannot move to %s at level ft, because %s. At level ha it moves with a shutdown.", vm, name, blocked)
		return runner.Refuse(model.CodeUnavailable, text, api.Command("status", vm))
	}
	return nil
}

// refuseEvacuation returns a refusal if one of a host's VMs would not boot on its other host, and otherwise nil.
func (m *Commands) refuseEvacuation(host model.NodeID) (err error) {
	for _, c := range m.node.Pool().VMs() {
		if c.Primary == host && c.Level != model.LevelNone {
			err = cmp.Or(err, m.refuseUnbootable(&c, c.Partner(host)))
		}
	}
	return err
}

// movesMayBeBlocked reports whether a plan needs fresh reports to know if an ft VM can move. It must not be called in the loop.
func (m *Commands) movesMayBeBlocked() bool {
	inDoubt := func(c pool.Config) bool {
		hostsDiffer := m.node.Release(c.Primary) != m.node.Release(c.Partner(c.Primary))
		return c.Level == model.LevelFT && (hostsDiffer || m.cfg.Status.Migration(&c).GetBlocked() != "")
	}
	found, _ := runner.InLoop(m.node, func() bool { return slices.ContainsFunc(m.node.Pool().VMs(), inDoubt) })
	return found
}

// awaitGuest waits until the guest of a VM that was moved to a host runs there. It must not be called in the loop.
func (m *Commands) awaitGuest(ctx context.Context, id model.VMID, host model.NodeID) error {
	for deadline := time.Now().Add(cluster.CallTimeout); ; {
		var c pool.Config
		var vm, name string
		var heard bool
		if err := m.node.Do(func() {
			c, vm, name, heard = m.node.Pool().VM(id), m.node.VMName(id), m.node.MemberName(host), m.Heard().Has(host)
		}); err != nil {
			return err
		}
		home, answered := m.cfg.Inventory.AskHomes(ctx, &c, model.Nodes(host), false)[host]
		switch {
		case home.Running:
			return nil
		case home.BootFailure != "":
			return runner.Definite(fmt.Errorf("%s failed to boot %s: %s. It goes back to its other host", name, vm, home.BootFailure))
		case !answered && !heard:
			return fmt.Errorf("%s was lost before it ran %s", name, vm)
		case c.Primary == host && !c.Off:
			deadline = time.Time{}
		case time.Now().After(deadline): // until then this member may not have learned of the move
			return fmt.Errorf("%s was stopped or moved again before it ran on %s", vm, name)
		}
		m.node.Sleep(runner.HostPoll)
	}
}
