package pair

import "holdfast/engine/model"

// With overlapping epochs the next checkpoint is captured while the last one travels:
//
//	epoch n      ├─ capture ─┼────── send ──────┤ acknowledged, released
//	epoch n+1                        ├─ capture ─┼────── send ──────┤ acknowledged, released
//
// Captures stay one at a time, and at most two checkpoints are unacknowledged: Primary.sent and Primary.next. Each has a mark of its own in
// the plug. The secondary seals them in order, so an acknowledgement of the second one covers the first.

// AllowOverlap tells that the runner and the secondary support a capture while the checkpoint that was just shipped is unacknowledged. It
// follows Ship, and counts for that checkpoint only. Without Timing.Overlap it has no effect.
func (p *Primary) AllowOverlap(now model.Time) {
	// A full checkpoint has no mark, and may be as large as the guest's memory.
	m := p.newest()
	p.overlap = p.timing.Overlap && m.Kind == model.MsgCheckpoint && !m.Flags.Has(model.FlagFull)
	p.reschedule(now)
}

// Unacknowledged returns how many checkpoints or barriers wait for their acknowledgement, a capture under way included: 0 to 2.
func (p *Primary) Unacknowledged() int {
	switch {
	case p.next.Kind != 0:
		return 2
	case p.sent.Kind != 0:
		return 1
	}
	return 0
}

// hasRoom reports whether another checkpoint may become unacknowledged.
func (p *Primary) hasRoom() bool { return p.sent.Kind == 0 || p.overlap && p.next.Kind == 0 }

// newest returns the newest unacknowledged message. Its Kind is 0 if there is none.
func (p *Primary) newest() *model.Message {
	if p.next.Kind != 0 {
		return &p.next
	}
	return &p.sent
}

// staging reports that the newest unacknowledged checkpoint is not staged yet.
func (p *Primary) staging() bool { return p.newest().Kind != 0 && p.capturing == p.newest().Epoch }

// shipped reports whether m, which is sent or next, is on its way to the secondary.
func (p *Primary) shipped(m *model.Message) bool { return m.Kind != 0 && m.Epoch != p.capturing }
