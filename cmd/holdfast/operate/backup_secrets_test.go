package operate

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/member"
	"holdfast/xen/testbed/daemontest"
)

func TestViewersSeeNoPasswordOfABackupScript(t *testing.T) {
	for name, script := range map[string]string{
		"in a URL":            `echo 'cannot reach ftp://backup:s3cr3t@nas/db' >&2; exit 1`,
		"in a trace":          `set -x; RESTIC_PASSWORD=s3cr3t; exit 1`,
		"where it is cut off": `printf 'ftp://backup:s3cr3t@nas/%0285d' 0 >&2; exit 1`,
	} {
		t.Run(name, func(t *testing.T) {
			daemontest.Virtual(t, func(t *testing.T) {
				g := newDiskGuest(t, startWithDestinations(t, member.Destinations{"vault": {Command: script}}), "ha")
				succeeds(t, g.W, "set", "db", "backup-to=vault")
				require.Contains(t, g.W.AwaitToDo("BACKUP_FAILING", "db", "").Text, "(hidden)")
				for _, command := range []string{"status", "events", "operations", "backups"} {
					require.NotContains(t, succeeds(t, g.A, command, "--json"), "s3cr3t", command)
				}
			})
		})
	}
}
