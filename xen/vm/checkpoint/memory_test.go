package checkpoint

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor/state"
	"holdfast/xen/vm/checkpoint/budget"
	"holdfast/xen/vm/checkpoint/replica"
)

// The room for a checkpoint is there before the guest is suspended, and is reserved within the share.
func TestRoomIsMadeBeforeThePause(t *testing.T) {
	host := budget.New(64 << 20)
	account := host.Account()
	c := &copier{shared: &shared{}}
	c.buffers.open(&account)
	unreachable := func(context.Context) (net.Conn, error) { return nil, net.ErrClosed }
	sender := replica.NewSender(t.Context(), replica.Hello{}, unreachable, func(model.Epoch) {}, func() {})
	defer sender.Close()
	c.sender.Store(sender)
	page, limit := make([]byte, state.PageBytes), c.pageLimit(sender)
	take := func(polled, pages int) {
		c.throttle.dirty.Store(int64(polled))
		c.beginCheckpoint(false)
		room := c.pages.Room()
		require.GreaterOrEqual(t, room, pages)
		require.NoError(t, c.reserveCheckpoint(pages, 0))
		c.pages.AddAll(make([]state.Frame, pages), func(int) []byte { return page })
		_, used, _ := host.Usage()
		require.GreaterOrEqual(t, used, c.buffers.bytes(room, pages, 0))
		if pages <= limit {
			require.LessOrEqual(t, used, account.Share())
		}
	}
	for pages := 200; pages < 1000; pages += pages / 10 {
		take(0, pages) // epochs too short for a poll
	}
	take(limit, limit)
	for range 3 {
		take(limit, limit+limit/10)
	}

	other := host.Account()
	other.Open()
	c.beginCheckpoint(false)
	require.LessOrEqual(t, c.pages.Room(), c.buffers.roomLimit(), "room beyond a smaller share is given back")
}

func TestHotSetTakesLessThanThreeTimesItsSizeOfAShare(t *testing.T) {
	account := budget.New(256 << 20).Account()
	var b sendBuffers
	b.open(&account)
	require.Greater(t, int64(b.cachePages())*state.PageBytes*3, account.Share())
}

func TestOversizedCheckpointTakesThePlaceOfTheCache(t *testing.T) {
	account := budget.New(256 << 20).Account()
	c := &copier{shared: &shared{}}
	c.buffers.open(&account)
	unreachable := func(context.Context) (net.Conn, error) { return nil, net.ErrClosed }
	sender := replica.NewSender(t.Context(), replica.Hello{}, unreachable, func(model.Epoch) {}, func() {})
	defer sender.Close()
	c.sender.Store(sender)

	c.beginCheckpoint(false)
	require.NoError(t, c.reserveCheckpoint(200<<20/state.PageBytes, 0))
	require.Zero(t, c.buffers.cache)
	require.ErrorIs(t, c.reserveCheckpoint(256<<20/state.PageBytes, 0), replica.ErrTooLarge)

	c.beginCheckpoint(false)
	require.NoError(t, c.reserveCheckpoint(minPageLimit, 0))
	require.Positive(t, c.buffers.cache)
}
