package volume

import (
	"errors"

	"holdfast/engine/model"
	"holdfast/engine/runner"
	"holdfast/xen/hypervisor"
)

// A copy on a host that is to keep nothing of its VM is a leftover. It is deleted only on proof:
//
//	EffectErase ─► the gate accepts it as it is ──────────────────────────────────► deleted
//	                 └─► Needs.Source ─► EraseFor ─► the gate accepts the source ─► deleted
//	                                                   └─► EventKept ─► discard-copy ─► EffectErase, confirmed

// returned reports whether the pool wants a new copy here, before which the one that had left has to be erased like a leftover.
func (v *Volume) returned() bool {
	c, self := v.env.Config(), v.node.Self()
	return errors.Is(v.copy.err, errLeft) && c.Hosts().Has(self) && !c.InSync.Has(self) && !v.leftover.gone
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
	// Renamed asks for FollowDevice.
	Renamed bool
	// Growth is the definition for which the copy has grown, if the pool has gone back to smaller disks.
	Growth *hypervisor.Definition
}

// Needs returns what the volume waits for.
func (v *Volume) Needs() Needs {
	l := &v.leftover
	_, _, renamed := v.movedDevice()
	return Needs{
		Renamed:     renamed,
		Source:      (l.waits || l.failed || v.returned()) && !l.busy,
		DropDevices: (l.gone || errors.Is(v.copy.err, errUseFiles)) && len(v.onDevices()) > 0,
		Growth:      v.copy.larger,
	}
}

// Erase removes the copy if it was made before generation gen, and the gate allows it. proof may be nil. A copy that was changed
// from dom0 is set aside instead, because those changes exist nowhere else.
func (v *Volume) Erase(gen model.Gen, proof *model.Proof) {
	if b := v.offline.baseline; b != nil && b.Made < gen {
		v.offline.drop()
		if b.Changed() { // unlike setAside, a release completes an interrupted restore before it hands the devices back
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
	case v.returned():
		v.erase(c.Gen+1, model.Proof{Source: source})
	case !c.Hosts().Has(self):
		v.erase(c.Gen, model.Proof{Source: source})
	}
}

// Keep tells the engine of the leftover, so that operators hear of it and can start the VM from it.
func (v *Volume) Keep() {
	if v.leftover.waits {
		v.reportKept()
	}
}

func (v *Volume) reportKept() {
	if !v.leftover.kept {
		v.leftover.kept = true
		v.env.Later(model.Event{Kind: model.EventKept})
	}
}

func (v *Volume) erase(gen model.Gen, proof model.Proof) {
	r, opening := v.role(), v.copy.openings
	v.leftover.busy = true
	v.closeCopy(func(o *opener) {
		o.close(o.settled(flushAndSave)) // it may have to be kept
		o.closeJournal()
		action, err := o.remove(&r, gen, proof)
		v.node.Post(func() {
			if v.copy.openings == opening {
				v.erased(action, err)
			}
		})
	})
}

// erased takes the result of an attempt to remove the copy.
func (v *Volume) erased(action runner.CopyAction, err error) {
	l := &v.leftover
	if !l.failed {
		v.env.Failed("remove the copy", err)
	}
	l.busy, l.gone, l.waits, l.failed = false, false, false, err != nil
	if err != nil {
		return
	}
	switch action {
	case runner.ActionFindSource:
		l.waits = true
	case runner.ActionKeep: // only an operator can help
		v.reportKept()
	case runner.ActionErase, runner.ActionSetAside, runner.ActionUseFiles:
		l.gone = true
		if !v.env.Config().Hosts().Has(v.node.Self()) {
			v.copy.err = nil // there is nothing left to repair
		}
		if l.kept {
			v.env.Later(model.Event{Kind: model.EventKept, Flags: model.FlagOff})
		}
	}
}
