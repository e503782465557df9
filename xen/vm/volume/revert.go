package volume

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/snapstore"
	"holdfast/xen/disk/sums"
)

// A restore needs no resync if the other home has the same snapshot.
//
//	this host    writes its copy ─► asks ─────────► Stage.Pair ─► starts the VM, with no write intent
//	other home                      FollowRestore                 is out of sync ─► writes its copy ─► opens it with no write intent
//
// This keeps R7. The primary, P, first writes the snapshot to its closed copy. The other home, S, if it is in sync, then records durably
// that its next opening logs every extent, and tells P so. P opens its copy with an empty log, and starts the VM. Once S is out of sync,
// it writes its own snapshot, and only then opens with an empty log too. So either the copies differ only in what P has logged since, or
// one log has every extent.
//
// Each host holds its proof in memory, for one restore and one attempt to open the copy. Any failure before that opening leads to a full
// resync, as does a partner of an earlier release, which does not answer.
//
// S has the previous data until the Start (R5), and is recorded as partial if it gives up half way (R11). It gives up after half of
// move-copy-after, which is 150 seconds by default, or the pool would replace it. Both change records get every extent, so the recovery
// copy follows.

// pairedRestore is the opener's proof of that. It is not stored, and lasts until the next attempt to open the copy.
type pairedRestore struct {
	id     string
	parts  []layout.Part
	fill   Filler // of the other home's stage; nil on the host that starts the VM
	proven bool   // the copy has the restore's data, and is being opened for it
}

// A Filler writes all the data of a stage.
type Filler func(context.Context, *Stage) error

// CopySnapshot fills the stage. indexes has the guest's disk for each one of the snapshot, or -1.
func (s *Stage) CopySnapshot(ctx context.Context, from *snapstore.Snapshot, indexes []int, options snapstore.Options) error {
	data, table, err := s.file.Devices()
	if err != nil {
		return err
	}
	targets := make([]snapstore.Target, len(indexes))
	for i, index := range indexes {
		if index >= 0 {
			targets[i] = snapstore.Target{Data: data, Sums: table, Parts: s.parts, Disk: index}
		}
	}
	if err := snapstore.Copy(ctx, from, from.Manifest.Disks, targets, options); err != nil {
		return err
	}
	for i, d := range from.Manifest.Disks {
		if indexes[i] >= 0 && d.Size%sums.Block != 0 { // a short last block has another checksum once its disk has grown
			at, _ := layout.Place(s.parts, indexes[i], d.Size-1)
			err = errors.Join(err, table.Write(at/sums.Block, []sums.Sum{0}))
		}
	}
	return err
}

// Pair takes that FollowRestore has succeeded on the other home.
func (s *Stage) Pair() {
	o := s.v.opener
	o.queue.Add(func() { o.paired = pairedRestore{id: s.ID, parts: s.parts} })
}

// FollowRestore promises that the copy will be opened either with the data of a restore, or with every extent in its write intent. The
// restore's host must have written its own copy. This one stays as it is until the VM starts there. It is not for the loop.
func (v *Volume) FollowRestore(id string, fill Filler) error {
	o, result, refused := v.opener, make(chan error, 1), errors.New("the copy is not waiting for that restore")
	if err := v.node.Do(func() {
		c, parts := v.env.Config(), v.parts
		kept, pending := PendingRestore(v.node, &c)
		v.offline.endReading()
		if !pending || kept.Restore != id || !c.InSync.Has(v.node.Self()) || !v.Closed() {
			result <- refused
			return
		}
		o.queue.Add(func() {
			o.paired = pairedRestore{id: id, parts: parts, fill: fill}
			result <- disk.ExpectRestore(o.place)
		})
	}); err != nil {
		return err
	}
	return <-result
}

// completePair precedes the opening for an operator's choice. If that is a restore which this host follows, it writes the copy.
func (o *opener) completePair(kept KeptCopy, overwritten bool) (err error) {
	p := &o.paired
	applies := p.id == kept.Restore && slices.Equal(p.parts, o.place.Parts) && overwritten == (p.fill != nil)
	if applies && overwritten {
		err = o.follow(p)
	}
	p.proven = applies && err == nil
	return err
}

// follow gives up before the pool would replace this home, whose copy takes no resync meanwhile.
func (o *opener) follow(p *pairedRestore) error {
	ctx, cancel := context.WithTimeout(o.cfg.Node.Context(), o.cfg.Node.RehomeAfter()/2)
	defer cancel()
	file, err := disk.NewStage(o.place, p.id)
	if err != nil {
		return err
	}
	if err := errors.Join(p.fill(ctx, &Stage{parts: p.parts, file: file}), file.Sync(), file.Close()); err != nil {
		return err
	}
	permit, _ := mirror.Gate(&model.Proof{Confirmed: true}) // the copy was in sync, and has been closed, since the operator gave it up
	return o.restore(ctx, permit, p.id, new(atomic.Uint32))
}

// abandonRestore leaves a restore that was interrupted to the resync. Until that ends, nobody may start from the mixture.
func (o *opener) abandonRestore() error {
	if !disk.HalfRestored(o.place) {
		return nil
	}
	if err := o.recordPartial(true); err != nil {
		return err
	}
	return disk.AbandonRestore(o.place)
}

// recordPartial records whether the closed copy is partial.
func (o *opener) recordPartial(partial bool) error {
	record, err := readRecord(o.place)
	if record == nil || !record.Partial && !partial {
		return err
	}
	record.Partial, record.Since = partial, 0
	return record.write(o.place)
}
