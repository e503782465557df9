package engine

import (
	"time"

	"holdfast/engine/dr"
	"holdfast/engine/model"
)

// recovery returns the settings of recovery copies with the defaults in place.
func (c *Config) recovery() dr.Config {
	r := c.Recovery
	r.Extents, r.ExtentSectors = c.Mirror.Extents, c.Mirror.ExtentSectors
	set := func(v *int, d int) {
		if *v == 0 {
			*v = d
		}
	}
	set(&r.Window, 256)
	set(&r.Journal, 1024)
	set(&r.CopyDepth, c.Mirror.CopyDepth)
	if r.PointEvery == 0 {
		r.PointEvery = 100 * time.Millisecond
	}
	if r.Resend == 0 {
		r.Resend = 50 * time.Millisecond
	}
	return r
}

// RecoveryPoint is what a node knows of a VM's copy at another place.
type RecoveryPoint struct {
	Point model.Epoch   // the newest durable one; 0: none
	Age   time.Duration // of the oldest completed write that it lacks; 0: it lacks none
	State dr.State      // of the source

	Exact   bool // if not, Age is only a lower bound
	Backlog int  // extents that have yet to be copied whole
}

// RecoveryPoint returns the recovery point of a VM that runs here; ok is false if it has no recovery copy.
func (n *Node) RecoveryPoint(id model.VMID) (p RecoveryPoint, ok bool) {
	t := n.vm(id)
	if t == nil || t.Source() == nil {
		return p, false
	}
	s := t.Source()
	return RecoveryPoint{Point: s.Point(), Age: s.Age(n.now), State: s.State(), Exact: s.Exact() && !t.Challenged(), Backlog: s.Backlog()}, true
}

// RecoveryCopy returns the newest durable point of the recovery copy that this host keeps, and how long ago it was
// announced here. ok is false if there is none.
func (n *Node) RecoveryCopy(id model.VMID) (point model.Epoch, age time.Duration, ok bool) {
	t := n.vm(id)
	if t == nil || t.Target() == nil {
		return 0, 0, false
	}
	history, point := t.Target().Point()
	return point, t.Target().Age(n.now), history == t.Config().History && point != 0
}

// RecoveryTesting reports whether this host is testing its recovery copy of a VM. A notice tells the outcome.
func (n *Node) RecoveryTesting(id model.VMID) bool {
	t := n.vm(id)
	return t != nil && t.Testing()
}

// ship tells the VMs what the effects of this step say about the guests' writes, for their recovery copies and change records.
func (n *Node) ship() {
	for i, end := 0, len(n.out.List); i < end; i++ {
		e := &n.out.List[i]
		switch e.Kind {
		case model.EffectComplete, model.EffectForget, model.EffectExtentWrite, model.EffectChanged,
			model.EffectCapture, model.EffectRelease, model.EffectHold, model.EffectPass:
			if t := n.vm(e.VM); t != nil {
				t.Ship(e)
			}
		}
	}
	for i := range n.out.List {
		if n.out.List[i].Kind == model.EffectChanged {
			e := n.out.List[i]
			n.vm(e.VM).Unchanged(e.Data)
		}
	}
}
