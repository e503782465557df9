package manage

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/volume"
)

// The commands claim and unclaim answer the to-dos about devices that a host does not recognize, or that no VM uses. They run on that
// host and change only its claims.

func hostOfClaim(r request) string   { return r.GetClaim().GetOn() }
func hostOfUnclaim(r request) string { return r.GetUnclaim().GetOn() }

// volumeHere returns this host's volume of a VM, or nil. It must not be called in the loop.
func (m *lastResortCommands) volumeHere(vm string) (*volume.Volume, error) {
	return inLoop(m.node, func() *volume.Volume {
		if id := m.node.FindVM(vm); id != 0 && m.hasVolume(id) {
			return m.cfg.Guests.Get(id).Volume()
		}
		return nil
	})
}

func (m *lastResortCommands) inspectClaim(ctx context.Context, r request) (planner, error) {
	asked := r.GetClaim()
	disks, err := m.volumeHere(asked.Vm)
	if err != nil {
		return nil, err
	}
	protected, err := inLoop(m.node, m.protectedHere)
	if err != nil {
		return nil, err
	}
	sharing := slices.IndexFunc(protected, func(vm hypervisor.Definition) bool { return hasSharedDisk(vm, asked.Device) })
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
	return func(request) (*plan, error) {
		p, err := m.planForVM(0, "claim", asked.Vm)
		if err != nil {
			return nil, err
		}
		if obstacle != nil {
			return nil, m.invalid(obstacle)
		}
		device := asked.Device + " on " + m.node.SelfName()
		p.local, p.command = true, api.Command("claim", p.vm, asked.Device, "--on", m.node.SelfName())
		p.identities = identities{identityKey("device", device): fmt.Sprintf("%x", sha256.Sum256([]byte(identity)))} // it can be long
		p.action = fmt.Sprintf("use %s for the copy of %s", device, p.vm)
		p.consequence = fmt.Sprintf("%s is not known to have the data of %s. A resync will overwrite it, and ALL ITS DATA is LOST, "+
			"unless you choose this copy with keep-copy or force-start while the VM is down.", device, p.vm)
		if hasData {
			p.consequence = fmt.Sprintf("%s has the data of %s, and will be used for its copy.", device, p.vm)
		}
		p.result = fmt.Sprintf("%s is now used for the copy of %s.", device, p.vm)
		p.prepare = func(ctx context.Context) error {
			_, err := disks.Claim(ctx, asked.Disk, asked.Device, false)
			return err
		}
		return p, nil
	}, nil
}

func (m *lastResortCommands) inspectUnclaim(ctx context.Context, r request) (planner, error) {
	vm := r.GetUnclaim().GetVm()
	if vm == "" {
		return failing(refuse(model.CodeInvalid, "The request needs the name of a VM.", "holdfast unclaim --help")), nil
	}
	disks, err := m.volumeHere(vm)
	if err != nil {
		return nil, err
	}
	obstacle := fmt.Errorf("this host has no unused disks of a VM %q", vm)
	if disks != nil {
		obstacle = disks.Unclaim(ctx, true)
	}
	return func(request) (*plan, error) {
		host := m.node.SelfName()
		p := &plan{local: true, vm: vm, command: api.Command("unclaim", vm, "--on", host)}
		p.action = fmt.Sprintf("hand back the unused disks of %s on %s", vm, host)
		p.result = fmt.Sprintf("%s has handed back its unused disks of %s. Nothing was deleted.", host, vm)
		if !m.node.Decides() { // the VM may only be missing from this member's log
			return nil, m.explain(p, model.CodeNoQuorum, "")
		}
		// An operator who answers a to-do about old disks must not give up the present copy with it.
		if m.planUnclaimUnused(p) {
			return p, nil
		}
		if obstacle != nil {
			return nil, m.invalid(obstacle)
		}
		p.action = fmt.Sprintf("hand back the devices of %s on %s, and make its copy there in files", vm, host)
		p.result = fmt.Sprintf("%s has handed back the devices of %s, and makes a new copy in files. Nothing was deleted.", host, vm)
		p.prepare = func(ctx context.Context) error { return disks.Unclaim(ctx, false) }
		return p, nil
	}, nil
}

// planUnclaimUnused adds a step for each copy under the VM's name that the pool does not use, and reports whether there is any.
func (m *lastResortCommands) planUnclaimUnused(p *plan) bool {
	volumes := m.cfg.Volumes
	for _, c := range m.cfg.Copies.Orphans() {
		if c.Name == p.vm {
			p.warning += " Its files go to " + filepath.Base(volumes.Place(p.vm).Folder) + ".released in disks.folder."
			p.alsoPrepare(func(context.Context) error { return volumes.UnclaimOrphan(c.Owner) })
		}
	}
	for _, s := range volumes.Claims().SetAside() {
		if s.VM == p.vm {
			p.alsoPrepare(func(context.Context) error {
				volumes.Claims().ForgetSetAside(s)
				return volumes.Claims().Save()
			})
		}
	}
	return p.prepare != nil
}

// reservation returns the step that claims this host's devices for the named disks of a VM, before the pool decides about them.
func (m *core) reservation(id model.VMID, definition hypervisor.Definition, disks []hypervisor.Disk) func(context.Context) error {
	var names []string
	for _, d := range disks {
		if d.Devices[m.node.Self()] != "" {
			names = append(names, d.Name)
		}
	}
	return func(ctx context.Context) error {
		if len(names) == 0 {
			return nil
		}
		return m.cfg.Volumes.Reserve(ctx, id, definition, names)
	}
}
