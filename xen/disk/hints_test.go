package disk

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/sums"
)

// rotNearCut returns a copy whose second block has gone bad while its checksum was void, and what belongs in that block.
func rotNearCut(t *testing.T) (m *machine, good []byte) {
	m, good = newMachine(t, t.TempDir(), 1), make([]byte, sums.Block)
	m.write(0, testSectors, true)
	require.NoError(t, m.copy.Read(8, good))
	require.NoError(t, m.copy.sums.Sync())
	require.NoError(t, m.copy.Abandon())
	m.rot(5000)
	m.open()
	return m, good
}

func TestOnlyAVouchedVersionOverrulesADoubtfulBlock(t *testing.T) {
	for _, vouched := range []bool{true, false} {
		m, good := rotNearCut(t)
		offered := make([]byte, sums.Block)
		if vouched {
			offered = good
		}
		m.copy.SetReferee(func(c *Copy, doubts []Doubt, forResync bool) error {
			require.False(t, forResync)
			require.Len(t, doubts, 1)
			doubts[0].Other = offered
			left, err := c.Overrule(doubts)
			require.Equal(t, vouched, len(left) == 0)
			return err
		})
		extent := make([]byte, 2*sums.Block)
		require.NoError(t, m.copy.Read(0, extent))
		require.Equal(t, vouched, sums.Of(extent[sums.Block:]) == sums.Of(good))
		m.close()
	}
}

func TestHintLastsUntilAResyncHasAnAnswer(t *testing.T) {
	m, good := rotNearCut(t)
	require.NoError(t, m.copy.ScrubExtent(0, true))
	m.close()
	m.open()

	silence := errors.New("no answer")
	asked, answer := 0, silence
	m.copy.SetReferee(func(c *Copy, doubts []Doubt, forResync bool) error {
		asked++
		require.True(t, forResync)
		require.Len(t, doubts, 1)
		doubts[0].Other = good
		require.True(t, doubts[0].OtherMatchesHint())
		left, err := c.Overrule(doubts)
		require.NoError(t, err)
		require.Len(t, left, 1, "a guest may have read the block in the last opening")
		return answer
	})
	_, err := m.copy.ReadExtent(0)
	require.ErrorIs(t, err, silence)
	answer = nil
	for range 2 {
		_, err = m.copy.ReadExtent(0)
		require.NoError(t, err)
	}
	require.Equal(t, 2, asked)
	m.close()
}

func TestWriteEndsADoubt(t *testing.T) {
	m, _ := rotNearCut(t)
	m.copy.SetReferee(func(*Copy, []Doubt, bool) error { return errors.New("no block is doubtful") })
	m.write(8, 8, true)
	_, err := m.copy.ReadExtent(0)
	require.NoError(t, err)
	m.close()
}
