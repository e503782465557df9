package manage

import (
	"context"
	"errors"
	"fmt"
	"io"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/refusal"
	"holdfast/xen/core/node"
	"holdfast/xen/disk/archive"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/volume"
)

// backupCommands back up and restore the disks of a VM.
type backupCommands struct {
	*core
	runner  *runner
	imports *importCommands
}

// Backup and restore carry disk data, so they last as long as the caller's request, and run on its goroutine.

var _ api.Transferer = (*Manager)(nil)

// Download implements api.Transferer.
func (m *Manager) Download(ctx context.Context, principal api.Principal, command *v1.DoRequest, to io.Writer) (*v1.DoResponse, error) {
	r := request{command, principal}
	return m.backups.transfer(ctx, r, r.GetBackup() != nil, func(ctx context.Context) (*v1.DoResponse, error) {
		return m.backups.backUpAnywhere(ctx, r, to)
	})
}

// Upload implements api.Transferer.
func (m *Manager) Upload(ctx context.Context, principal api.Principal, command *v1.DoRequest, from io.Reader) (*v1.DoResponse, error) {
	r := request{command, principal}
	return m.backups.transfer(ctx, r, r.GetRestore() != nil, func(ctx context.Context) (*v1.DoResponse, error) {
		return m.backups.restore(ctx, r, from)
	})
}

// transfer runs a command, and turns its error into the answer unless the daemon is ending. fits says that it came by its route.
func (m *backupCommands) transfer(
	ctx context.Context, r request, fits bool, run func(context.Context) (*v1.DoResponse, error),
) (*v1.DoResponse, error) {
	if !fits {
		return refuse(model.CodeInvalid, "This route does not take that operation.", "").answer, nil
	}
	if r.DryRun || r.principal.Role < m.runner.commandOf(r).role { // dispatch answers both
		answer, err := m.runner.dispatch(ctx, r, true)
		return withSubject(r, answer), err
	}
	ctx, cancel := m.whileRunning(ctx)
	defer cancel()
	answer, err := run(ctx)
	if err == nil {
		return withSubject(r, answer), nil
	}
	if errors.Is(context.Cause(ctx), node.ErrStopping) {
		return nil, node.ErrStopping
	}
	return inLoop(m.node, func() *v1.DoResponse {
		answer := withSubject(r, m.answerOf(err))
		answer.OrderId = r.OrderId
		return answer
	})
}

// failTransfer ends the record of a transfer, and returns the answer.
func failTransfer(p *plan, text string) error {
	p.record.Fail(text)
	refusal := refuse(model.CodeFailed, text, "")
	refusal.answer.OperationId = p.record.ID()
	return refusal
}

// onlyDryRun returns the planner with which Do handles a command that carries disk data.
func onlyDryRun(route string, planner planner) planner {
	return func(r request) (*plan, error) {
		if !r.DryRun {
			return nil, refuse(model.CodeInvalid, "This operation carries disk data: send it to "+route+".", "")
		}
		return planner(r)
	}
}

// planInLoop runs a planner for a caller outside the loop.
func (m *backupCommands) planInLoop(r request, planner planner) (p *plan, err error) {
	if stopped := m.node.Do(func() { p, err = m.runner.plan(r, m.refusingNamesakes(planner, identities{})) }); stopped != nil {
		return nil, stopped
	}
	return p, err
}

// mirroredDisks returns why a VM has no disks that can be backed up or restored on this host, or else its volume. host is where the
// command has to be run.
func (m *backupCommands) mirroredDisks(p *plan, c *pool.Config, host model.NodeID) (*volume.Volume, error) {
	definition, _ := m.node.Definition(c.VM)
	switch diverged := m.cfg.Status.DivergedOn(c.VM); {
	case definition.Disks == nil || c.Shared:
		return nil, refuse(model.CodeInvalid, "The pool mirrors no disk of "+p.vm+".", "")
	case !diverged.Empty():
		return nil, refuse(model.CodeInvalid, m.cfg.Status.DescribeSplitBrain(c, diverged), api.Command("status", p.vm))
	case host != m.node.Self() || !m.hasVolume(c.VM):
		return nil, onOtherHost(p.vm, m.node.MemberName(host))
	}
	return m.cfg.Guests.Get(c.VM).Volume(), nil
}

func onOtherHost(vm, host string) error {
	return refuseAs(refusal.OtherHost, fmt.Sprintf("%s is on %s. Run this command there.", vm, host), "").about(vm, host)
}

// inSyncHome returns the preferred host if its copy of a VM is in sync, and otherwise one whose copy is.
func inSyncHome(c *pool.Config, preferred model.NodeID) model.NodeID {
	if c.InSync.Has(preferred) {
		return preferred
	}
	return c.InSync.First()
}

// archiveDisks describes a VM's disks as a backup does.
func (m *backupCommands) archiveDisks(definition hypervisor.Definition) (disks []archive.Disk) {
	for _, d := range definition.Disks.All() {
		disks = append(disks, archive.Disk{Name: d.Name, Size: d.Size, SectorSize: d.Properties.SectorSize})
	}
	if disks[0].Name == "" { // the first release did not record it
		disks[0].Name = "xvda"
		if spec, err := m.cfg.Toolstack.Parse(definition); err == nil && len(spec.Disks) > 0 {
			disks[0].Name = spec.Disks[0].Name
		}
	}
	return disks
}
