package volume

import (
	"errors"
	"io/fs"
	"math"

	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/hypervisor"
	"holdfast/xen/internal/core/events"
	"holdfast/xen/internal/vm/recovery"
)

// A copy on a host that is to keep nothing of its VM is a leftover. It is deleted only on proof:
//
//	EffectErase ─► the gate accepts it as it is ──────────────────────────────────► deleted
//	                 └─► Needs.Source ─► EraseFor ─► the gate accepts the source ─► deleted
//	                                                   └─► EventKept ─► discard-copy ─► EffectErase, confirmed

// errHandedBack keeps a resync from the guest's own devices if the copy has left this host and returned before it was erased. Their
// owner may have reused them. The old copy is erased like a leftover, and the new one is then made in files.
var errHandedBack = errors.New("the copy had left the VM's devices on this host, which are not overwritten")

// wasHandedBack reports whether that is so. Two hosts that became homes at once are the former ones, to which the VM was forced back.
func (o *opener) wasHandedBack(f *finding, r *role) bool {
	returned := f.record != nil && f.head != nil && f.head.Made < r.head.Made && r.Since[0] != r.Since[1]
	return returned && len(r.onDevices()) > 0 && r.Homes.Has(r.self) && !r.inSync() && !o.diverged
}

// handedBack reports whether the copy waits for such an erasure.
func (v *Volume) handedBack() bool {
	c, self := v.env.Config(), v.node.Self()
	return errors.Is(v.copy.err, errHandedBack) && c.Homes.Has(self) && !c.InSync.Has(self) && !v.leftover.gone
}

// leftoverState belongs to the loop. Each opening of the copy resets it.
type leftoverState struct {
	erasing bool // the engine wants the copy gone
	busy    bool // the opener is at it
	waits   bool // for the record of a source
	kept    bool // the engine was told
	gone    bool
	failed  bool // the attempt is to be repeated
}

// Needs is what a volume cannot settle without the rest of the pool.
type Needs struct {
	// Source asks for EraseFor or Keep.
	Source bool
	// DropDevices says that the definition names devices on this host that have no copy of the VM any more.
	DropDevices bool
	// Growth is the definition for which the copy has grown, if the pool has gone back to smaller disks.
	Growth *hypervisor.Definition
}

// Needs returns what the volume waits for.
func (v *Volume) Needs() Needs {
	l := &v.leftover
	return Needs{
		Source:      (l.waits || l.failed || v.handedBack()) && !l.busy,
		DropDevices: (l.gone || errors.Is(v.copy.err, errNotOurDevice)) && len(v.onDevices()) > 0,
		Growth:      v.copy.larger,
	}
}

// Erase removes the copy if it was made before generation gen, and the gate allows it. proof may be nil. A copy that was changed
// from dom0 is set aside instead, because those changes exist nowhere else.
func (v *Volume) Erase(gen model.Gen, proof *model.Proof) {
	if b := v.offline.baseline; b != nil && b.Made < gen {
		if v.offline.drop(); b.Changed() {
			v.saySetAside(v.release(b.Made, b))
			v.leftover = leftoverState{gone: true}
			return
		}
	}
	v.recovery.inbox.clear()
	v.leftover = leftoverState{erasing: true}
	// A partial source stands for one that is not known yet.
	v.erase(gen, model.Proof{Confirmed: proof != nil && proof.Confirmed, Source: &model.CopyRecord{Partial: true}})
}

// EraseFor tries again with the record of a copy that is in sync; nil: its host runs a release without records.
func (v *Volume) EraseFor(source *model.CopyRecord) {
	switch c, self := v.env.Config(), v.node.Self(); {
	case !v.Needs().Source:
	case v.handedBack():
		v.erase(c.HomeSince(self), model.Proof{Source: source})
	case !c.Hosts().Has(self):
		v.erase(c.Gen, model.Proof{Source: source})
	}
}

// Keep tells the engine of the leftover, so that operators hear of it and can start the VM from it.
func (v *Volume) Keep() {
	if l := &v.leftover; l.waits && !l.kept {
		l.kept = true
		v.env.Later(model.Event{Kind: model.EventKept})
	}
}

func (v *Volume) erase(gen model.Gen, proof model.Proof) {
	r, opening := v.role(), v.copy.openings
	v.leftover.busy = true
	v.closeCopy(func(o *opener) {
		o.close(o.settled(flushAndSave)) // it may have to be kept
		o.closeJournal()
		gone, err := o.erase(&r, gen, proof)
		o.diverged = errors.Is(err, mirror.ErrUnproven)
		v.node.Post(func() {
			if v.copy.openings == opening {
				v.erased(gone, err)
			}
		})
	})
}

func (v *Volume) erased(gone bool, err error) {
	l := &v.leftover
	unproven := errors.Is(err, mirror.ErrUnproven)
	waits := unproven || errors.Is(err, mirror.ErrPartialSource)
	if !waits && !l.failed {
		v.env.Failed("remove the copy", err)
	}
	l.busy, l.gone, l.waits, l.failed = false, gone, waits, err != nil && !waits
	switch {
	case unproven:
		v.Keep()
		l.waits = false // only an operator can help
	case gone && l.kept:
		v.env.Later(model.Event{Kind: model.EventKept, Flags: model.FlagOff})
	}
}

// erase removes the copy, unless it is that of generation gen or a later one. It reports whether none is left.
func (o *opener) erase(r *role, gen model.Gen, proof model.Proof) (gone bool, err error) {
	f, err := o.inspect(r)
	switch {
	case err != nil:
		return false, err
	case f.other && f.foreign:
		err = o.setAside(events.CopySetAside)
		return err == nil, err
	case f.record == nil:
		return true, nil
	}
	since, err := recovery.Since(o.place)
	switch {
	case f.record.Foreign:
		gen = math.MaxUint64 // its generations may be those of another pool
	case err != nil && !errors.Is(err, recovery.ErrDamaged):
		return false, err
	case since > gen || f.head != nil && f.head.Made >= gen || f.record.Past >= gen:
		return false, nil // this host does not know the newest configuration yet
	}
	proof.Host, proof.Copy = r.self, &f.record.CopyRecord
	permit, err := mirror.Gate(&proof)
	if err != nil {
		return false, err
	}
	if since != 0 {
		o.detachLeftovers(r.disks, false) // of a recovery test
	}
	switch {
	case proof.Confirmed:
	case f.record.Foreign: // no daemon has guarded it since the reinstallation
		err = o.setAside(events.CopySetAside)
		return err == nil, err
	case len(r.onDevices()) < len(r.disks): // devices are never erased
		changed, err := disk.ChangedWhileClosed(o.cfg.Node.Context(), o.place)
		if changed || errors.Is(err, disk.ErrMaybeChanged) || errors.Is(err, fs.ErrNotExist) { // without its device, nothing can be said of the files
			err = o.setAside(events.ChangeSetAside)
			return err == nil, err
		}
		if err != nil {
			return false, err
		}
	}
	err = eraseCopy(permit, o.place, gen)
	return err == nil, err
}
