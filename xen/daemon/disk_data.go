package daemon

import (
	"time"

	"holdfast/engine/model"
	"holdfast/xen/buffer"
	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/sums"
)

// tidy gives back the memory of data that nobody asks for any more.
func (s *storage) tidy() {
	oldest := s.v.d.node.Oldest(s.v.id)
	s.requests.forget(oldest)
	s.extents.forget(oldest)
	for _, p := range []*parcels{&s.answers, &s.copies, &s.incoming} {
		p.tidy(time.Now().Add(-stale))
	}
}

// load gives a message to another member the data that travel with it, and returns their lease. If they are gone, the message must not be sent.
func (s *storage) load(m *model.Message) (lease *buffer.Lease, there bool) {
	var data sums.Data
	switch m.Kind {
	case model.MsgWrite:
		data = s.dataOf(m.ID, &m.IO)
	case model.MsgCopy:
		if data = s.extents.get(0, m.ID); data.Bytes != nil && device.IsBlank(data.Bytes) {
			return nil, true // most of a new disk is
		}
	case model.MsgReadDone:
		if m.Flags.Has(model.FlagError) {
			return nil, true
		}
		data = s.answers.take(0, m.ID)
	}
	m.Data, m.Sums = data.Bytes, data.Sums
	return data.Lease, !data.Missing()
}

// withData reports whether data of a guest's disk travel with messages of a kind.
func withData(kind model.MessageKind) bool {
	return kind == model.MsgWrite || kind == model.MsgCopy || kind == model.MsgReadDone
}

// arrived keeps what came with a message until an effect names it.
func (s *storage) arrived(m *model.Message) {
	data := sums.Data{Bytes: m.Data, Sums: m.Sums}
	m.Data, m.Sums = nil, nil
	switch m.Kind {
	case model.MsgWrite:
		if data.Discard = len(data.Bytes) == 0; !data.Discard {
			data.Lease = buffer.NewLease(data.Bytes)
		}
		s.incoming.put(m.Session, uint64(m.Seq), data)
	case model.MsgCopy:
		if len(data.Bytes) == 0 && m.Count < s.head.Extents {
			extent := int64(s.head.ExtentSectors) * disk.Sector
			if s.blank == nil {
				s.blank = make([]byte, extent)
			}
			data.Bytes = s.blank[:min(extent, s.head.Size-int64(m.Count)*extent)]
		}
		s.copies.put(m.Session, m.ID, data)
	case model.MsgReadDone:
		s.answers.put(0, m.ID, data)
		s.copies.put(m.Session, m.ID, data)
	}
}
