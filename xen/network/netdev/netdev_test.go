package netdev

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
)

func TestAVoidListIsAskedForAgain(t *testing.T) {
	voidFor := func(times int) func() ([]netlink.Link, error) {
		return func() ([]netlink.Link, error) {
			if times--; times >= 0 {
				return nil, netlink.ErrDumpInterrupted
			}
			return []netlink.Link{&netlink.Bridge{}}, nil
		}
	}
	all, err := whole(voidFor(2))
	require.NoError(t, err)
	require.Len(t, all, 1)
	_, err = whole(voidFor(tries))
	require.ErrorIs(t, err, netlink.ErrDumpInterrupted)
}
