package daemon

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/buffer"
	"holdfast/xen/disk"
	"holdfast/xen/disk/nbd"
	"holdfast/xen/disk/sums"
	"holdfast/xen/hypervisor"
	"holdfast/xen/link"
)

// openHome returns the storage of a VM on a host by itself, with its copy open.
func openHome(t *testing.T) *storage {
	s := newAlone(t).newVMOf(1, hypervisor.Definition{Name: "db", Disks: &hypervisor.Disks{Disk: hypervisor.Disk{Size: 1 << 20}, Extent: 64 << 10}}).storage
	require.True(t, s.v.d.call(func() { s.open(1, 0) }))
	s.opener.wait()
	return s
}

// TestDataOutliveTheirAnswer: the other home may ask again for a write that the guest knows done. A disk that hung takes it later still.
func TestDataOutliveTheirAnswer(t *testing.T) {
	s, written := openHome(t), bytes.Repeat([]byte{7}, sums.Block)
	io := model.IO{ID: 1, Op: model.OpWrite, Count: sums.Block / disk.Sector}
	c := &call{request: &nbd.Request{Op: nbd.Write}, data: sums.Summed(0, bytes.Clone(written)), pieces: []piece{{io: io}}, left: 1}
	c.data.Lease = buffer.NewLease(c.data.Bytes)
	nextWrite := func() { clear(buffer.Get(sums.Block)) }

	var again []byte
	var open *disk.Copy
	s.before.Add(1) // the disk hangs
	require.NoError(t, s.v.d.inLoop(func() {
		s.front, open = &frontend{s: s, calls: map[uint64]*call{io.ID: c}}, s.copy
		s.perform(&model.Effect{Kind: model.EffectDisk, ID: 9, IO: io})
		s.perform(&model.Effect{Kind: model.EffectComplete, ID: 9, IO: io})
		s.front, s.v.d.written = nil, nil // there is no client to tell
		nextWrite()
		again = bytes.Clone(s.dataOf(9, &io).Bytes)
		s.requests.forget(0)
		nextWrite()
	}))
	s.before.Done()
	s.under.Wait()
	require.Equal(t, written, again)
	block := make([]byte, sums.Block)
	require.NoError(t, open.Read(0, block))
	require.Equal(t, written, block)
	require.Panics(t, c.data.Lease.Hold, "it was given back")
}

// TestChangeOnTheWayIsFoundOut: the second copy keeps the sums that the first host made. Its own would vouch for whatever its memory did to the data.
func TestChangeOnTheWayIsFoundOut(t *testing.T) {
	first, second := openHome(t), openHome(t)
	const sectors = sums.Block / disk.Sector
	written := bytes.Repeat([]byte{7}, 2*sums.Block)
	first.requests.put(0, 9, sums.Summed(0, written))
	sent := model.Message{Kind: model.MsgWrite, Session: 1, Seq: 1, ID: 9, IO: model.IO{Op: model.OpWrite, Count: 2 * sectors}}
	_, there := first.load(&sent)
	require.True(t, there)
	came, err := link.Decode(link.Encode(nil, &sent))
	require.NoError(t, err)
	came.Data[sums.Block] ^= 1

	var c *disk.Copy
	require.NoError(t, second.v.d.inLoop(func() {
		second.arrived(came)
		second.perform(&model.Effect{Kind: model.EffectDiskCopy, Session: 1, Seq: 1, IO: came.IO})
		c = second.copy
	}))
	second.under.Wait()
	block := make([]byte, sums.Block)
	require.NoError(t, c.Read(0, block))
	require.Equal(t, written[:sums.Block], block)
	require.ErrorIs(t, c.Read(sectors, block), disk.ErrWrong)
}
