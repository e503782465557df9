package volume

import (
	"context"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/sums"
)

// A revert, restore or clone brings checksums, but no digests. One bad block on the other host must not keep a whole extent from them.
func TestExtentThatTheOtherHostCannotReadGetsDigests(t *testing.T) {
	own, summed, unsummed := filepath.Join(t.TempDir(), "device"), block(1), block(2)
	require.NoError(t, os.WriteFile(own, append(summed, unsummed...), 0o600))
	require.NoError(t, os.Truncate(own, 1<<20))
	v := newHost(t, func(cfg *Config) {
		cfg.FetchBlocks = func(context.Context, model.NodeID, *BlockRequest) (*BlockReply, error) { return &BlockReply{}, nil }
	}).newVolume(1, own)
	c := v.perform(model.Effect{Kind: model.EffectOpen, ID: 1})
	require.NotNil(t, c)

	sum, imported := sums.Of(summed), filepath.Join(t.TempDir(), "sums")
	table := make([]byte, sums.Bytes(c.Head().Size))
	binary.LittleEndian.PutUint32(table, uint32(sum))
	require.NoError(t, os.WriteFile(imported, table, 0o600))
	require.NoError(t, c.AdoptChecksums(v.opener.place, 0, imported))
	digests := make([]sums.Sum, 2)
	require.NoError(t, c.Digests(0, digests))
	require.Equal(t, []sums.Sum{0, 0}, digests)

	self := v.node.Self()
	s := scrubber{backgroundReader: backgroundReader{v: v.Volume, open: c}}
	s.inSync, s.others = model.Nodes(self, self+1), model.Nodes(self+1)
	require.NoError(t, s.confirmClosed([]uint32{0}))

	require.NoError(t, c.Digests(0, digests))
	require.Equal(t, []sums.Sum{disk.Digest(sum, summed), 0}, digests, "only a block with a checksum is proven")
	require.True(t, c.Unchecksummed().Has(0), "the other block still waits for a comparison")
}
