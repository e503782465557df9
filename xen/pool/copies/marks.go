package copies

import (
	"context"
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/volume"
)

const (
	methodBeginMark   = "begin-mark"
	methodConfirmMark = "confirm-mark"

	// markTimeout is how long a backup waits for each step on the other copy. Without its mark, only a backup from there is a full one.
	markTimeout = 10 * time.Second
)

// markConfirmation is the argument of volume.Volume.ConfirmMark.
type markConfirmation struct {
	VM     model.VMID    `json:"vm"`
	Intent volume.Intent `json:"intent"`
}

// BeginMarks begins a mark on this host's copy of a VM, and on the other copy if that is in sync. It must precede the instant of the
// backup's image. finish is called after the image has been read, and returns the marks that the backup may store. A copy for which
// anything fails has none, so the next backup reads all of it.
func (k *Keeper) BeginMarks(ctx context.Context, vm model.VMID) (finish func() []string) {
	missing := func(err error) { k.node.Log().Info("a backup gets no mark for a copy", "vm", vm, "reason", err) }
	disks, err := k.volumeOf(vm)
	if err != nil {
		return func() []string { return nil } // there will be no image either
	}
	other, err := k.beginOtherMark(ctx, vm, disks)
	if err != nil {
		missing(err)
	}
	own, err := disks.BeginMark(ctx)
	if err != nil {
		missing(err)
	}
	return func() (marks []string) {
		if own != "" {
			marks = append(marks, own)
		}
		if other == nil {
			return marks
		}
		if err := k.confirmOtherMark(ctx, other); err != nil {
			missing(err)
			return marks
		}
		return append(marks, other.text)
	}
}

// otherMark is a mark of the other copy that has yet to be confirmed.
type otherMark struct {
	text    string
	vm      pool.Config
	tracker *volume.Tracker
}

// beginOtherMark returns nil if the VM has no other copy in sync.
func (k *Keeper) beginOtherMark(ctx context.Context, vm model.VMID, disks *volume.Volume) (*otherMark, error) {
	ctx, cancel := context.WithTimeout(ctx, markTimeout)
	defer cancel()
	var m otherMark
	err := k.node.Do(func() { m.vm = k.node.Pool().VM(vm) })
	if err != nil || m.vm.InSync.Len() < 2 || !m.vm.InSync.Has(k.node.Self()) {
		return nil, err
	}
	if m.tracker, err = disks.TrackIntent(ctx); err != nil {
		return nil, err
	}
	text, err := cluster.Ask[model.VMID, string](ctx, k.cfg.Cluster, m.vm.InSync.Other(k.node.Self()), methodBeginMark, &vm, markTimeout)
	if err != nil {
		return nil, err
	}
	m.text = *text
	return &m, nil
}

var errCopiesMayDiffer = errors.New("the copies are not known to have been equal during the backup")

func (k *Keeper) confirmOtherMark(ctx context.Context, m *otherMark) error {
	ctx, cancel := context.WithTimeout(ctx, markTimeout)
	defer cancel()
	intent := m.tracker.Intent()
	if intent == nil || intent.Gen != m.vm.Gen || intent.InSync != m.vm.InSync {
		return errCopiesMayDiffer
	}
	if m.vm.Off { // the engine has compared the copies of a VM that runs
		if lacking, err := k.HiddenWrites(ctx, &m.vm); err != nil || lacking != 0 {
			return errors.Join(errCopiesMayDiffer, err)
		}
	}
	other, q := m.vm.InSync.Other(k.node.Self()), &markConfirmation{m.vm.VM, *intent}
	_, err := cluster.Ask[markConfirmation, struct{}](ctx, k.cfg.Cluster, other, methodConfirmMark, q, markTimeout)
	return err
}

func (k *Keeper) answerBeginMark(ctx context.Context, _ model.NodeID, vm *model.VMID) (*string, error) {
	disks, err := k.volumeOf(*vm)
	if err != nil {
		return nil, err
	}
	mark, err := disks.BeginMark(ctx)
	return &mark, err
}

func (k *Keeper) answerConfirmMark(ctx context.Context, _ model.NodeID, q *markConfirmation) (*struct{}, error) {
	disks, err := k.volumeOf(q.VM)
	if err != nil {
		return nil, err
	}
	return &struct{}{}, disks.ConfirmMark(ctx, &q.Intent)
}
