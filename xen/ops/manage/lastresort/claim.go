package lastresort

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/hypervisor"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/vm/volume"
)

// The commands claim and unclaim answer the to-dos about devices that a host does not recognize, or that no VM uses. They run on that
// host and change only its claims.

func hostOfClaim(r runner.Request) string { return r.GetClaim().GetOn() }

func hostOfUnclaim(r runner.Request) string { return r.GetUnclaim().GetOn() }

// volumeHere returns this host's volume of a VM, or nil. It must not be called in the loop.
func (m *Commands) volumeHere(vm string) (*volume.Volume, error) {
	return runner.InLoop(m.node, func() *volume.Volume {
		if id := m.node.FindVM(vm); id != 0 && m.HasVolume(id) {
			return m.cfg.Guests.Get(id).Volume()
		}
		return nil
	})
}

func (m *Commands) inspectClaim(ctx context.Context, r runner.Request) (runner.Planner, error) {
	asked := r.GetClaim()
	disks, err := m.volumeHere(asked.Vm)
	if err != nil {
		return nil, err
	}
	protected, err := runner.InLoop(m.node, m.ProtectedHere)
	if err != nil {
		return nil, err
	}
	sharing := slices.IndexFunc(protected, func(vm hypervisor.Definition) bool { return runner.HasSharedDisk(vm, asked.Device) })
	var hasData bool
	var obstacle error
	switch {
	case !filepath.IsAbs(asked.Device):
		obstacle = fmt.Errorf("the device must be an absolute path on its host, not %q", asked.Device)
	case sharing >= 0: // the host has no claims on shared storage
		obstacle = fmt.Errorf("the VM %s has its disk on %s", protected[sharing].Name, asked.Device)
	case disks == nil:
		obstacle = fmt.Errorf("this member mirrors no disk of %s", asked.Vm)
	default:
		hasData, obstacle = disks.Claim(ctx, asked.Disk, asked.Device, true)
	}
	var identity string
	if obstacle == nil {
		identity, obstacle = m.cfg.Volumes.Claims().Identify(asked.Device)
	}
	return func(runner.Request) (*runner.Plan, error) {
		p, err := m.PlanForVM(0, "claim", asked.Vm)
		if err != nil {
			return nil, err
		}
		if obstacle != nil {
			return nil, m.Invalid(obstacle)
		}
		device := asked.Device + " on " + m.node.SelfName()
		p.Local, p.Command = true, api.Command("claim", p.VM, asked.Device, "--on", m.node.SelfName())
		p.Identities = runner.Identities{runner.IdentityKey("device", device): fmt.Sprintf("%x", sha256.Sum256([]byte(identity)))} // it can be long
		p.Action = fmt.Sprintf("use %s for the copy of %s", device, p.VM)
		p.Consequence = fmt.Sprintf("%s is not known to have the data of %s. A resync will overwrite it, and ALL ITS DATA is LOST, "+
			"unless you choose this copy with keep-copy or force-start while the VM is down.", device, p.VM)
		if hasData {
			p.Consequence = fmt.Sprintf("%s has the data of %s, and will be used for its copy.", device, p.VM)
		}
		p.Result = fmt.Sprintf("%s is now used for the copy of %s.", device, p.VM)
		p.Prepare = func(ctx context.Context) error {
			_, err := disks.Claim(ctx, asked.Disk, asked.Device, false)
			return err
		}
		return p, nil
	}, nil
}

func (m *Commands) inspectUnclaim(ctx context.Context, r runner.Request) (runner.Planner, error) {
	vm := r.GetUnclaim().GetVm()
	if vm == "" {
		return runner.Failing(runner.Refuse(model.CodeInvalid, "The request needs the name of a VM.", "holdfast unclaim --help")), nil
	}
	disks, err := m.volumeHere(vm)
	if err != nil {
		return nil, err
	}
	obstacle := fmt.Errorf("this host has no unused disks of a VM %q", vm)
	if disks != nil {
		obstacle = disks.Unclaim(ctx, true)
	}
	return func(runner.Request) (*runner.Plan, error) {
		host := m.node.SelfName()
		p := &runner.Plan{Local: true, VM: vm, Command: api.Command("unclaim", vm, "--on", host)}
		p.Action = fmt.Sprintf("hand back the unused disks of %s on %s", vm, host)
		p.Result = fmt.Sprintf("%s has handed back its unused disks of %s. Nothing was deleted.", host, vm)
		if !m.node.Decides() { // the VM may only be missing from this member's log
			return nil, m.Explain(p, model.CodeNoQuorum, "")
		}
		// An operator who answers a to-do about old disks must not give up the present copy with it.
		if m.planUnclaimUnused(p) {
			return p, nil
		}
		if obstacle != nil {
			return nil, m.Invalid(obstacle)
		}
		p.Action = fmt.Sprintf("hand back the devices of %s on %s, and make its copy there in files", vm, host)
		p.Result = fmt.Sprintf("%s has handed back the devices of %s, and makes a new copy in files. Nothing was deleted.", host, vm)
		p.Prepare = func(ctx context.Context) error { return disks.Unclaim(ctx, false) }
		return p, nil
	}, nil
}

// planUnclaimUnused adds a step for each copy under the VM's name that the pool does not use, and reports whether there is any.
func (m *Commands) planUnclaimUnused(p *runner.Plan) bool {
	volumes := m.cfg.Volumes
	for _, c := range m.cfg.Copies.Orphans() {
		if c.Name == p.VM {
			p.Warning += " Its files go to " + filepath.Base(volumes.Place(p.VM).Folder) + ".released in disks.folder."
			p.AlsoPrepare(func(context.Context) error { return volumes.UnclaimOrphan(c.Owner) })
		}
	}
	for _, s := range volumes.Claims().SetAside() {
		if s.VM == p.VM {
			p.AlsoPrepare(func(context.Context) error {
				volumes.Claims().ForgetSetAside(s)
				return volumes.Claims().Save()
			})
		}
	}
	return p.Prepare != nil
}
