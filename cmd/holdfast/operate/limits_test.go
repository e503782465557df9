package operate

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/daemontest"
)

func TestDiskImageInPlaceOfAFileIsRefusedUnread(t *testing.T) {
	image := filepath.Join(t.TempDir(), "db.img")
	require.NoError(t, os.WriteFile(image, nil, 0o600))
	require.NoError(t, os.Truncate(image, 64<<20))
	for _, args := range [][]string{{"protect", "db", "ha", "--from", image}, {"config", "db", "--from", image}, {"apply", image}} {
		_, stderr, code := holdfast(t, "unused", args...)
		require.Equal(t, exitUsage, code)
		require.Contains(t, stderr, image)
		require.Contains(t, stderr, "it is larger than 256 KiB")
	}
}

func TestPolicyFileWithManyNames(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		apply := func(vms int) []string {
			var text strings.Builder
			for i := range vms {
				fmt.Fprintf(&text, "'v%d',", i)
			}
			file := filepath.Join(t.TempDir(), "policies.toml")
			require.NoError(t, os.WriteFile(file, []byte("[group.all]\nvms = ["+text.String()+"]\n"), 0o600))
			return []string{"apply", file, "--dry-run"}
		}
		require.Contains(t, isRefused(t, p.A, apply(12000)...), "the file names more than 4096 VMs")
		require.Contains(t, isRefused(t, p.A, apply(4000)...), "the pool stores at most 32768")
		out := succeeds(t, p.A, apply(30)...)
		require.Equal(t, 10, strings.Count(out, "is not in the pool"))
		require.Contains(t, out, "In all, 30 names are not in the pool.")
	})
}
