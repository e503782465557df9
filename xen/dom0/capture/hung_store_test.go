package capture

import (
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/xenstore"
)

func TestCheckpointGivesUpOnAHungXenstored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, there) }()
		h := &hvmGuest{t: t, store: xenstore.Use(here).WithTimeout(time.Second), suspended: true}
		defer h.store.Close()

		require.ErrorIs(t, h.daemon().thaw(), os.ErrDeadlineExceeded)
		require.False(t, h.suspended)
		require.ErrorIs(t, h.daemon().freeze(t.Context()), os.ErrDeadlineExceeded)
		require.ErrorIs(t, newCooperative(h, h.store, 7).Stop(t.Context()), os.ErrDeadlineExceeded)
		require.False(t, h.suspended)
	})
}
