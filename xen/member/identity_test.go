package member

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestFounderWithoutLog: a host that began a pool must not begin another one because its disk was lost.
func TestFounderWithoutLog(t *testing.T) {
	folder, now := t.TempDir(), time.Now()
	i := &Identity{ID: 1, Founder: 1, Name: "a", Invitations: []Invitation{{Expires: now.Add(time.Hour)}}}
	require.NoError(t, i.Forgets(folder, "log", now), "it has just been set up")
	require.ErrorContains(t, i.Forgets(folder, "log", now.Add(2*time.Hour)), "holdfast invite host a2. Then remove "+folder+"/identity.json here, run the printed join command, and on the other member: holdfast leave a. ")
	joined := *i
	joined.ID = 2
	require.NoError(t, joined.Forgets(folder, "log", now.Add(2*time.Hour)), "the others tell it")
	require.NoError(t, os.WriteFile(filepath.Join(folder, "log"), nil, 0o600))
	require.NoError(t, i.Forgets(folder, "log", now.Add(2*time.Hour)))
}
