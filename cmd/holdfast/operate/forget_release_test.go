package operate

import (
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/daemontest"
)

func TestForgetSavesTheConfiguration(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "ha")
		succeeds(t, g.A, "stop", "db")
		mac := find(g.A.Status(), "db").Nics[0].Mac
		out := succeeds(t, g.W, "forget", "db", "--confirm", "db", "--when-ready")
		match := regexp.MustCompile(`saved on w, in (\S+\.cfg)\.`).FindStringSubmatch(out)
		require.NotNil(t, match, out)
		config, err := os.ReadFile(match[1])
		require.NoError(t, err)
		require.Contains(t, string(config), "mac="+mac)
	})
}

func TestForgetWaitsForTheRelease(t *testing.T) {
	t.Parallel()
	obstruct := func(g *diskGuest, m *daemontest.Member) { // a folder with entries cannot be removed like the file
		require.NoError(g.t, os.RemoveAll(m.Copies("db/epoch")))
		require.NoError(g.t, os.MkdirAll(m.Copies("db/epoch/entry"), 0o700))
	}
	for name, test := range map[string]struct {
		before func(*diskGuest)
		fails  bool
		want   string
	}{
		"no fault":          {func(*diskGuest) {}, false, "Its disks stay where they are.\n"},
		"own disk fails":    {func(g *diskGuest) { obstruct(g, g.A) }, true, "its disks on a may be incomplete"},
		"second copy fails": {func(g *diskGuest) { obstruct(g, g.B) }, false, "The disks on b may be incomplete"},
		"host is down":      {func(g *diskGuest) { g.B.PowerOff(); awaitSilent(g.W, "b") }, false, "b has not confirmed"},
	} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			g := newDiskGuest(t, daemontest.Start(t), "ha")
			succeeds(t, g.A, "stop", "db")
			test.before(g)
			out, said, code := holdfast(t, g.W.Socket, "forget", "db", "--confirm", "db", "--when-ready")
			require.Equal(t, test.fails, code != 0, said)
			require.Contains(t, out+said, test.want)
			require.NoDirExists(t, g.A.Copies("db"))
		})
	}
}
