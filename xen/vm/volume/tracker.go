package volume

import (
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/layout"
)

// maxTrackers is how many trackers a volume keeps up to date. Nobody has to end one: the oldest is dropped.
const maxTrackers = 4

// Intent is the extents that were in the write intent of a copy at any time of a period, during which nothing else changed.
type Intent struct {
	Gen     model.Gen     `json:"generation"`
	InSync  model.NodeSet `json:"inSync"`
	Parts   []layout.Part `json:"parts"`
	Extents model.Bitmap  `json:"extents"`
}

func (i *Intent) comparable(other *Intent) bool {
	return i.Gen == other.Gen && i.InSync == other.InSync && slices.Equal(i.Parts, other.Parts) && len(i.Extents) == len(other.Extents)
}

// Tracker collects an Intent. It notes extents as they leave the write intent, so it costs a write nothing.
type Tracker struct {
	v      *Volume
	open   *disk.Copy // nil: the copy is closed
	intent *Intent    // belongs to the loop
}

// emptyIntent returns an Intent without extents, or nil if the copy may differ from the other one outside the write intent.
func (v *Volume) emptyIntent() *Intent {
	c, open := v.env.Config(), v.copy.open
	_, replaced := PendingChoice(v.node, &c)
	doubtful := open != nil && (c.Off || open.Lost() || v.copy.ioFailed)
	if replaced || doubtful || !c.InSync.Has(v.node.Self()) {
		return nil
	}
	return &Intent{Gen: c.Gen, InSync: c.InSync, Parts: v.parts, Extents: model.NewBitmap(int(v.head.Extents))}
}

// track begins a tracker for the copy of a reader.
func (r *backgroundReader) track() *Tracker {
	v := r.v
	t := &Tracker{v: v, open: r.open, intent: v.emptyIntent()}
	if t.intent == nil {
		return t
	}
	if r.closed != nil {
		t.add(r.closed.Marked())
	}
	v.trackers = append(v.trackers[max(0, len(v.trackers)+1-maxTrackers):], t)
	return t
}

func (t *Tracker) add(extents model.Bitmap) {
	if len(extents) == len(t.intent.Extents) { // otherwise the disks have grown, and Intent returns nil
		t.intent.Extents.Union(extents)
	}
}

// addPosition adds the extent with a position of the copy. It is for the loop.
func (t *Tracker) addPosition(at int64) {
	if t.intent != nil {
		t.intent.Extents.Set(uint32(at / disk.Sector / int64(t.v.head.ExtentSectors)))
	}
}

// Intent returns that of the time since the tracker began, or nil if it is not known. It is not for the loop.
func (t *Tracker) Intent() *Intent {
	var marked model.Bitmap
	if t.open != nil {
		marked = t.open.IntentLog().State().Marked // an extent that is not among these any more was added before it left
	}
	var intent *Intent
	if err := t.v.node.Do(func() {
		if now := t.v.emptyIntent(); now != nil && slices.Contains(t.v.trackers, t) && now.comparable(t.intent) {
			t.add(marked)
			now.Extents.Union(t.intent.Extents)
			intent = now
		}
	}); err != nil {
		return nil
	}
	return intent
}
