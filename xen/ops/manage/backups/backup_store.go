package backups

import (
	"cmp"
	"context"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/base/units"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/backup"
)

// inspectStoreBackup tries the destination, so that a dry run finds a share that is missing, full or hung.
func (m *Commands) inspectStoreBackup(ctx context.Context, r runner.Request) (runner.Planner, error) {
	asked := r.GetStoreBackup()
	to, err := runner.InLoop(m.node, func() string {
		schedule := m.cfg.Placement.Policies().Schedule(m.node.DefinedName(m.node.FindVM(asked.GetVm())))
		return cmp.Or(asked.GetDestination(), cmp.Or(schedule.Destinations()...))
	})
	if err != nil {
		return nil, err
	}
	reports, err := m.cfg.Destinations.Survey(ctx, backup.Query{Hosts: model.Nodes(m.node.Self()), Destination: to, VM: asked.GetVm()})
	return func(runner.Request) (*runner.Plan, error) { return m.planStoreBackup(asked.GetVm(), to, reports[0]) }, err
}

func (m *Commands) planStoreBackup(vm, to string, report backup.Report) (*runner.Plan, error) {
	p, err := m.PlanForVM(0, "backup", vm)
	if err != nil {
		return nil, err
	}
	p.Command = api.Command("backup", vm, "--to", to)
	switch err := m.checkImage(p); {
	case to == "":
		return nil, runner.Refuse(model.CodeInvalid, vm+" has no backup schedule, so name a destination.", "holdfast backups")
	case err != nil:
		return nil, err
	case !m.node.Decides():
		return nil, m.Explain(p, model.CodeNoQuorum, "")
	case m.cfg.Backups.Busy(to):
		return nil, runner.Refuse(model.CodeBusy, fmt.Sprintf("%s is storing another backup in %s.", report.Host, to), "holdfast operations")
	case report.Of(to).Error != "":
		return nil, runner.Refuse(model.CodeInvalid, cannotStore(report, to), "holdfast backups")
	}
	p.Action, p.Local = "back up "+vm+" to "+to, true
	p.Progress = "The backup is being written to " + to + "."
	p.Run = func(ctx context.Context) error {
		stored, file, err := m.cfg.Backups.StoreNow(ctx, vm, to, p.SetPercent)
		if err != nil {
			return fmt.Errorf("the backup of %s was not stored in %s: %w", vm, to, err)
		}
		p.Result = fmt.Sprintf("Backed up %s to %s as of %s: %s. It is kept until you delete it there.",
			vm, to, units.Time(stored.Time), units.Size(stored.Bytes))
		if file != "" {
			p.Result += " Its name is " + file + "."
		}
		m.warn(p, lostWarning(theBackup, vm, stored.Lost))
		if !stored.Verified {
			p.Warning += " It was not read back, because the destination has no verify script."
		}
		return nil
	}
	return p, nil
}
