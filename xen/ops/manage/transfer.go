package manage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/refusal"
	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/repository"
	"holdfast/xen/disk/view"
	"holdfast/xen/ops/manage/backups"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/backup"
	"holdfast/xen/pool/snapshots"
)

var _ api.Transferer = (*Manager)(nil)

// Download implements api.Transferer.
func (m *Manager) Download(ctx context.Context, principal api.Principal, command *v1.DoRequest, to io.Writer) (*v1.DoResponse, error) {
	r := runner.Request{DoRequest: command, Principal: principal}
	return m.backups.Transfer(ctx, r, r.GetBackup() != nil, func(ctx context.Context) (*v1.DoResponse, error) {
		return m.backups.BackUpAnywhere(ctx, r, to)
	})
}

// Upload implements api.Transferer.
func (m *Manager) Upload(ctx context.Context, principal api.Principal, command *v1.DoRequest, from io.Reader) (*v1.DoResponse, error) {
	r := runner.Request{DoRequest: command, Principal: principal}
	return m.backups.Transfer(ctx, r, r.GetRestore() != nil, func(ctx context.Context) (*v1.DoResponse, error) {
		return m.backups.Restore(ctx, r, from)
	})
}

// passing are the refusals of a backup that end by themselves.
var passing = []string{
	runner.CodeName(model.CodeBusy), runner.CodeName(model.CodeNotHere), runner.CodeName(model.CodeNoQuorum),
	runner.CodeName(model.CodeUnknownVM), refusal.OtherHost.Code,
}

// WriteBackup is backup.Config.Write.
func (m *Manager) WriteBackup(ctx context.Context, vm string, to io.Writer, progress func(percent uint32)) (written archive.Manifest, err error) {
	err = m.runBackup(ctx, vm, func(ctx context.Context, r runner.Request, p *runner.Plan) (err error) {
		written, err = m.backups.WriteBackup(ctx, r, p, to, progress)
		return err
	})
	return written, err
}

// CheckBackup is backup.Config.Ready.
func (m *Manager) CheckBackup(ctx context.Context, vm string) error {
	return m.runBackup(ctx, vm, func(context.Context, runner.Request, *runner.Plan) error { return nil })
}

// ReadImage is backup.Config.Read.
func (m *Manager) ReadImage(ctx context.Context, vm string, use func(repository.Image)) error {
	return m.runBackup(ctx, vm, func(ctx context.Context, r runner.Request, p *runner.Plan) error {
		return m.backups.ReadImage(ctx, r, p, use)
	})
}

// runBackup plans the backup of a VM to a destination, runs it, and explains its failure.
func (m *Manager) runBackup(ctx context.Context, vm string, run func(context.Context, runner.Request, *runner.Plan) error) error {
	r := runner.Request{DoRequest: &v1.DoRequest{Order: &v1.DoRequest_Backup{Backup: &v1.Backup{Vm: vm}}}, Principal: api.Principal{Role: api.Admin}}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends abortWhenLost
	p, err := m.backups.PlanInLoop(r, m.backups.PlanBackup)
	if err == nil {
		err = m.backups.ConfirmExposed(ctx, p)
	}
	if err == nil {
		err = run(ctx, r, p)
	}
	return explainToSchedule(ctx, err)
}

// TakeScheduledSnapshot is backup.Config.Snapshot.
func (m *Manager) TakeScheduledSnapshot(ctx context.Context, vm string, progress func(percent uint32)) (snapshots.Entry, error) {
	e, err := m.backups.TakeScheduledSnapshot(ctx, vm, progress)
	if errors.Is(err, view.ErrFull) {
		return e, errors.New("there was no space for the data that the VM overwrote meanwhile")
	}
	return e, explainToSchedule(ctx, err)
}

// explainToSchedule words a failure, and marks one that ends by itself with backup.ErrNotNow.
func explainToSchedule(ctx context.Context, err error) error {
	switch refusal, is := errors.AsType[runner.AnswerError](err); {
	case err == nil || errors.Is(err, backup.ErrNotNow):
		return err
	case is && slices.Contains(passing, refusal.Answer.Code):
		return fmt.Errorf("%w: %s", backup.ErrNotNow, refusal.Answer.Text)
	}
	return errors.New(backups.ExplainBackupFailure(ctx, err, nil))
}
