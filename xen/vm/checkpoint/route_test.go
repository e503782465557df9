package checkpoint

import (
	"context"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// refusing returns a dialer that fails, and notes the links that it was asked for.
func refusing(tried *[]string) dialer {
	return func(_ context.Context, l model.Link) (net.Conn, error) {
		*tried = append(*tried, l.String())
		return nil, syscall.ECONNREFUSED
	}
}

// connect makes the next first connection, and returns its link.
func (r *route) connect() (taken model.Link) {
	_, _ = r.dialFirst(context.Background(), func(_ context.Context, l model.Link) (net.Conn, error) {
		taken = l
		return nil, nil
	})
	return taken
}

func TestManagementNetworkIsTriedLast(t *testing.T) {
	for _, c := range []struct {
		a1, a2 bool
		first  model.Link
		want   []string
	}{
		{true, true, model.LinkA2, []string{"a2", "a1", "a2", "mgmt"}},
		{true, true, model.LinkA1, []string{"a1", "a2", "mgmt", "a1"}},
		{false, true, model.LinkA2, []string{"a2", "mgmt", "a1", "a2"}},
	} {
		var r route
		var tried []string
		r.setHealthy(c.a1, c.a2)
		r.choose(c.first)
		for range c.want {
			_, _ = r.dialFirst(t.Context(), refusing(&tried))
		}
		require.Equal(t, c.want, tried)
	}
}

func TestSecondConnectionTakesOnlyTheOtherALink(t *testing.T) {
	var r route
	var tried []string
	second := secondLink{&r, refusing(&tried)}
	r.choose(model.LinkA2)
	r.connect()
	r.setHealthy(false, true)
	_, err := second.Dial(t.Context())
	require.ErrorIs(t, err, errOneLink)

	r.setHealthy(true, true)
	_, _ = second.Dial(t.Context())
	second.Prefer()
	require.Equal(t, model.LinkA1, r.connect())
	_, _ = second.Dial(t.Context())
	require.Equal(t, []string{"a1", "a2"}, tried)
}

func TestStreamLeavesTheManagementNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r route
		r.choose(model.LinkManagement)
		r.connect()
		require.False(t, r.improve())
		r.setHealthy(true, false)
		require.True(t, r.improve())
		require.Equal(t, model.LinkA1, r.connect())

		r.setHealthy(false, true)
		require.False(t, r.improve(), "it has only just moved")
		time.Sleep(moveEvery)
		require.True(t, r.improve())
		require.Equal(t, model.LinkA2, r.connect())

		r.setHealthy(true, true)
		time.Sleep(moveEvery)
		require.False(t, r.improve())
	})
}
