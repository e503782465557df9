package daemon

import (
	"time"

	"holdfast/engine/model"
	"holdfast/xen/disk"
)

// A discard is a write to the engine, with the same ordering, write intent and epochs. Each copy makes the range read as zeros. The MsgWrite of a
// discard has no data; a second home says with FlagOn in its MsgIntent that it understands that.
//
// One request can cover gigabytes. So discards go to the engine one piece at a time, and each piece ends well within the timeout of a disk.

const (
	// discardPiece is the most that the engine hears of at once.
	discardPiece = 32 << 20
	// heldDiscardRate limits discards, in bytes per second, at level ft if the second copy is on a device, which may have to be read back.
	heldDiscardRate = 256 << 20
)

// announceDiscards marks a message of the second home as that of a daemon that takes discards.
func announceDiscards(m *model.Message) {
	if m.Kind == model.MsgIntent {
		m.Flags |= model.FlagOn
	}
}

// notePeer learns from a message whether the other home takes discards.
func (s *storage) notePeer(m *model.Message) {
	if m.Kind != model.MsgIntent {
		return
	}
	if s.noDiscards = s.noDiscards.Without(m.From); !m.Flags.Has(model.FlagOn) {
		s.noDiscards |= model.Nodes(m.From)
	}
}

// ignoresDiscards reports whether the other home runs an earlier release. A discard is only a hint, so both copies stay equal if neither does it.
func (s *storage) ignoresDiscards() bool {
	return s.v.d.node.Pool().VM(s.v.id).Homes&s.noDiscards != 0
}

// tellDiscard tells the engine of the first piece that is not complete of the oldest discard. The engine ignores one that it has already.
func (f *frontend) tellDiscard() {
	if !f.serves || f.discardPaused || len(f.discards) == 0 {
		return
	}
	c := f.discards[0]
	f.s.v.d.step(&model.Event{Kind: model.EventRequest, VM: f.s.v.id, IO: c.pieces[len(c.pieces)-c.left].io})
}

// discarded follows a complete piece of the oldest discard with the next one.
func (f *frontend) discarded(io *model.IO) {
	if f.discards[0].left == 0 {
		f.discards = f.discards[1:]
	}
	d := f.s.v.d
	// At level ft the guest does not wait for the second copy. A slower one would fall behind further with every checkpoint.
	if c := d.node.Pool().VM(f.s.v.id); c.Level == model.LevelFT && f.s.onOwnDevices.Has(c.Secondary) {
		f.discardPause += time.Duration(io.Count) * time.Second / (heldDiscardRate / disk.Sector)
	}
	if f.discardPause < time.Millisecond {
		d.soon(f.tellDiscard)
		return
	}
	f.discardPaused = true
	time.AfterFunc(f.discardPause, func() {
		d.call(func() {
			f.discardPause, f.discardPaused = 0, false
			f.tellDiscard()
		})
	})
}
