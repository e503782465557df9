package compat

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
)

// TestReleasedHostDeletesNothingThatPeriodsKeep: it does not know which backups those are, so it keeps them all.
func TestReleasedHostDeletesNothingThatPeriodsKeep(t *testing.T) {
	t.Parallel()
	today := todaysProgram(t)
	p := newPool(t, releasedProgram(t), today, today)
	p.found()
	folder := filepath.Join(p.a.state, backupFolder)
	require.NoError(t, os.Mkdir(folder, 0o700))
	p.a.protect("db", "ha", 1)
	p.awaitRedundant(1)
	p.b.succeeds("set db backup-every=10s backup-keep=1 backup-keep-monthly=12 --when-ready backup-to=" + backupFolder)
	p.w.await("more backups than backup-keep allows", func(*v1.StatusResponse) bool {
		files, err := filepath.Glob(filepath.Join(folder, "*.tar"))
		return err == nil && len(files) >= 3
	})
	output, err := p.a.holdfast("set db backup-keep=1")
	require.Error(t, err)
	require.Contains(t, output, "upgrade a first")
}
