package vm

import "holdfast/engine/model"

// diskProgress takes that this host's copy is slow, but works. Whatever waits for it has its time again.
func (v *VM) diskProgress(ev *model.Event) {
	at := v.now().Add(-ev.Duration)
	switch d := &v.disk; {
	case d.mirror != nil:
		d.mirror.DiskProgress(at)
	case d.replica != nil:
		d.replica.DiskProgress(ev, v.out())
		v.pairing.diskProgress(at)
		v.check.diskProgress(at)
	}
}

func (p *pairing) diskProgress(at model.Time) {
	p.applyBy.at = max(p.applyBy.at, at.Add(p.applyPatience()))
}

func (c *writeCheck) diskProgress(at model.Time) {
	if c.pending() {
		c.deadline = max(c.deadline, at.Add(c.disk.space().IOTimeout))
	}
}
