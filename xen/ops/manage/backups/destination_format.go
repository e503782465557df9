package backups

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/repository"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/backup"
)

const (
	formatTar, formatIncremental = "tar", "incremental"

	// maxLockDays keeps a slip of the finger from making data undeletable for a lifetime.
	maxLockDays = 3660
)

// bucketOf keeps the lock of a destination that is added again, as for a new secret.
func bucketOf(asked *v1.SetDestination, before backup.Incremental) *backup.Incremental {
	lockDays := *cmp.Or(asked.LockDays, &before.LockDays)
	return &backup.Incremental{Bucket: strings.TrimRight(asked.Folder, "/"), AccessKey: asked.User, Secret: asked.Password, LockDays: lockDays}
}

// inspectBucket has all hosts try a bucket.
func (m *Commands) inspectBucket(ctx context.Context, r runner.Request) (runner.Planner, error) {
	asked := r.GetSetDestination()
	if _, err := repository.NewBucket(asked.Folder, asked.User, asked.Password, 1); err != nil {
		return runner.Failing(runner.Refuse(model.CodeInvalid, runner.Capitalize(err.Error())+".", "")), nil
	}
	pool, err := m.node.Snapshot()
	if err != nil {
		return nil, err
	}
	proposed := backup.Query{Destination: asked.Name, Defined: backup.ReadPoolWide(pool)}
	proposed.Defined.Define(asked.Name, "", bucketOf(asked, proposed.Defined.Incremental[asked.Name]))
	reports, err := m.cfg.Destinations.Survey(ctx, proposed)
	return func(r runner.Request) (*runner.Plan, error) { return m.planAddDestination(r, proposed, reports) }, err
}

// chooseFormat returns nil for a destination that gets tar files, or is removed. It adds the format to the plan's texts.
func (m *Commands) chooseFormat(asked *v1.SetDestination, p *runner.Plan) (*backup.Incremental, error) {
	defined, keys := backup.ReadPoolWide(m.node), backup.ReadKeys(m.node)
	before, wasIncremental := defined.Incremental[asked.Name]
	isBucket, isNew := repository.IsBucketAddress(asked.Folder), defined.Place(asked.Name) == ""
	refuse := func(text, hint string) (*backup.Incremental, error) {
		return nil, runner.Refuse(model.CodeInvalid, text, hint)
	}
	switch byDefault := isBucket || wasIncremental || isNew && len(keys) > 0; {
	case asked.Folder == "":
		return nil, nil
	case asked.Format != "" && asked.Format != formatTar && asked.Format != formatIncremental:
		return refuse(fmt.Sprintf("The format is %s or %s, and not %q.", formatIncremental, formatTar, asked.Format), "")
	case asked.GetLockDays() > 0 && !isBucket:
		return refuse("Only a bucket can lock backups.", "")
	case asked.GetLockDays() > maxLockDays:
		return refuse(fmt.Sprintf("A backup can be locked for at most %d days.", maxLockDays), "")
	case asked.Format == formatTar && isBucket:
		return refuse("A bucket takes only incremental backups.", "")
	case asked.Format == formatTar || asked.Format == "" && !byDefault:
		p.Result += " It gets full, unencrypted tar files."
		if wasIncremental {
			p.Warning += " Its incremental backups stay, and are no longer deleted."
		}
		return nil, nil
	case len(keys) == 0:
		return refuse("Incremental backups are encrypted, and the pool has no recovery key. Create one, save it, and add it first.",
			"holdfast backup-key --help")
	}
	p.Result += " It gets incremental backups, which need the recovery key " + keys[0].Fingerprint() + "."
	after := &backup.Incremental{}
	if isBucket {
		after = bucketOf(asked, before)
	}
	if after.LockDays < before.LockDays {
		p.Warning += fmt.Sprintf(" New backups are locked for %d days instead of %d.", after.LockDays, before.LockDays)
	}
	return after, nil
}
