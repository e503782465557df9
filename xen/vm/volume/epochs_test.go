package volume

import (
	"context"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/disk"
)

// holdWrite has the volume hold a write of the peer's guest to a block. It is for the loop.
func (v testVolume) holdWrite(seq model.Seq, n uint64, data []byte) {
	io := model.IO{Op: model.OpWrite, Sector: n * blockSectors, Count: uint32(len(data) / disk.Sector)}
	v.Receive(&model.Message{Kind: model.MsgWrite, Session: 1, Seq: seq, IO: io, Data: data})
	v.Perform(&model.Effect{Kind: model.EffectDiskHold, Session: 1, Seq: seq, IO: io})
}

func (v testVolume) seal(last model.Seq, durable bool) <-chan error {
	result := make(chan error, 1)
	v.do(func() { v.Seal(last, durable, func(err error) { result <- err }) })
	return result
}

// Where the secondary has no room for the writes of an epoch, that copy is given up. The daemon goes on for all other VMs.
func TestNoRoomForHeldWrites(t *testing.T) {
	v := openVolume(t)
	hold := func(seq model.Seq) { v.do(func() { v.holdWrite(seq, 0, make([]byte, 40<<20)) }) }
	why := func() (text string) {
		v.do(func() { text = v.Failure() })
		return text
	}
	v.held.writes.Place.Folder = filepath.Join(t.TempDir(), "gone")
	hold(1)
	hold(2)
	require.NoError(t, <-v.seal(1, false))
	require.ErrorContains(t, <-v.seal(2, false), "buffer a guest's writes")
	require.Contains(t, why(), "buffer a guest's writes")
	require.NoError(t, context.Cause(v.node.Context()))

	v.do(v.Discard)
	hold(1)
	require.Contains(t, why(), "buffer a guest's writes", "it is not known yet whether there is room")
	require.NoError(t, <-v.seal(1, false), "it is another session")
	require.Empty(t, why())
}

// Holding a write may wait for a file. The loop goes on meanwhile, and nothing overtakes the write.
func TestSlowHoldKeepsItsOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, stall := openVolume(t), make(chan struct{})
		v.held.queue.Add(func() { <-stall })
		v.do(func() {
			v.holdWrite(1, 0, block(1))
			v.holdWrite(2, 1, block(2))
		})
		sealed := v.seal(1, true)
		var applied func() error
		var read <-chan error
		seen := block(0)
		v.do(func() {
			applied = v.Apply(1)
			result := make(chan error, 1)
			v.start(operation{do: func(c *disk.Copy) error { return c.Read(0, seen) }, done: func(err error) { result <- err }})
			read = result
			v.Discard()
			v.Apply(2)
		})
		synctest.Wait()
		require.Empty(t, sealed)
		require.Empty(t, read)

		close(stall)
		require.NoError(t, applied())
		require.NoError(t, <-read)
		require.Equal(t, block(1), seen)
		v.drain()
		require.Equal(t, block(0), readBlock(t, v.copy.open, 1), "it was discarded")
	})
}

// The secondary's daemon ends between Seal and Apply. The guest's flush has been acknowledged, so the next daemon finds the write.
func TestSealedWritesOutliveTheDaemon(t *testing.T) {
	old := openVolume(t)
	old.do(func() {
		old.holdWrite(1, 0, block(1))
		old.holdWrite(2, 1, block(2))
	})
	require.NoError(t, <-old.seal(1, true))
	old.stop()

	v := newHost(t, func(c *Config) { c.State, c.Folder = old.cfg.State, old.cfg.Folder }).newVolume(1, "")
	c := v.perform(model.Effect{Kind: model.EffectOpen, ID: 1})
	require.Equal(t, block(1), readBlock(t, c, 0))
	require.Equal(t, block(0), readBlock(t, c, 1), "it belongs to the next epoch")
}

func TestBacklogThrottlesOnlyWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, stall := openVolume(t), make(chan struct{})
		v.held.queue.Add(func() { <-stall })
		v.do(func() {
			for seq := range model.Seq(maxBacklog/minBacklogCost + 1) {
				v.holdWrite(seq+1, 0, block(1))
			}
		})
		v.Throttle(&model.Message{Kind: model.MsgCheckpoint})
		passed := async(func() error { v.Throttle(&model.Message{Kind: model.MsgWrite}); return nil })
		synctest.Wait()
		require.Empty(t, passed)
		close(stall)
		<-passed
	})
}

// A write that the guest makes after a capture must not reach the engine before that checkpoint does.
func TestRequestsWaitForTheirEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := openVolume(t)
		client := v.connect(Domains{Running: true})
		v.BeginEpoch()
		written := async(func() error { return client.Write(0, block(7)) })
		synctest.Wait()
		var before, after []byte
		v.do(func() {
			before = v.front.dataOf(1).Bytes
			v.EpochKnown()
			after = v.front.dataOf(1).Bytes
		})
		require.Nil(t, before)
		require.Equal(t, block(7), after)
		v.do(v.Withdraw)
		require.Error(t, <-written)
	})
}
