package volume

import (
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/runner"
	"holdfast/xen/base/buffer"
	"holdfast/xen/disk"
	"holdfast/xen/disk/sums"
	"holdfast/xen/vm/recovery"
)

const (
	// cacheBytes bounds each of a VM's payload caches. An extent takes a quarter of it at most.
	cacheBytes = 64 << 20
	// payloadLifetime is how long data is kept that no effect may ever name, such as that of a duplicate message.
	payloadLifetime = 30 * time.Second
)

// errEvicted fails a write whose data is not in its cache any more. Nobody acknowledges the write, and the copy is resynced.
var errEvicted = errors.New("a write was dropped because the buffer for disk data was full")

type payloadCache = runner.Payloads[sums.Data]

// payloads is the disk data that waits for an effect. It belongs to the loop.
type payloads struct {
	guestWrites payloadCache // by operation
	reads       payloadCache // for the guest or the peer, by request
	extents     payloadCache // read for a resync, by operation
	fromPeer    payloadCache // extents and repairs, by session and operation
	peerWrites  payloadCache // the writes of a guest on the peer, by session and sequence number
}

func newPayloads() payloads {
	cache := payloadCache{Limit: cacheBytes, Release: func(d sums.Data) { d.Lease.Release() }}
	p := payloads{guestWrites: cache, reads: cache, extents: cache, fromPeer: cache, peerWrites: cache}
	p.peerWrites.Limit *= 2 // the guest's requests in flight come on top of what it may be ahead
	return p
}

// tidy frees what nobody will ask for. oldest is the oldest operation that the engine has in flight.
func (p *payloads) tidy(oldest uint64, now model.Time) {
	p.guestWrites.Trim(oldest)
	p.extents.Trim(oldest)
	for _, cache := range []*payloadCache{&p.reads, &p.fromPeer, &p.peerWrites} {
		cache.Expire(now.Add(-payloadLifetime))
	}
}

// keep puts data into a cache, which takes over its lease. Zeros have no bytes, but their entry takes memory too.
func (v *Volume) keep(cache *payloadCache, session, id uint64, data sums.Data) {
	cache.Put(session, id, data, max(len(data.Bytes), disk.Sector), v.node.Now())
}

// guestWrite returns the data of a guest's write, which is Missing if it is gone. The first effect that names the operation caches the
// data: the peer may ask for it again after the guest has its reply.
func (v *Volume) guestWrite(operation uint64, io model.IO) sums.Data {
	data := v.payloads.guestWrites.Get(0, operation)
	if data.Missing() && v.front != nil {
		if data = v.front.dataOf(io.ID); !data.Missing() {
			v.keep(&v.payloads.guestWrites, 0, operation, data.Held())
		}
	}
	return data
}

func carriesData(kind model.MessageKind) bool {
	return kind == model.MsgWrite || kind == model.MsgCopy || kind == model.MsgReadDone
}

// Send sends a message together with its disk data, or drops it if the data is gone. It returns false, and does nothing, for the kinds of
// messages that carry none.
func (v *Volume) Send(l model.Link, m *model.Message) bool {
	if recovery.IsEntry(m.Kind) {
		v.ship(l, m)
		return true
	}
	if !carriesData(m.Kind) {
		return false
	}
	loaded := *m
	if lease, ok := v.load(&loaded); ok {
		v.store.cfg.Links.SendData(l, &loaded, lease, v.node.Inline())
	}
	return true
}

// load puts the disk data into a message, and returns its lease. ok is false if the data is gone.
func (v *Volume) load(m *model.Message) (lease *buffer.Lease, ok bool) {
	var data sums.Data
	switch m.Kind {
	case model.MsgWrite:
		data = v.guestWrite(m.ID, m.IO)
	case model.MsgCopy:
		data = v.payloads.extents.Get(0, m.ID)
	case model.MsgReadDone:
		if m.Flags.Has(model.FlagError) {
			return nil, true
		}
		data = v.payloads.reads.Take(0, m.ID)
	}
	m.Data, m.Sums = data.Bytes, data.Sums
	return data.Lease, !data.Missing()
}

// Receive must see each message about the VM before the engine does. It takes the disk data out, and keeps it until an effect names it.
func (v *Volume) Receive(m *model.Message) {
	switch m.Kind {
	case model.MsgIntent:
		v.noteDiscardSupport(m)
	case model.MsgCopied: // or the extents that are done would evict one that has to be sent again
		v.payloads.extents.Take(0, m.ID).Lease.Release()
	}
	if !carriesData(m.Kind) {
		return
	}
	p, data := &v.payloads, sums.Data{Bytes: m.Data, Sums: m.Sums, Discard: len(m.Data) == 0 && !m.Flags.Has(model.FlagError)}
	m.Data, m.Sums = nil, nil
	switch m.Kind {
	case model.MsgWrite:
		if !data.Discard {
			data.Lease = buffer.NewLease(data.Bytes)
		}
		v.keep(&p.peerWrites, m.Session, uint64(m.Seq), data)
	case model.MsgCopy:
		v.keep(&p.fromPeer, m.Session, m.ID, data)
	case model.MsgReadDone: // for the guest, and to repair this copy
		v.keep(&p.reads, 0, m.ID, data)
		v.keep(&p.fromPeer, m.Session, m.ID, data)
	}
}
