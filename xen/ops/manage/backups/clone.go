package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk"
	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/snapstore"
	"holdfast/xen/hypervisor"
	"holdfast/xen/ops/manage/imports"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/snapshots"
)

func cloneLine(r runner.Request) string {
	clone := r.GetCloneVm()
	return api.Command("clone", clone.GetVm(), clone.GetAs().GetName()) + " …"
}

// hostOfClone prefers the VM's own host.
func (m *Commands) hostOfClone(r runner.Request) string {
	clone := r.GetCloneVm()
	host, listed := m.hostOfImage(clone.GetVm()), snapshots.ReadCatalogue(m.node, m.node.FindVM(clone.GetVm()))
	if e := listed.Find(clone.GetSnapshot()); e != nil {
		if holders := cmp.Or(e.Sources(m.Heard()), e.Holders); !holders.Empty() && !holders.Has(m.node.FindMember(host)) {
			return m.node.MemberName(holders.First())
		}
	}
	return host
}

func (m *Commands) inspectClone(ctx context.Context, r runner.Request) (runner.Planner, error) {
	clone := r.GetCloneVm()
	describe := m.presentOrigin
	if clone.GetSnapshot() != "" {
		describe = m.snapshotOrigin
	}
	from := imports.Origin{Command: cloneLine(r), Clone: true}
	if err := describe(clone, &from); err != nil {
		return runner.Failing(err), nil
	}
	if err := m.node.Do(func() { // at a recovery site, the stored name of a bridge may be that of another network
		bridges := m.node.RecoverySettings(m.node.FindVM(clone.Vm)).Bridges[m.node.Self()]
		from.Manifest.Config = m.cfg.Toolstack.RenameBridges(hypervisor.Definition{Config: from.Manifest.Config}, bridges).Config
		from.Manifest.Config = m.withPresentClock(clone.Vm, from.Manifest.Config)
	}); err != nil {
		return nil, err
	}
	return m.imports.InspectDerived(ctx, clone.GetAs(), from)
}

// presentOrigin completes the origin of a clone of a VM's present disks. It must not be called in the loop.
func (m *Commands) presentOrigin(clone *v1.CloneVM, from *imports.Origin) error {
	var source *runner.Plan
	from.Fill = func(ctx context.Context, p *runner.Plan, to []snapstore.Target, room func(int64) error) (string, error) {
		if err := m.ConfirmExposed(ctx, source); err != nil {
			return "", err
		}
		image, manifest, err := m.committedImage(ctx, source, 0, nil)
		if err != nil {
			return "", err
		}
		defer image.Close()
		if !slices.Equal(manifest.Disks, from.Manifest.Disks) {
			return "", runner.Refuse(model.CodeChanged, "The disks of "+source.VM+" have just changed. Repeat the command.", "")
		}
		if err := m.copyDisks(ctx, p, image, manifest.Disks, to, room); err != nil {
			return "", err
		}
		return m.announceLost(clonedData, p.VM, archive.DescribeLost(image.Lost(manifest.Disks))), nil
	}
	return cmp.Or(runner.InLoop(m.node, func() (err error) {
		if source, err = m.PlanForVM(0, "clone", clone.GetVm()); err != nil {
			return err
		}
		source.Command = from.Command
		if err := m.checkImage(source); err != nil {
			return err
		}
		definition, _ := m.node.Definition(source.EngineCommand.VM)
		from.Manifest = archive.Manifest{VM: source.VM, Config: definition.Config, Disks: m.archiveDisks(definition)}
		from.What, from.Image = source.VM, definition.Name
		return nil
	}))
}

// snapshotOrigin is presentOrigin for a snapshot.
func (m *Commands) snapshotOrigin(clone *v1.CloneVM, from *imports.Origin) error {
	var entry *snapshots.Entry
	if err := cmp.Or(runner.InLoop(m.node, func() error {
		source, err := m.PlanForVM(0, "clone", clone.Vm)
		if err == nil {
			entry, err = m.findSnapshot(source, clone.Snapshot)
		}
		if err == nil {
			from.Warning, err = m.checkIntact(clone.Vm, entry)
		}
		return err
	})); err != nil {
		return err
	}
	from.What = fmt.Sprintf("the snapshot %s of %s", entry.Name, clone.Vm)
	read := func(use func(*snapstore.Snapshot) error) error {
		defer m.cfg.Snapshots.Pin(entry.ID)()
		stored, err := m.cfg.Volumes.Snapshots().Open(entry.ID)
		if errors.Is(err, os.ErrNotExist) {
			return runner.Refuse(model.CodeInvalid, "The files of "+from.What+" are missing.", api.Command("snapshot", "list", clone.Vm))
		} else if err != nil {
			return err
		}
		defer stored.Close() // it was only read
		return use(stored)
	}
	from.Fill = func(ctx context.Context, p *runner.Plan, to []snapstore.Target, room func(int64) error) (string, error) {
		defer m.cfg.Snapshots.Pin(entry.ID)()
		if err := m.cfg.Snapshots.Verify(ctx, entry.ID, p.SetPercent); err != nil {
			return "", fmt.Errorf("could not read %s: %w", from.What, err)
		}
		err := read(func(s *snapstore.Snapshot) error { return m.copyDisks(ctx, p, s, from.Manifest.Disks, to, room) })
		if err == nil {
			m.announceLost(clonedData, p.VM, archive.DescribeLost(from.Manifest.Lost)) // the plan has the warning already
		}
		return "", err
	}
	return read(func(s *snapstore.Snapshot) error {
		from.Manifest = s.Manifest.Manifest
		from.Warning += lostWarning(clonedData, clone.GetAs().GetName(), archive.DescribeLost(s.Lost))
		return nil
	})
}

func (m *Commands) copyDisks(
	ctx context.Context, p *runner.Plan, from snapstore.Source, disks []archive.Disk, to []snapstore.Target, room func(int64) error,
) error {
	if err := os.MkdirAll(m.cfg.Volumes.Snapshots().Folder(), 0o700); err != nil { // see space.Config.Snapshots
		return err
	}
	err := snapstore.Copy(ctx, from, disks, to, snapstore.Options{Progress: p.SetPercent, Room: room, Verify: true})
	if _, stored := from.(*snapstore.Snapshot); stored && errors.Is(err, disk.ErrWrong) { // unlike a copy, it is not repaired
		return fmt.Errorf("the snapshot is damaged on this host: %w", err)
	} else if err != nil {
		return fmt.Errorf("the clone %s failed: %s", p.VM, ExplainBackupFailure(ctx, err, nil))
	}
	return nil
}
