package daemon

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/sums"
	"holdfast/xen/hypervisor"
	"holdfast/xen/link"
)

// TestChangeOnTheWayIsFoundOut: the second copy keeps the sums that the first host made. Its own would vouch for whatever its memory did to the data.
func TestChangeOnTheWayIsFoundOut(t *testing.T) {
	home := func() *storage {
		return newAlone(t).newVMOf(1, hypervisor.Definition{Name: "db", Disks: &hypervisor.Disks{Disk: hypervisor.Disk{Size: 1 << 20}, Extent: 64 << 10}}).storage
	}
	first, second := home(), home()
	require.True(t, second.v.d.call(func() { second.open(1, 0) }))
	second.opener.wait()

	const sectors = sums.Block / disk.Sector
	written := bytes.Repeat([]byte{7}, 2*sums.Block)
	first.requests.put(0, 9, sums.Summed(0, written))
	sent := model.Message{Kind: model.MsgWrite, Session: 1, Seq: 1, ID: 9, IO: model.IO{Op: model.OpWrite, Count: 2 * sectors}}
	require.True(t, first.load(&sent))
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
