package manage

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/units"
	"holdfast/xen/core/events"
	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/snapstore"
	"holdfast/xen/disk/space"
	"holdfast/xen/disk/staging"
	"holdfast/xen/disk/sums"
	"holdfast/xen/pool/inventory"
)

// A VM that is derived from another one's disks is an import whose files the daemon fills itself. That can take hours, so the VM is
// admitted before and again afterwards. Whatever an interruption leaves is removed like any abandoned import.

// origin is what a new VM is made from.
type origin struct {
	manifest     archive.Manifest
	keepIdentity bool   // the new VM replaces one that is gone, by default at its level
	what         string // "the snapshot monday of db"
	command      string // as it is typed
	warning      string // as in plan
	// clone says that the disks come from this host, and may share its blocks. image names their VM, unless they are a snapshot.
	clone bool
	image string
	// fill writes the disks of the manifest, which read as zeros, and calls room before each write. It runs outside the loop.
	fill func(ctx context.Context, p *plan, to []snapstore.Target, room func(bytes int64) error) error
	// extract takes the place of fill if the VM comes from another hypervisor. It returns a further warning.
	extract func(ctx context.Context, p *plan, paths []string) (string, error)
	// added is called outside the loop when the pool has the VM. It may be nil.
	added func()
}

// derivation is a new VM and its origin.
type derivation struct {
	origin
	vm      *newVM
	ejected []string // the ISO images of the original that have been deleted
	dropped []string // the settings that stay with the original
	request space.Request
}

func (m *importCommands) inspectDerived(ctx context.Context, as *v1.NewVM, from origin) (planner, error) {
	level := "none"
	if from.keepIdentity {
		level = from.manifest.Level
	}
	vm := &newVM{Import: &v1.Import{
		Vm: as.GetName(), Level: cmp.Or(as.GetLevel(), level), Second: as.GetSecond(), Config: from.manifest.Config, NewIdentity: !from.keepIdentity,
	}}
	vm.Disconnected = as.GetDisconnected() || vm.NewIdentity && !as.GetConnected() // it has the IP addresses of the original
	if err := m.locateImport(vm); err != nil {
		return failing(err), nil
	}
	d := &derivation{origin: from, vm: vm}
	if vm.NewIdentity {
		vm.Config, d.dropped = m.cfg.Toolstack.DropExclusive(vm.Config)
	}
	if err := m.ejectDeletedDiscs(d); err != nil {
		return nil, err
	}
	files := map[string]int64{}
	for _, disk := range from.manifest.Disks {
		vm.Disks = append(vm.Disks, &v1.ImportDisk{Name: disk.Name, Bytes: uint64(disk.Size), SectorBytes: uint32(disk.SectorSize)})
		files[vm.folder.File(disk.Name)] = disk.Size
	}
	if from.clone || from.extract != nil { // another program cannot ask for room before each write, so its files are reserved too
		d.request, vm.spaceChecked = space.Request{Image: from.image, Clone: files}, from.clone
	}
	_, noRoom := m.cfg.Volumes.Space().Check(d.request)
	return m.inspectNewVM(ctx, vm, func(r request, _ *newVM) (*plan, error) {
		if m.runner.inProgress(func(p *plan) bool { return p.engineCommand.Kind == model.CommandCreate && p.vm == vm.Vm }) {
			return nil, refuse(model.CodeBusy, "Another VM named "+vm.Vm+" is being created.", api.Command("operations", vm.Vm))
		}
		p, err := m.planDerived(r, d)
		if err != nil {
			return nil, err
		}
		if noRoom != nil {
			return nil, inadmissible(fmt.Errorf("%s cannot store %s: %w", m.node.SelfName(), vm.Vm, noRoom))
		}
		p.prepare, p.progress = nil, "The disks are being copied on "+m.node.SelfName()+"."
		p.run = func(ctx context.Context) error { return m.derive(ctx, r, p, d) }
		return p, nil
	})
}

// ejectDeletedDiscs empties the drives whose images the pool no longer has. Only a VM keeps its image from being deleted: a snapshot does
// not, nor a clone that is still being copied. It must not be called in the loop.
func (m *importCommands) ejectDeletedDiscs(d *derivation) error {
	pool, err := m.node.Snapshot()
	if err != nil {
		return err
	}
	config, ejected := m.cfg.Toolstack.EjectDeleted(d.vm.Config, func(id string) bool { return inventory.ListsDisc(pool, id) })
	d.vm.Config, d.ejected = config, append(d.ejected, ejected...)
	return nil
}

// planDerived returns the plan that adds the VM to the pool.
func (m *importCommands) planDerived(r request, d *derivation) (*plan, error) {
	p := &plan{engineCommand: model.Command{Level: d.vm.level, Within: r.patience()}, vm: d.vm.Vm, command: d.command}
	if err := m.admitStaged(p, r, d.vm); err != nil {
		return nil, err
	}
	if d.extract != nil {
		if err := m.admitNewHardware(p, d.vm); err != nil {
			return nil, err
		}
	}
	p.warning += d.warning
	for _, image := range d.ejected {
		p.warning += " Its CD drive is empty, because the image " + image + " has been deleted."
	}
	how := "from " + d.what + " " + m.describePlace(p)
	p.action, p.result = "create "+p.vm+" "+how, p.vm+" was created "+how+"."
	p.impact = fmt.Sprintf("%s boots, and its disks take up to %s. Other VMs keep running.", p.vm, units.Size(d.vm.size()))
	switch {
	case len(d.vm.candidate.spec.NICs) == 0:
	case d.vm.Disconnected: // admitStaged has said so
	case d.keepIdentity:
		p.warning += " It keeps its MAC and IP addresses, so the original must not be running outside this pool."
	default:
		p.warning += " It keeps the host name and any static IP addresses of " + d.manifest.VM + ", which conflict if both run in one network."
	}
	if len(d.dropped) > 0 {
		p.warning += " It does not inherit what two VMs cannot share: " + events.List(d.dropped) + "."
	}
	return p, m.precheck(p)
}

// derive makes the VM's files, and gives the plan its successor, which adds the VM.
func (m *importCommands) derive(ctx context.Context, r request, p *plan, d *derivation) error {
	vm := d.vm
	err := m.fillDerived(ctx, p, d)
	if err = cmp.Or(p.record.Commit(), err); err != nil {
		_ = m.locked(func() error { return vm.folder.Remove(m.cfg.Volumes.Claims()) }) // or cleanUpImports does
		return err
	}
	vm.Folder = string(vm.folder)
	if err := m.ejectDeletedDiscs(d); err != nil {
		return err
	}
	planner, err := m.inspectNewVM(ctx, vm, func(r request, _ *newVM) (*plan, error) {
		next, err := m.planDerived(r, d)
		if err == nil {
			m.submitStaged(next, vm)
			d.announceAddition(next)
		}
		return next, err
	})
	p.next = func() (*plan, error) { return planner(r) }
	return err
}

// announceAddition has a plan that adds the VM tell its origin.
func (d *derivation) announceAddition(p *plan) {
	if keep := p.followUp; d.added != nil {
		p.followUp = func(ctx context.Context) error {
			defer d.added()
			return keep(ctx)
		}
	}
}

func (m *importCommands) fillDerived(ctx context.Context, p *plan, d *derivation) (err error) {
	grant, err := m.cfg.Volumes.Space().Admit(d.request)
	if err != nil {
		return err
	}
	defer grant.Release()
	if err := m.createImport(d.vm); err != nil {
		return err
	}
	if d.extract != nil {
		warning, err := d.extract(ctx, p, d.vm.files())
		d.warning += warning
		return err
	}
	var disks []snapstore.Target
	defer func() {
		for _, disk := range disks {
			err = cmp.Or(err, errors.Join(disk.Data.Sync(), disk.Data.Close(), disk.Sums.Sync(), disk.Sums.Close()))
		}
	}()
	files := m.cfg.Volumes.Claims().AccessBelow(string(d.vm.folder))
	for _, path := range d.vm.files() {
		disk, err := files.Open(path, 0)
		if err != nil {
			return err
		}
		checksums, err := files.Create(staging.Checksums(path), sums.Bytes(disk.Size()))
		if err != nil {
			return errors.Join(err, disk.Close())
		}
		disks = append(disks, snapstore.Target{Data: disk, Sums: sums.NewSequential(checksums)})
	}
	return d.fill(ctx, p, disks, grant.Use)
}
