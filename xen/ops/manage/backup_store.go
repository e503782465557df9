package manage

import (
	"cmp"
	"context"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/base/units"
	"holdfast/xen/pool/backup"
)

// inspectStoreBackup tries the destination, so that a dry run finds a share that is missing, full or hung.
func (m *backupCommands) inspectStoreBackup(ctx context.Context, r request) (planner, error) {
	asked := r.GetStoreBackup()
	to, err := inLoop(m.node, func() string {
		return cmp.Or(asked.GetDestination(), m.cfg.Placement.Policies().Schedule(m.node.DefinedName(m.node.FindVM(asked.GetVm()))).To)
	})
	if err != nil {
		return nil, err
	}
	reports, err := m.cfg.Destinations.Survey(ctx, backup.Query{Hosts: model.Nodes(m.node.Self()), Destination: to, VM: asked.GetVm()})
	return func(request) (*plan, error) { return m.planStoreBackup(asked.GetVm(), to, reports[0]) }, err
}

func (m *backupCommands) planStoreBackup(vm, to string, report backup.Report) (*plan, error) {
	p, err := m.planForVM(0, "backup", vm)
	if err != nil {
		return nil, err
	}
	p.command = api.Command("backup", vm, "--to", to)
	switch err := m.checkImage(p); {
	case to == "":
		return nil, refuse(model.CodeInvalid, vm+" has no backup schedule, so name a destination.", "holdfast backups")
	case err != nil:
		return nil, err
	case !m.node.Decides():
		return nil, m.explain(p, model.CodeNoQuorum, "")
	case m.cfg.Backups.Busy(to):
		return nil, refuse(model.CodeBusy, fmt.Sprintf("%s is storing another backup in %s.", report.Host, to), "holdfast operations")
	case report.Of(to).Error != "":
		return nil, refuse(model.CodeInvalid, cannotStore(report, to), "holdfast backups")
	}
	p.action, p.local = "back up "+vm+" to "+to, true
	p.progress = "The backup is being written to " + to + "."
	p.run = func(ctx context.Context) error {
		stored, file, err := m.cfg.Backups.StoreNow(ctx, vm, to, p.setPercent)
		if err != nil {
			return fmt.Errorf("the backup of %s was not stored in %s: %w", vm, to, err)
		}
		p.result = fmt.Sprintf("Backed up %s to %s as of %s: %s. It is kept until you delete it there.",
			vm, to, units.Time(stored.Time), units.Size(stored.Bytes))
		if file != "" {
			p.result += " Its name is " + file + "."
		}
		if !stored.Verified {
			p.warning += " It was not read back, because the destination has no verify script."
		}
		return nil
	}
	return p, nil
}
