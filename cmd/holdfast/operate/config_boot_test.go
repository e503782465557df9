package operate

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/daemontest"
)

func TestBootOrderChanges(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "ha", "--iso", saveDisc(t, "install.iso"))
		require.Contains(t, succeeds(t, g.W, "config", "db", "boot=disk"), "already has this configuration")
		require.Contains(t, succeeds(t, g.W, "config", "db", "boot=disc"), "boot from the disc first")
		require.Regexp(t, `"boot": +"disc"`, succeeds(t, g.W, "config", "db", "--json"))
		succeeds(t, g.W, "config", "db", "--restart", "--when-ready")
		require.Contains(t, g.A.Host.Config("db"), `boot = "dc"`)
	})
}
