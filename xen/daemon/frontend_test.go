package daemon

import (
	"log/slog"
	"net"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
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

// TestGuestThatIsAheadHasRoom: what the other home still lacks is kept in pieces of which all fit.
func TestGuestThatIsAheadHasRoom(t *testing.T) {
	both, one := model.Nodes(1, 2), model.Nodes(1)
	for _, c := range []struct {
		level  model.Level
		inSync model.NodeSet
		want   int64
	}{
		{model.LevelFT, both, pieceBytes}, {model.LevelFT, one, pieceBytes}, {model.LevelHA, one, pieceBytes}, {model.LevelRestart, one, pieceBytes},
		{model.LevelHA, both, largePiece}, {model.LevelRestart, both, largePiece}, {model.LevelNone, one, largePiece},
	} {
		require.Equal(t, c.want, largest(&pool.Config{Level: c.level, Homes: both, InSync: c.inSync}), "%+v", c)
	}
}
