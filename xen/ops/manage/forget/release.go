package forget

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/volume"
)

// Each host releases its copy when it learns from the log that the VM was forgotten. Until then the disks may lack the last
// checkpoint, so forget asks the hosts before it says that it is done (R12).

const (
	methodReleased = "manage.released"
	// releaseTimeout is how long forget waits for each host.
	releaseTimeout = 30 * time.Second
)

// forgotten is the argument of methodReleased. The result says why the release has failed, or is empty.
type forgotten struct {
	VM  model.VMID `json:"vm"`
	Gen model.Gen  `json:"generation"` // in which it was forgotten
}

// namesOf returns the names of some hosts, for a step that runs outside the loop.
func (m *Commands) namesOf(hosts model.NodeSet) map[model.NodeID]string {
	names := map[model.NodeID]string{}
	for host := range hosts.All() {
		names[host] = m.node.MemberName(host)
	}
	return names
}

// awaitRelease has a plan wait for the releases of some hosts, and warn of each that is not confirmed. Only a failure of owner, whose
// devices the guest goes on to use, fails the command.
func (m *Commands) awaitRelease(p *runner.Plan, hosts model.NodeSet, owner model.NodeID) {
	names, heard := m.namesOf(hosts), m.Heard()
	p.FollowUp = func(ctx context.Context) (err error) {
		p.Command = "holdfast events" // it cannot be repeated
		vm := &forgotten{p.EngineCommand.VM, p.EngineCommand.Expect}
		for _, host := range slices.Sorted(maps.Keys(names)) {
			var failure *string
			if heard.Has(host) {
				failure, _ = cluster.Ask[forgotten, string](ctx, m.cfg.Cluster, host, methodReleased, vm, releaseTimeout) // nil after any error
			}
			switch {
			case failure == nil:
				p.Warning += " " + names[host] + " has not confirmed that it has handed its disks back. Check its events before you use them."
			case *failure == "":
			case host == owner:
				err = fmt.Errorf("the pool no longer has %s, but its disks on %s may be incomplete: %s", p.VM, names[host], *failure)
			default:
				p.Warning += fmt.Sprintf(" The disks on %s may be incomplete: %s.", names[host], *failure)
			}
		}
		return err
	}
}

// answerReleased is the other side of awaitRelease.
func (m *Commands) answerReleased(ctx context.Context, _ model.NodeID, vm *forgotten) (*string, error) {
	released, err := m.findReleased(ctx, vm)
	if err != nil {
		return nil, err
	}
	if err := released.Wait(ctx); err != nil {
		return new(err.Error()), ctx.Err()
	}
	return new(""), nil
}

// findReleased waits until this host has begun to release a copy: the log may reach it later than a request. It is not for the loop.
func (m *Commands) findReleased(ctx context.Context, vm *forgotten) (*volume.Released, error) {
	for began := time.Now(); ctx.Err() == nil && time.Since(began) <= model.CommandPatience; m.node.Sleep(runner.HostPoll) {
		released, err := runner.InLoop(m.node, func() *volume.Released { return m.cfg.Volumes.Released(vm.VM, vm.Gen) })
		if released != nil || err != nil {
			return released, err
		}
	}
	return nil, errors.New("it has not released them")
}
