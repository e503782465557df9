package volume

import (
	"time"

	"holdfast/engine/model"
	"holdfast/xen/disk"
)

// To the engine a guest's discard is a write, with the same ordering, write intent and epochs. Each copy makes the range read as zeros.
// The MsgWrite of a discard has no data. A secondary that understands this sets FlagOn in its MsgIntent.
//
// An extent of zeros travels without data too: in any MsgCopy, and in the answer to a MsgRead with FlagOn.

const (
	// discardPiece is the largest piece of a discard. It ends well within the timeout of a disk.
	discardPiece = 32 << 20
	// heldDiscardRate limits discards, in bytes per second, at level ft if the second copy is on a device, which may have to be read back.
	heldDiscardRate = 256 << 20
)

// AnnounceDiscards must see each outgoing message that Send does not take. It tells the peer that this release supports discards.
func AnnounceDiscards(m *model.Message) {
	if m.Kind == model.MsgIntent || m.Kind == model.MsgRead && m.Flags.Has(model.FlagFull) {
		m.Flags |= model.FlagOn
	}
}

func (v *Volume) noteDiscardSupport(intent *model.Message) {
	if v.noDiscards = v.noDiscards.Without(intent.From); !intent.Flags.Has(model.FlagOn) {
		v.noDiscards |= model.Nodes(intent.From)
	}
}

// peerLacksDiscard reports whether the other home runs a release without discard. A discard is only a hint, so both copies ignore it then.
func (v *Volume) peerLacksDiscard() bool { return v.env.Config().Homes&v.noDiscards != 0 }

// paceDiscards schedules the next piece of a discard, after one of so many sectors has completed.
func (f *frontend) paceDiscards(sectors uint32) {
	v := f.v
	// At level ft the guest does not wait for the second copy. A slower one would fall further behind with every checkpoint.
	if c := v.env.Config(); c.Level == model.LevelFT && v.onOwnDevices.Has(c.Secondary) {
		f.discardDebt += time.Duration(sectors) * time.Second / (heldDiscardRate / disk.Sector)
	}
	if f.discardDebt < time.Millisecond {
		v.node.Soon(f.submit)
		return
	}
	f.requests.PauseDiscards = true
	time.AfterFunc(f.discardDebt, func() {
		v.node.Post(func() {
			f.discardDebt, f.requests.PauseDiscards = 0, false
			f.submit()
		})
	})
}
