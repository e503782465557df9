package daemon

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// TestCompanyLasts: a guest that writes rarely must not find the connection held up by a busy one.
func TestCompanyLasts(t *testing.T) {
	var c company
	at := func(d time.Duration) model.Time { return model.Time(0).Add(d) }
	require.True(t, c.lacks(1, 0))
	require.True(t, c.lacks(1, at(time.Second)))
	require.False(t, c.lacks(2, at(time.Second)))
	require.False(t, c.lacks(1, at(time.Second)))
	require.False(t, c.lacks(1, at(stays)))
	require.True(t, c.lacks(1, at(stays+time.Second)))
}

func TestOnlyWriteOfAGuest(t *testing.T) {
	require.False(t, (*frontend)(nil).only(1), "the guest is gone")
	f := &frontend{calls: map[uint64]*call{1: {alone: true}}}
	require.True(t, f.only(1))
	require.False(t, f.only(2), "it is sent again, and the guest waits for another one")
	f.calls[2] = &call{}
	require.False(t, f.only(1))
	delete(f.calls, 1)
	require.False(t, f.only(2), "it came with others")
}
