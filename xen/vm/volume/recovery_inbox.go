package volume

import (
	"context"
	"net"

	"holdfast/engine/model"
	"holdfast/xen/vm/recovery"
)

// inboxBytes bounds the entries that wait for an earlier one. A source has less than that on its way.
const inboxBytes = 2 * (shippedWriteBytes + shippedExtentBytes)

// recoveryInbox has the payloads of the entries that have arrived for the recovery copy, until the engine stores them in their order.
// It belongs to the loop.
type recoveryInbox struct {
	payloads map[streamPosition][]byte
	bytes    int
	stored   streamPosition     // the newest entry that was taken
	backlog  backlog            // the entries that were taken, and are not in the journal yet
	hangUp   context.CancelFunc // ends the newest connection; may be nil
}

type streamPosition struct {
	stream uint64
	seq    model.Seq
}

// put keeps a payload. It reports false if there is no room. The engine may count on an entry for any length of time, so none is ever
// evicted; and the entry that all others wait for always has room.
func (b *recoveryInbox) put(at streamPosition, payload []byte) bool {
	next := model.Seq(1)
	if at.stream == b.stored.stream {
		next = b.stored.seq + 1
	}
	if _, has := b.payloads[at]; has || at.seq < next {
		return true // a repetition, which the engine acknowledges again
	}
	if b.bytes+len(payload) > inboxBytes && at.seq != next {
		return false
	}
	if b.payloads == nil {
		b.payloads = map[streamPosition][]byte{}
	}
	b.payloads[at], b.bytes = payload, b.bytes+len(payload)
	return true
}

func (b *recoveryInbox) take(stream uint64, seq model.Seq) []byte {
	if stream != b.stored.stream {
		for at := range b.payloads {
			if at.stream != stream {
				b.remove(at)
			}
		}
	}
	b.stored = streamPosition{stream, seq}
	return b.remove(b.stored)
}

func (b *recoveryInbox) remove(at streamPosition) []byte {
	payload := b.payloads[at]
	delete(b.payloads, at)
	b.bytes -= len(payload)
	return payload
}

func (b *recoveryInbox) clear() { b.payloads, b.bytes, b.stored = nil, 0, streamPosition{} }

// ReceiveEntry takes the payload out of a message from a recovery stream. If it returns false, the engine must not get the message.
func (v *Volume) ReceiveEntry(m *model.Message) bool {
	payload := m.Data
	m.Data = nil
	return v.recovery.inbox.put(streamPosition{m.Session, m.Seq}, payload)
}

// AcceptRecovery admits a connection from the VM's primary, in place of any earlier one. The returned function serves it until it ends, and
// must not be called in the loop.
func (v *Volume) AcceptRecovery(from model.NodeID, conn net.Conn, deliver func(*model.Message)) (serve func() error) {
	inbox := &v.recovery.inbox
	if inbox.hangUp != nil {
		inbox.hangUp()
	}
	ctx, hangUp := context.WithCancel(v.node.Context())
	inbox.hangUp = hangUp
	target := recovery.Target{
		From: from, To: v.node.Self(), VM: v.env.ID, ExtentSectors: v.head.ExtentSectors, Deliver: deliver,
		Admit: func() error {
			inbox.backlog.wait(ctx)
			return ctx.Err()
		},
		Extent: func(extent uint32) []byte { return v.recoveryExtent(ctx, extent) },
	}
	return func() error {
		defer hangUp()
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		return recovery.Receive(conn, target)
	}
}

// recoveryExtent reads an extent of the recovery copy, or returns nil. It is not for the loop.
func (v *Volume) recoveryExtent(ctx context.Context, extent uint32) []byte {
	result, backlog := make(chan []byte, 1), &v.recovery.inbox.backlog
	backlog.add(minBacklogCost) // so that the reads of many connections cannot pile up behind a stalled disk
	v.node.Post(func() {
		var data []byte
		v.onJournal(func(j *recovery.Journal) error {
			data = j.Extent(extent)
			return nil
		}, func(error) {
			backlog.add(-minBacklogCost)
			result <- data
		})
	})
	select {
	case data := <-result:
		return data
	case <-ctx.Done():
		return nil
	}
}
