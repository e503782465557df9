package daemon

import (
	"log/slog"
	"net"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestNextFrontendKeepsItsSocket: a guest that boots in place of its twin is offered its disk a moment after that was withdrawn.
func TestNextFrontendKeepsItsSocket(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "db")
	s := &storage{v: &vm{d: &Daemon{ctx: t.Context(), log: slog.New(slog.DiscardHandler)}}, disks: []served{{name: "db", size: 1 << 20, socket: socket}}}
	for range 100 {
		s.offer(false)
		conn, err := net.Dial("unix", socket)
		require.NoError(t, err)
		defer conn.Close()
	}
	s.withdraw()
	require.NoFileExists(t, socket)
}
