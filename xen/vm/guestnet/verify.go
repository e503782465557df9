package guestnet

import (
	"errors"
	"time"

	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
)

// Verifier is a NIC whose plug another program can take out of the path. Verify reports whether that has happened, and puts the plug
// back. An error with bypassed means that it could not.
type Verifier interface {
	Verify() (bypassed bool, err error)
}

// verifyEvery is how long output can bypass a plug unnoticed.
const verifyEvery = time.Second

var errBypassed = errors.New("another program removed its tc filter, so output may have left early")

// verify looks after the plugs from time to time. It uses the tunnels worker, so that releases do not wait for it.
func (o *Output) verify() {
	if !node.Due(o.verifiedAt, verifyEvery) {
		return
	}
	o.verifiedAt = time.Now()
	o.updateThinning()
	env := o.port.env
	o.port.tunnels.AddOnce("verify", func() {
		env.Failed("verify the plugs", Each(o.nics, func(nic Verifier) error {
			bypassed, err := nic.Verify()
			if bypassed {
				env.Node.Post(func() { o.bypassed(err) })
			}
			return err
		}))
	})
}

// bypassed handles a plug that was out of the path, and still is if there is an error. Clients may know more than the other copy does,
// so that must not count until it is resynced (R1, R12).
func (o *Output) bypassed(err error) {
	switch {
	case o.port.output != o || !o.holds:
	case err != nil:
		o.failed(err)
	case o.commit == committing:
		o.port.env.Say(events.PlugFailed, events.Reason(errBypassed))
		o.Interrupt()
	}
}
