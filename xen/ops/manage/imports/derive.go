package imports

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
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/inventory"
)

// A VM that is derived from another one's disks is an import whose files the daemon fills itself. That can take hours, so the VM is
// admitted before and again afterwards. Whatever an interruption leaves is removed like any abandoned import.

// Origin is what a new VM is made from.
type Origin struct {
	Manifest     archive.Manifest
	KeepIdentity bool   // the new VM replaces one that is gone, by default at its level
	What         string // "the snapshot monday of db"
	Command      string // as it is typed
	Warning      string // as in plan
	// Clone says that the disks come from this host, and may share its blocks. image names their VM, unless they are a snapshot.
	Clone bool
	Image string
	// Fill writes the disks of the manifest, which read as zeros, and calls room before each write. It runs outside the loop, and
	// returns a further warning.
	Fill func(ctx context.Context, p *runner.Plan, to []snapstore.Target, room func(bytes int64) error) (string, error)
	// extract takes the place of fill if the VM comes from another hypervisor. It returns a further warning.
	extract func(ctx context.Context, p *runner.Plan, paths []string) (string, error)
	// added is called outside the loop when the pool has the VM. It may be nil.
	added func()
}

// derivation is a new VM and its origin.
type derivation struct {
	Origin
	vm      *newVM
	ejected []string // the ISO images of the original that have been deleted
	dropped []string // the settings that stay with the original
	request space.Request
}

func (m *Commands) InspectDerived(ctx context.Context, as *v1.NewVM, from Origin) (runner.Planner, error) {
	level := "none"
	if from.KeepIdentity {
		level = from.Manifest.Level
	}
	vm := &newVM{Import: &v1.Import{
		Vm: as.GetName(), Level: cmp.Or(as.GetLevel(), level), Second: as.GetSecond(), Config: from.Manifest.Config, NewIdentity: !from.KeepIdentity,
	}}
	vm.Disconnected = as.GetDisconnected() || vm.NewIdentity && !as.GetConnected() // it has the IP addresses of the original
	if err := m.locateImport(vm); err != nil {
		return runner.Failing(err), nil
	}
	d := &derivation{Origin: from, vm: vm}
	if vm.NewIdentity {
		vm.Config, d.dropped = m.cfg.Toolstack.DropExclusive(vm.Config)
	}
	if err := m.ejectDeletedDiscs(d); err != nil {
		return nil, err
	}
	files := map[string]int64{}
	for _, disk := range from.Manifest.Disks {
		vm.Disks = append(vm.Disks, &v1.ImportDisk{Name: disk.Name, Bytes: uint64(disk.Size), SectorBytes: uint32(disk.SectorSize)})
		files[vm.folder.File(disk.Name)] = disk.Size
	}
	if from.Clone || from.extract != nil { // another program cannot ask for room before each write, so its files are reserved too
		d.request, vm.spaceChecked = space.Request{Image: from.Image, Clone: files}, from.Clone
	}
	_, noRoom := m.cfg.Volumes.Space().Check(d.request)
	return m.inspectNewVM(ctx, vm, func(r runner.Request, _ *newVM) (*runner.Plan, error) {
		if m.runner.InProgress(func(p *runner.Plan) bool { return p.EngineCommand.Kind == model.CommandCreate && p.VM == vm.Vm }) {
			return nil, runner.Refuse(model.CodeBusy, "Another VM named "+vm.Vm+" is being created.", api.Command("operations", vm.Vm))
		}
		p, err := m.planDerived(r, d)
		if err != nil {
			return nil, err
		}
		if noRoom != nil {
			return nil, runner.Inadmissible(fmt.Errorf("%s cannot store %s: %w", m.node.SelfName(), vm.Vm, noRoom))
		}
		p.Prepare, p.Progress = nil, "The disks are being copied on "+m.node.SelfName()+"."
		p.Run = func(ctx context.Context) error { return m.derive(ctx, r, p, d) }
		return p, nil
	})
}

// ejectDeletedDiscs empties the drives whose images the pool no longer has. Only a VM keeps its image from being deleted: a snapshot does
// not, nor a clone that is still being copied. It must not be called in the loop.
func (m *Commands) ejectDeletedDiscs(d *derivation) error {
	pool, err := m.node.Snapshot()
	if err != nil {
		return err
	}
	config, ejected := m.cfg.Toolstack.EjectDeleted(d.vm.Config, func(id string) bool { return inventory.ListsDisc(pool, id) })
	d.vm.Config, d.ejected = config, append(d.ejected, ejected...)
	return nil
}

// planDerived returns the plan that adds the VM to the pool.
func (m *Commands) planDerived(r runner.Request, d *derivation) (*runner.Plan, error) {
	p := &runner.Plan{EngineCommand: model.Command{Level: d.vm.level, Within: r.Patience()}, VM: d.vm.Vm, Command: d.Command}
	if err := m.admitStaged(p, r, d.vm); err != nil {
		return nil, err
	}
	if d.extract != nil {
		if err := m.admitNewHardware(p, d.vm); err != nil {
			return nil, err
		}
	}
	p.Warning += d.Warning
	for _, image := range d.ejected {
		p.Warning += " Its CD drive is empty, because the image " + image + " has been deleted."
	}
	how := "from " + d.What + " " + m.describePlace(p)
	p.Action, p.Result = "create "+p.VM+" "+how, p.VM+" was created "+how+"."
	p.Impact = fmt.Sprintf("%s boots, and its disks take up to %s. Other VMs keep running.", p.VM, units.Size(d.vm.size()))
	switch {
	case len(d.vm.candidate.Spec.NICs) == 0:
	case d.vm.Disconnected: // admitStaged has said so
	case d.KeepIdentity:
		p.Warning += " It keeps its MAC and IP addresses, so the original must not be running outside this pool."
	default:
		p.Warning += " It keeps the host name and any static IP addresses of " + d.Manifest.VM + ", which conflict if both run in one network."
	}
	if len(d.dropped) > 0 {
		p.Warning += " It does not inherit what two VMs cannot share: " + events.List(d.dropped) + "."
	}
	return p, m.Precheck(p)
}

// derive makes the VM's files, and gives the plan its successor, which adds the VM.
func (m *Commands) derive(ctx context.Context, r runner.Request, p *runner.Plan, d *derivation) error {
	vm := d.vm
	err := m.fillDerived(ctx, p, d)
	if err = cmp.Or(p.Record.Commit(), err); err != nil {
		_ = m.locked(func() error { return vm.folder.Remove(m.cfg.Volumes.Claims()) }) // or cleanUpImports does
		return err
	}
	vm.Folder = string(vm.folder)
	if err := m.ejectDeletedDiscs(d); err != nil {
		return err
	}
	planner, err := m.inspectNewVM(ctx, vm, func(r runner.Request, _ *newVM) (*runner.Plan, error) {
		next, err := m.planDerived(r, d)
		if err == nil {
			m.submitStaged(next, vm)
			d.announceAddition(next)
		}
		return next, err
	})
	p.Next = func() (*runner.Plan, error) { return planner(r) }
	return err
}

// announceAddition has a plan that adds the VM tell its origin.
func (d *derivation) announceAddition(p *runner.Plan) {
	if keep := p.FollowUp; d.added != nil {
		p.FollowUp = func(ctx context.Context) error {
			defer d.added()
			return keep(ctx)
		}
	}
}

func (m *Commands) fillDerived(ctx context.Context, p *runner.Plan, d *derivation) (err error) {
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
		d.Warning += warning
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
	warning, err := d.Fill(ctx, p, disks, grant.Use)
	d.Warning += warning
	return err
}
