package guestnet

import (
	"time"

	"holdfast/engine/model"
)

// waiting is the kind of output behind the newest mark, in order of urgency.
type waiting uint8

const (
	nothing waiting = iota
	onlyAcks
	anyOutput
)

// Listen tells the engine that output is waiting: now, or as soon as there is some. For each mark it does so once, or twice if bare
// acknowledgements come first.
func (o *Output) Listen() {
	if o.port.output != o || o.reported == anyOutput || !o.holds || o.instance.Capturing() {
		return
	}
	env := o.port.env
	c := env.Config()
	found := listen(o.nics, c.Protection() == model.LevelFT, func() { env.Node.Post(o.Listen) })
	if found <= o.reported {
		return
	}
	if o.reported = found; found == onlyAcks {
		env.Later(model.Event{Kind: model.EventOutput, Flags: model.FlagUnsure})
		return
	}
	if o.repeat = true; o.unmarkedSince.IsZero() {
		o.unmarkedSince = time.Now()
	}
	env.Later(model.Event{Kind: model.EventOutput})
}

// listen returns what the NICs have sent since the last call. Unless that is anyOutput, then is called when they send more. Barriers
// cost the guest nothing, so only checkpoints have a reason to detect acknowledgements.
func listen(nics []NIC, detectAcks bool, then func()) (found waiting) {
	for _, nic := range nics {
		for nic.Spoke(then) {
			if d, can := nic.(AckDetector); !detectAcks || !can || !d.OnlyAcks() {
				found = anyOutput
				break
			}
			found = max(found, onlyAcks)
		}
	}
	return found
}

// Poll reports the guest's last output once more, because a mark may have overtaken it. With checkpoints the next mark comes anyway.
func (o *Output) Poll() {
	o.requestCommit()
	if c := o.port.env.Config(); o.repeat && c.Protection() != model.LevelFT {
		o.repeat = false
		o.port.env.Later(model.Event{Kind: model.EventOutput})
	}
}
