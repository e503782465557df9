package manage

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
	"holdfast/xen/pool/snapshots"
)

// cloneCommands make a VM from the disks or a snapshot of another one, on a host that has them.
type cloneCommands struct {
	*core
	imports *importCommands
	backups *backupCommands
}

func cloneLine(r request) string {
	clone := r.GetCloneVm()
	return api.Command("clone", clone.GetVm(), clone.GetAs().GetName()) + " …"
}

// hostOfClone prefers the VM's own host.
func (m *cloneCommands) hostOfClone(r request) string {
	clone := r.GetCloneVm()
	host, listed := m.backups.hostOfImage(clone.GetVm()), snapshots.ReadCatalogue(m.node, m.node.FindVM(clone.GetVm()))
	if e := listed.Find(clone.GetSnapshot()); e != nil {
		if holders := cmp.Or(e.Sources(m.heard()), e.Holders); !holders.Empty() && !holders.Has(m.node.FindMember(host)) {
			return m.node.MemberName(holders.First())
		}
	}
	return host
}

func (m *cloneCommands) inspectClone(ctx context.Context, r request) (planner, error) {
	clone := r.GetCloneVm()
	describe := m.presentOrigin
	if clone.GetSnapshot() != "" {
		describe = m.snapshotOrigin
	}
	from := origin{command: cloneLine(r), clone: true}
	if err := describe(clone, &from); err != nil {
		return failing(err), nil
	}
	if err := m.node.Do(func() { // at a recovery site, the stored name of a bridge may be that of another network
		bridges := m.node.RecoverySettings(m.node.FindVM(clone.Vm)).Bridges[m.node.Self()]
		from.manifest.Config = m.cfg.Toolstack.RenameBridges(hypervisor.Definition{Config: from.manifest.Config}, bridges).Config
		from.manifest.Config = m.withPresentClock(clone.Vm, from.manifest.Config)
	}); err != nil {
		return nil, err
	}
	return m.imports.inspectDerived(ctx, clone.GetAs(), from)
}

// presentOrigin completes the origin of a clone of a VM's present disks. It must not be called in the loop.
func (m *cloneCommands) presentOrigin(clone *v1.CloneVM, from *origin) error {
	var source *plan
	from.fill = func(ctx context.Context, p *plan, to []snapstore.Target, room func(int64) error) error {
		if err := m.backups.confirmExposed(ctx, source); err != nil {
			return err
		}
		image, manifest, err := m.backups.committedImage(ctx, source, 0, nil)
		if err != nil {
			return err
		}
		defer image.Close()
		if !slices.Equal(manifest.Disks, from.manifest.Disks) {
			return refuse(model.CodeChanged, "The disks of "+source.vm+" have just changed. Repeat the command.", "")
		}
		return m.copyDisks(ctx, p, image, manifest.Disks, to, room)
	}
	return cmp.Or(inLoop(m.node, func() (err error) {
		if source, err = m.planForVM(0, "clone", clone.GetVm()); err != nil {
			return err
		}
		source.command = from.command
		if err := m.backups.checkImage(source); err != nil {
			return err
		}
		definition, _ := m.node.Definition(source.engineCommand.VM)
		from.manifest = archive.Manifest{VM: source.vm, Config: definition.Config, Disks: m.backups.archiveDisks(definition)}
		from.what, from.image = source.vm, definition.Name
		return nil
	}))
}

// snapshotOrigin is presentOrigin for a snapshot.
func (m *cloneCommands) snapshotOrigin(clone *v1.CloneVM, from *origin) error {
	var entry *snapshots.Entry
	if err := cmp.Or(inLoop(m.node, func() error {
		source, err := m.planForVM(0, "clone", clone.Vm)
		if err == nil {
			entry, err = m.findSnapshot(source, clone.Snapshot)
		}
		if err == nil {
			from.warning, err = m.checkIntact(clone.Vm, entry)
		}
		return err
	})); err != nil {
		return err
	}
	from.what = fmt.Sprintf("the snapshot %s of %s", entry.Name, clone.Vm)
	read := func(use func(*snapstore.Snapshot) error) error {
		defer m.cfg.Snapshots.Pin(entry.ID)()
		stored, err := m.cfg.Volumes.Snapshots().Open(entry.ID)
		if errors.Is(err, os.ErrNotExist) {
			return refuse(model.CodeInvalid, "The files of "+from.what+" are missing.", api.Command("snapshot", "list", clone.Vm))
		} else if err != nil {
			return err
		}
		defer stored.Close() // it was only read
		return use(stored)
	}
	from.fill = func(ctx context.Context, p *plan, to []snapstore.Target, room func(int64) error) error {
		defer m.cfg.Snapshots.Pin(entry.ID)()
		if err := m.cfg.Snapshots.Verify(ctx, entry.ID, p.setPercent); err != nil {
			return fmt.Errorf("could not read %s: %w", from.what, err)
		}
		return read(func(s *snapstore.Snapshot) error { return m.copyDisks(ctx, p, s, from.manifest.Disks, to, room) })
	}
	return read(func(s *snapstore.Snapshot) error {
		from.manifest = s.Manifest.Manifest
		return nil
	})
}

func (m *cloneCommands) copyDisks(
	ctx context.Context, p *plan, from snapstore.Source, disks []archive.Disk, to []snapstore.Target, room func(int64) error,
) error {
	if err := os.MkdirAll(m.cfg.Volumes.Snapshots().Folder(), 0o700); err != nil { // see space.Config.Snapshots
		return err
	}
	err := snapstore.Copy(ctx, from, disks, to, snapstore.Options{Progress: p.setPercent, Room: room, Verify: true})
	if _, stored := from.(*snapstore.Snapshot); stored && errors.Is(err, disk.ErrWrong) { // unlike a copy, it is not repaired
		return fmt.Errorf("the snapshot is damaged on this host: %w", err)
	} else if err != nil {
		return fmt.Errorf("the clone %s failed: %s", p.vm, explainBackupFailure(ctx, err, nil))
	}
	return nil
}
