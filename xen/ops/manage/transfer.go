package manage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/refusal"
	"holdfast/xen/ops/manage/backups"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/backup"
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
func (m *Manager) WriteBackup(ctx context.Context, vm string, to io.Writer, progress func(percent uint32)) (instant time.Time, err error) {
	r := runner.Request{DoRequest: &v1.DoRequest{Order: &v1.DoRequest_Backup{Backup: &v1.Backup{Vm: vm}}}, Principal: api.Principal{Role: api.Admin}}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends abortWhenLost
	p, err := m.backups.PlanInLoop(r, m.backups.PlanBackup)
	if err == nil {
		err = m.backups.ConfirmExposed(ctx, p)
	}
	if err == nil {
		instant, err = m.backups.WriteBackup(ctx, r, p, to, progress)
	}
	if refusal, is := errors.AsType[runner.AnswerError](err); is && slices.Contains(passing, refusal.Answer.Code) {
		return instant, fmt.Errorf("%w: %s", backup.ErrNotNow, refusal.Answer.Text)
	} else if err != nil {
		return instant, errors.New(backups.ExplainBackupFailure(ctx, err, nil))
	}
	return instant, nil
}
