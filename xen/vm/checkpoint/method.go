package checkpoint

import (
	"time"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/checkpoint/replica"
)

// DefaultMethod is the method of a VM for which the operator has chosen none. Transparent means wherever that is possible: a checkpoint
// is cooperative unless the secondary has accepted transparent ones and the guest's kernel is verified.
const DefaultMethod = hypervisor.Transparent

const (
	// verifyTimeout bounds how long protection is put off for the guest's verification. Checkpoints are cooperative until that ends.
	verifyTimeout = 30 * time.Second
	verifyPoll    = 50 * time.Millisecond
)

// SetMethod applies the operator's choice, from the next checkpoint on.
func (s *Source) SetMethod(method hypervisor.Method) {
	// A method of a later release counts as cooperative, which suits every guest.
	c, cooperative := s.copier, method != hypervisor.Transparent
	if c.cooperative.Swap(cooperative) != cooperative && s.used {
		s.cfg.Worker.Add(func() {
			if c.memory != nil && c.sender.Load() != nil {
				c.chooseMethod() // the verification need not wait for an idle guest's next checkpoint
			}
		})
	}
}

// obstacle is what rules out transparent checkpoints, whatever the guest is like.
type obstacle uint8

const (
	noObstacle obstacle = iota
	byHypervisor
	byChoice
	byTwin
)

// findObstacle is for a copier whose sender knows its twin.
func (c *copier) findObstacle() obstacle {
	switch answer := c.sender.Load().Transparent(); {
	case c.memory.Transparent == nil:
		return byHypervisor
	case c.cooperative.Load():
		return byChoice
	case answer != replica.Accepted:
		return byTwin
	}
	return noObstacle
}

// chooseMethod tells the hypervisor whether it may stop the guest transparently. It must precede each Stop.
func (c *copier) chooseMethod() obstacle {
	o := c.findObstacle()
	c.allowTransparent(o == noObstacle)
	return o
}

func (c *copier) allowTransparent(allow bool) {
	if guest := c.memory.Transparent; guest != nil && allow != c.allowed {
		c.allowed = allow
		guest.AllowTransparent(allow)
	}
}

// verifying reports whether the next checkpoint would be cooperative only because the guest is not verified yet.
func (c *copier) verifying() bool {
	return c.chooseMethod() == noObstacle && c.memory.Transparent.Verifying()
}

// awaitVerification holds the end of the first copy back, so that a guest which passes is never suspended. The guest runs freely, and
// what it dirties meanwhile is added to the missing pages.
func (c *copier) awaitVerification() error {
	sender := c.sender.Load()
	c.throttle.set(nil)
	c.Env.Node.Log().Info("waiting for the verification of the guest's kernel", "vm", c.Env.Name)
	for began := time.Now(); c.verifying() && time.Since(began) < verifyTimeout; {
		c.Env.Later(model.Event{Kind: model.EventProgress, ID: sender.Session()})
		if err := sender.Pause(verifyPoll); err != nil {
			return err
		}
	}
	return c.addChanged()
}
