package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/disk"
	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/snapstore"
	"holdfast/xen/ops/destinations"
	"holdfast/xen/ops/manage/imports"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/ops/replace"
	"holdfast/xen/pool/backup"
	"holdfast/xen/pool/cluster"
)

// A backup in a folder destination is restored by a host that sees its file: in place like a snapshot, or as a new VM like a clone.

// extractSyncBytes is how much of a new VM is written between two flushes. A larger backlog would hold up those of running guests.
const extractSyncBytes = 32 << 20

func restoreBackupLine(r runner.Request) string {
	asked := r.GetRestoreBackup()
	return api.Command("restore", cmp.Or(asked.GetVm(), asked.GetAs().GetName()), asked.GetBackup(), "--from", asked.GetDestination())
}

func confirmInPlace(r runner.Request, p *runner.Plan) error {
	if r.GetRestoreBackup().GetAs() != nil {
		return nil
	}
	return runner.Confirm(r, p)
}

// findBackup asks some hosts, or all, for the backup that a command names. It is not for the loop.
func (m *Commands) findBackup(ctx context.Context, asked *v1.RestoreBackup, hosts model.NodeSet) (*v1.StoredBackup, error) {
	if asked.GetDestination() == "" || asked.Backup == "" || (asked.Vm == "") == (asked.As == nil) {
		return nil, runner.Refuse(model.CodeInvalid, "Name a destination, a backup, and either the VM to restore or a new one.", "holdfast backups")
	}
	reports, err := m.cfg.Destinations.Survey(ctx, backup.Query{Hosts: hosts, Destination: asked.Destination, File: asked.Backup})
	if err != nil {
		return nil, err
	}
	found := destinations.Merge(asked.Destination, reports)
	switch len(found.Backups) {
	case 0:
		text := fmt.Sprintf("No host sees a complete backup %q in %s.", asked.Backup, asked.Destination)
		for _, host := range slices.Sorted(maps.Keys(found.Errors)) {
			text += fmt.Sprintf(" On %s: %s.", host, found.Errors[host])
		}
		return nil, runner.Refuse(model.CodeInvalid, text, "holdfast backups")
	case 1:
		return found.Backups[0], nil
	}
	return nil, runner.Refuse(model.CodeInvalid, fmt.Sprintf("The hosts see different backups named %q. Rename one.", asked.Backup), "holdfast backups")
}

// locateBackup returns the host that is to restore a backup.
func (m *Commands) locateBackup(ctx context.Context, r runner.Request) (string, error) {
	asked := r.GetRestoreBackup()
	found, err := m.findBackup(ctx, asked, 0)
	if err != nil {
		return "", err
	}
	host, err := runner.InLoop(m.node, func() string {
		var able model.NodeSet
		for id := range m.node.Members().Hosts.All() {
			if slices.Contains(found.Hosts, m.node.MemberName(id)) {
				able = able.With(id)
			}
		}
		if asked.As == nil && m.node.FindVM(asked.Vm) != 0 {
			return m.hostOfReplacement(asked.Vm, able)
		}
		members := m.node.Members()
		suitable := able.Without(m.node.FindMember(asked.As.GetSecond())) &^ members.Maintenance &^ members.Leaving
		return m.node.MemberName(cmp.Or(suitable&model.Nodes(m.node.Self()), suitable, able).First())
	})
	if err == nil && !slices.Contains(found.Hosts, host) {
		err = runner.Refuse(model.CodeInvalid, fmt.Sprintf("The backup is only on %s, where %s has no copy that is in sync. Restore it under another name.",
			events.List(found.Hosts), asked.Vm), "holdfast backups")
	}
	return host, err
}

// storedBackup is a file that this host is about to restore.
type storedBackup struct {
	*v1.RestoreBackup
	registry *backup.Registry
	manifest archive.Manifest
	bytes    uint64
}

func (b *storedBackup) describe() string {
	return "the backup " + b.Backup
}

// identities tells the backup from another file that takes its name.
func (b *storedBackup) identities() runner.Identities {
	return runner.Identities{runner.IdentityKey("backup", b.Backup): fmt.Sprintf("%d.%d", b.manifest.Time.UnixNano(), b.bytes)}
}

// extract reads and verifies the backup. It fails if the file is no longer the one that was admitted.
func (b *storedBackup) extract(ctx context.Context, p *runner.Plan, write func(disk int, data []byte, offset int64) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	file, err := b.registry.Open(ctx, b.Destination, b.Backup)
	if err != nil {
		return err
	}
	if !reflect.DeepEqual(file.Manifest, b.manifest) {
		return errors.New("the backup has just been replaced with another one")
	}
	var read uint64
	err = file.Extract(func(disk int, data []byte, offset int64) error {
		read += uint64(len(data))
		p.SetPercent(uint32(min(100, 100*read/b.bytes)))
		return write(disk, data, offset)
	})
	b.manifest.Lost = file.Manifest.Lost
	return err
}

// fillNew writes the disks of a new VM: see imports.Origin.
func (b *storedBackup) fillNew(ctx context.Context, p *runner.Plan, to []snapstore.Target, room func(bytes int64) error) error {
	unsynced := 0
	return b.extract(ctx, p, func(index int, data []byte, offset int64) error {
		if err := room(int64(len(data))); err != nil {
			return err
		}
		if err := disk.WriteChecksums(to[index].Sums, data, offset); err != nil {
			return err
		}
		n, err := to[index].Data.WriteAt(data, offset)
		if unsynced += n; err == nil && unsynced >= extractSyncBytes {
			unsynced, err = 0, to[index].Data.Sync()
		}
		return err
	})
}

func (m *Commands) inspectRestoreBackup(ctx context.Context, r runner.Request) (runner.Planner, error) {
	asked := r.GetRestoreBackup()
	found, err := m.findBackup(ctx, asked, model.Nodes(m.node.Self())) // unlike Open, this leaves no thread behind on a share that hangs
	if err != nil {
		return runner.Failing(err), nil
	}
	limited, cancel := context.WithTimeoutCause(ctx, cluster.CallTimeout, errors.New("the destination does not respond"))
	defer cancel()
	file, err := m.cfg.Destinations.Open(limited, asked.Destination, asked.Backup)
	if err != nil {
		return runner.Failing(err), nil
	}
	b := &storedBackup{RestoreBackup: asked, registry: m.cfg.Destinations, manifest: file.Manifest, bytes: found.Bytes}
	inspect := m.inspectRestoreInPlace
	if asked.As != nil {
		inspect = m.inspectRestoreAsNew
	}
	planner, err := inspect(ctx, r, b)
	if err != nil {
		return nil, err
	}
	return func(r runner.Request) (*runner.Plan, error) {
		p, err := planner(r)
		if p != nil {
			p.Identities = b.identities()
		}
		return p, err
	}, nil
}

func (m *Commands) inspectRestoreInPlace(ctx context.Context, _ runner.Request, b *storedBackup) (runner.Planner, error) {
	m.CheckCopies(ctx, b.Vm)
	obstacle := m.checkDisksToReplace(ctx, b.Vm, spaceToStage(int64(b.bytes)), b.DiscardPresent)
	return func(r runner.Request) (*runner.Plan, error) {
		p, err := m.planRestoreInPlace(r, b)
		return p, cmp.Or(err, obstacle)
	}, nil
}

func (m *Commands) planRestoreInPlace(r runner.Request, b *storedBackup) (*runner.Plan, error) {
	p, err := m.PlanForVM(0, "restore", b.Vm)
	if err != nil {
		return nil, err
	}
	if b.manifest.VM != b.Vm {
		return nil, runner.Refuse(model.CodeInvalid, fmt.Sprintf("That is a backup of %s, and not of %s. Restore it under a new name.", b.manifest.VM, b.Vm), "")
	}
	p.Command, p.Action = restoreBackupLine(r), "restore "+p.VM+" from "+b.describe()
	extract := func(ctx context.Context, write func(disk int, data []byte, offset int64) error) error {
		return b.extract(ctx, p, write)
	}
	return p, m.planReplacement(r, p, replacement{
		Source:   replace.Source{What: b.describe(), Extract: extract, Bytes: int64(b.bytes)},
		manifest: &b.manifest, discardPresent: b.DiscardPresent, instead: "Or restore the backup under another name now.",
	})
}

// inspectRestoreAsNew keeps the UUID and MAC addresses only under the VM's own name, because it cannot run beside the original then.
func (m *Commands) inspectRestoreAsNew(ctx context.Context, r runner.Request, b *storedBackup) (runner.Planner, error) {
	from := imports.Origin{Manifest: b.manifest, KeepIdentity: b.As.Name == b.manifest.VM, What: b.describe(), Command: restoreBackupLine(r)}
	if len(b.manifest.Config) > model.MaxDocument {
		return runner.Failing(runner.Refuse(model.CodeInvalid, "The backup's configuration is too large.", "")), nil
	}
	config, ejected, err := m.cfg.Toolstack.Confine(b.manifest.Config) // anybody who can write to the share may have made it
	if err != nil {
		text := fmt.Sprintf("The backup's configuration is not known to be harmless: %v. If you trust it, restore it as root on a host.", err)
		return runner.Failing(runner.Refuse(model.CodeInvalid, text, api.Command("restore", b.As.Name, "FILE", "--trust-config"))), nil
	}
	from.Manifest.Config = config
	if ejected {
		from.Warning = " Its CD drives are empty, because discs are not part of a backup."
	}
	from.Fill = func(ctx context.Context, p *runner.Plan, to []snapstore.Target, room func(bytes int64) error) (string, error) {
		if err := b.fillNew(ctx, p, to, room); err != nil {
			return "", err
		}
		return m.announceRestoredLost(p.VM, &b.manifest), nil
	}
	return m.imports.InspectDerived(ctx, b.As, from)
}
