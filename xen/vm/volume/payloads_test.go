package volume

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/base/buffer"
	"holdfast/xen/disk"
	"holdfast/xen/disk/sums"
	"holdfast/xen/member/link"
)

// The peer may ask again for a write of which the guest has its reply. A stalled disk takes it later still.
func TestDataOutlivesItsReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, stall := openVolume(t), make(chan struct{})
		client := v.connect(Domains{Running: true})
		written := async(func() error { return client.Write(0, block(7)) })
		synctest.Wait()

		io := model.IO{ID: 1, Op: model.OpWrite, Count: blockSectors}
		nextWrite := func() { clear(buffer.Get(sums.Block)) }
		var again []byte
		var lease *buffer.Lease
		v.do(func() {
			v.io.set(func() { <-stall })
			lease = v.front.dataOf(io.ID).Lease
			v.Perform(&model.Effect{Kind: model.EffectDisk, ID: 9, IO: io})
			v.Perform(&model.Effect{Kind: model.EffectComplete, ID: 9, IO: io})
			v.Confirm()
			nextWrite()
			again = bytes.Clone(v.guestWrite(9, io).Bytes)
			v.payloads.guestWrites.Trim(0)
			nextWrite()
		})
		require.NoError(t, <-written)
		close(stall)
		v.drain()
		require.Equal(t, block(7), again)
		require.Equal(t, block(7), readBlock(t, v.copy.open, 0))
		require.NotNil(t, lease)
		require.Panics(t, lease.Hold, "the buffer was returned")
	})
}

// wire is a link that encodes and decodes.
type wire struct{ sent [][]byte }

func (w *wire) SendData(_ model.Link, m *model.Message, _ *buffer.Lease, _ bool) {
	w.sent = append(w.sent, link.Encode(nil, m))
}

// The second copy keeps the checksums that the first host computed. Its own would vouch for whatever its memory did to the data.
func TestCorruptionInTransitIsDetected(t *testing.T) {
	var w wire
	first, second := openVolume(t, func(c *Config) { c.Links = &w }), openVolume(t)
	m := model.Message{Kind: model.MsgWrite, Session: 1, Seq: 1, ID: 9, IO: model.IO{Op: model.OpWrite, Count: 2 * blockSectors}}
	first.do(func() {
		first.Send(0, &m) // its data is gone, so it is dropped
		first.keep(&first.payloads.guestWrites, 0, 9, sums.Summed(0, append(block(7), block(7)...)))
		first.Send(0, &m)
	})
	require.Len(t, w.sent, 1)
	arrived, err := link.Decode(w.sent[0])
	require.NoError(t, err)
	arrived.Data[sums.Block] ^= 1

	second.do(func() { second.Receive(arrived) })
	c := second.perform(model.Effect{Kind: model.EffectDiskCopy, Session: 1, Seq: 1, IO: arrived.IO})
	second.drain()
	require.Equal(t, block(7), readBlock(t, c, 0))
	require.ErrorIs(t, c.Read(blockSectors, block(0)), disk.ErrWrong)
}

// A release without discard would take a write without data for a lost one.
func TestPeerWithoutDiscardIsRecognized(t *testing.T) {
	v, intent := &Volume{}, &model.Message{Kind: model.MsgIntent, From: 2}
	v.Receive(intent)
	require.Equal(t, model.Nodes(2), v.noDiscards)
	AnnounceDiscards(intent)
	v.Receive(intent)
	require.True(t, v.noDiscards.Empty(), "it was upgraded")
}

// An earlier release takes a MsgCopy without data for zeros, but not a MsgReadDone.
func TestZerosTravelWithoutData(t *testing.T) {
	var w wire
	source, target := openVolume(t, func(c *Config) { c.Links = &w }), openVolume(t)
	send := func(e model.Effect, m model.Message) *model.Message {
		source.perform(e)
		require.Eventually(t, func() bool {
			source.do(func() { source.Send(0, &m) }) // it is dropped until the extent has been read
			return len(w.sent) > 0
		}, time.Minute, time.Millisecond)
		arrived, err := link.Decode(w.sent[0])
		require.NoError(t, err)
		w.sent = nil
		return arrived
	}
	request, answer := model.Message{Kind: model.MsgRead, Flags: model.FlagFull}, model.Message{Kind: model.MsgReadDone, Session: 1, ID: 1}
	require.Len(t, send(model.Effect{Kind: model.EffectDiskRead, Seq: 1, Flags: request.Flags}, answer).Data, 64<<10)
	AnnounceDiscards(&request)

	for _, arrived := range []*model.Message{
		send(model.Effect{Kind: model.EffectDiskRead, Seq: 1, Flags: request.Flags}, answer),
		send(model.Effect{Kind: model.EffectExtentRead, ID: 1}, model.Message{Kind: model.MsgCopy, Session: 1, ID: 1}),
	} {
		require.Empty(t, arrived.Data)
		require.NoError(t, target.copy.open.Write(0, block(7), false))
		target.do(func() { target.Receive(arrived) })
		c := target.perform(model.Effect{Kind: model.EffectExtentWrite, Session: 1, Seq: 1, Proof: &model.Proof{Confirmed: true}})
		target.drain()
		require.Equal(t, block(0), readBlock(t, c, 0))
	}
}

// A resync passes the holes of a large disk much faster than their entries expire.
func TestZerosCountTowardsTheCacheLimit(t *testing.T) {
	const entries = 4
	v := openVolume(t)
	var kept []uint64
	v.do(func() {
		v.payloads.reads.Limit = entries * disk.Sector
		for id := range uint64(100) {
			v.Receive(&model.Message{Kind: model.MsgReadDone, Session: 1, ID: id})
		}
		for id := range uint64(100) {
			if v.payloads.reads.Get(0, id).Discard {
				kept = append(kept, id)
			}
		}
	})
	require.Equal(t, []uint64{96, 97, 98, 99}, kept)
}
