package capture

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// slowCache takes a second to tidy.
type slowCache struct {
	tidied, closed int
	err            error
}

func (c *slowCache) Tidy() error {
	time.Sleep(time.Second)
	c.tidied++
	return c.err
}

func (c *slowCache) Close() error {
	c.closed++
	return nil
}

func TestHousekeeperTidiesBetweenCheckpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h housekeeper
		require.NoError(t, h.stop())

		c, began := &slowCache{}, time.Now()
		h.start(c)
		require.Zero(t, time.Since(began), "the checkpoint is sent meanwhile")
		require.NoError(t, h.stop())
		require.Equal(t, &slowCache{tidied: 1}, c)
	})
}

func TestHousekeeperReportsAnErrorOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h housekeeper
		failure := errors.New("cannot unmap")
		h.start(&slowCache{err: failure})
		h.start(&slowCache{})
		require.ErrorIs(t, h.stop(), failure)
		require.NoError(t, h.stop())
	})
}

func TestHousekeeperUnmapsWhenCheckpointsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h housekeeper
		c := &slowCache{}
		h.start(c)
		time.Sleep(2 * idleAfter)
		require.NoError(t, h.stop())
		require.Equal(t, &slowCache{tidied: 1, closed: 1}, c)
	})
}

// Pages are sent ahead of a checkpoint that never comes.
func TestResumedHousekeeperUnmaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h housekeeper
		c := &slowCache{}
		h.start(c)
		require.NoError(t, h.stop())
		h.resume(c)
		time.Sleep(2 * idleAfter)
		require.NoError(t, h.stop())
		require.Equal(t, &slowCache{tidied: 1, closed: 1}, c)
	})
}
