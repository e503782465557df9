package volume

import (
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/base/buffer"
	"holdfast/xen/disk"
	"holdfast/xen/disk/sums"
	"holdfast/xen/vm/recovery"
)

const (
	// shippedWriteBytes bounds the guest's writes that wait for the recovery copy. Beyond it the engine only notes their extents.
	shippedWriteBytes = 64 << 20
	// shippedExtentBytes bounds the extents that were read for it. Further reads wait.
	shippedExtentBytes = 32 << 20
	// sourceShift is where the ID of an entry has the number of the engine's source.
	sourceShift = 40
)

// shipping is the primary's side of a recovery copy: the data that the engine has asked to keep for it. It belongs to the loop.
type shipping struct {
	sender *recovery.Sender // nil: nothing is kept
	source uint64

	writes, extents memoryUse
	waiting         []extentRead // for memory, in the order of the stream
}

type extentRead struct {
	id     uint64
	extent uint32
}

// memoryUse counts the bytes of entries.
type memoryUse struct {
	byID  map[uint64]int
	total int
}

func (m *memoryUse) add(id uint64, bytes int) {
	if m.byID == nil {
		m.byID = map[uint64]int{}
	}
	m.byID[id] = bytes
	m.total += bytes
}

func (m *memoryUse) remove(id uint64) {
	m.total -= m.byID[id]
	delete(m.byID, id)
}

// Shipped returns what has been sent to the VM's recovery copy from this host.
func (v *Volume) Shipped() recovery.Stats {
	s := &v.shipping
	return recovery.Stats{Data: v.meter.Data.Load(), Wire: v.meter.Wire.Load(), Kept: int64(s.writes.total + s.extents.total)}
}

// requestFlags returns the flags of an EventRequest.
func (s *shipping) requestFlags() model.Flags {
	if s.writes.total >= shippedWriteBytes {
		return model.FlagFull
	}
	return 0
}

// shippingFor returns the state for the source that an entry belongs to. A source that ends does not drop its entries.
func (v *Volume) shippingFor(id uint64) *shipping {
	s, cfg := &v.shipping, &v.store.cfg
	if s.sender == nil || s.source != id>>sourceShift {
		s.end()
		v.ApplyBandwidthLimit()
		s.source, s.sender = id>>sourceShift, recovery.NewSender(v.node.Context(), recovery.SenderConfig{
			VM: v.env.ID, Dial: cfg.DialRecovery, Patience: cfg.Silence, Meter: &v.meter, Log: v.node.Log(),
		})
	}
	return s
}

func (s *shipping) end() {
	if s.sender != nil {
		s.sender.Close()
	}
	*s = shipping{}
}

// pollShipping frees the data of a source that has ended.
func (v *Volume) pollShipping() {
	switch c := v.env.Config(); {
	case v.shipping.sender == nil:
	case c.Primary != v.node.Self() || c.Recovery == model.NoNode || c.Off && !v.guest.Domains().Running && !v.offline.source:
		v.shipping.end()
	}
}

// ApplyBandwidthLimit limits the stream to the recovery copy as the VM's settings say now.
func (v *Volume) ApplyBandwidthLimit() {
	v.meter.Limit.Store((v.node.RecoverySettings(v.env.ID).BitsPerSecond + 7) / 8)
}

// shipKeep keeps the data of a guest's write. It is not copied, so the guest pays next to nothing.
func (v *Volume) shipKeep(e *model.Effect) {
	var data sums.Data
	if v.front != nil {
		data = v.front.dataOf(e.IO.ID).Held()
	}
	s := v.shippingFor(e.ID)
	s.writes.add(e.ID, len(data.Bytes))
	s.sender.Keep(e.ID, data)
}

func (v *Volume) shipDrop(e *model.Effect) {
	s, id := &v.shipping, e.ID
	if s.sender == nil {
		return
	}
	s.sender.Drop(id)
	s.writes.remove(id)
	s.extents.remove(id)
	s.waiting = slices.DeleteFunc(s.waiting, func(r extentRead) bool { return r.id == id })
	v.readWaitingExtents()
}

// shipRead reads an extent as soon as there is memory. A late read is safe: no point is made before the writes that it may see are in the stream.
func (v *Volume) shipRead(e *model.Effect) {
	s := v.shippingFor(e.ID)
	s.waiting = append(s.waiting, extentRead{e.ID, e.Count})
	v.readWaitingExtents()
}

func (v *Volume) readWaitingExtents() {
	for s := &v.shipping; len(s.waiting) > 0 && s.extents.total < shippedExtentBytes; s.waiting = s.waiting[1:] {
		v.readForShipping(s.waiting[0])
	}
}

func (v *Volume) readForShipping(r extentRead) {
	s, sectors := &v.shipping, int64(v.head.ExtentSectors)
	first := int64(r.extent) * sectors
	size := int(min(sectors*disk.Sector, v.head.Size-first*disk.Sector))
	s.extents.add(r.id, size)
	var data sums.Data
	v.start(operation{
		do: func(c *disk.Copy) (err error) {
			data, err = readUnlessZeros(c, r.extent, func() (sums.Data, error) {
				b := buffer.Get(size)
				return sums.Data{Bytes: b, Lease: buffer.NewLease(b)}, c.Read(uint64(first), b)
			})
			return err
		},
		done: func(err error) {
			if _, wanted := s.extents.byID[r.id]; wanted && err == nil {
				s.extents.remove(r.id)
				s.extents.add(r.id, len(data.Bytes))
				s.sender.Keep(r.id, data)
				v.readWaitingExtents()
			}
			v.report(model.EventDisk, r.id, err)
		},
	})
}

// ship sends an entry of the stream.
func (v *Volume) ship(l model.Link, m *model.Message) {
	if s := v.shipping.sender; s != nil {
		s.Send(l, m)
	}
}
