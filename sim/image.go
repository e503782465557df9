package sim

import (
	"slices"

	"holdfast/engine"
	"holdfast/engine/model"
	"holdfast/sim/disk"
)

// savedCopy is what an image of a host has of one VM: all that would survive a loss of power which kept the caches.
type savedCopy struct {
	disk            disk.Disk
	marked          model.Bitmap
	made            model.Gen
	record          *model.CopyRecord
	journal         []heldWrite
	durabilityCount uint64
	lost            bool
	recovery        recovery
}

// saveCopies remembers the member's copies as they are now.
func (m *member) saveCopies() {
	m.savedCopies = make([]*savedCopy, len(m.vms))
	for i, p := range m.vms {
		if p == nil || p.vm.shared != nil {
			continue
		}
		s := &savedCopy{marked: p.marked.Clone(), made: p.made, record: p.record, journal: shareWrites(p.journal), durabilityCount: p.durabilityCounter.known, lost: p.lost}
		s.disk.CopyFrom(p.disk)
		s.disk.Flush()
		s.recovery.copyFrom(&p.recovery)
		m.savedCopies[i] = s
	}
}

func shareWrites(writes []heldWrite) []heldWrite {
	for i := range writes {
		writes[i].att.share()
	}
	return slices.Clone(writes)
}

// copyFrom takes over the durable part of another recovery copy. The journal here must be empty.
func (r *recovery) copyFrom(from *recovery) {
	r.changed, r.journal = from.changed.Clone(), slices.Clone(from.journal[:from.sealed])
	for i := range r.journal {
		r.journal[i].att.share()
	}
	r.sealed, r.since, r.history, r.point, r.maker = from.sealed, from.since, from.history, from.point, from.maker
}

// RestoreImage gives a member power, if it is off, after its system disk and all its copies were put back to the last
// SaveDisk. They fit each other, so nothing on the machine itself shows that it went back.
func (w *World) RestoreImage(id model.NodeID) {
	m := w.nodes[id]
	if !m.powered && !m.spare && m.saved != nil {
		for i, p := range m.vms {
			if p != nil && p.vm.shared == nil {
				p.restore(m.savedCopies[i])
			}
		}
	}
	w.PowerOn(id, true)
}

// restore puts the copy back to what an image has of it; nil: the host had none then.
func (p *place) restore(s *savedCopy) {
	if s == nil {
		s = &savedCopy{disk: *disk.New(diskSectors + 1), marked: model.NewBitmap(diskExtents), recovery: recovery{changed: model.NewBitmap(diskExtents)}}
		s.marked.Fill(diskExtents)
	}
	p.dropJournal()
	p.recovery.blank(p.w)
	p.lied.Reset()
	p.disk.CopyFrom(&s.disk)
	p.marked, p.made, p.journal, p.lost = s.marked.Clone(), s.made, shareWrites(s.journal), s.lost
	p.record = s.record
	p.durabilityCounter = durabilityCounter{newest: s.durabilityCount, known: s.durabilityCount}
	p.recovery.copyFrom(&s.recovery)
	p.restored = len(p.w.monitor.vms[p.vm.id].starts) > 0
}

// ImageShows reports whether every other member that runs would see that the member's last saved disk is an old one.
func (w *World) ImageShows(id model.NodeID) bool {
	m := w.nodes[id]
	if m.saved == nil {
		return false
	}
	old, err := engine.New(w.opt.engineConfig(id), m.saved.Records(nil))
	if err != nil {
		return false
	}
	for _, other := range w.nodes[1:] {
		if other != m && other.running() && !old.Position(id).Before(other.node.Position(id)) {
			return false
		}
	}
	return true
}
