package operate

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

func TestReinstalledHostStartsTheVMThatItCreated(t *testing.T) {
	for name, c := range map[string]struct {
		level                       string
		stopped, grown, interrupted bool
	}{
		"at ft":                     {level: "ft"},
		"stopped":                   {level: "ha", stopped: true},
		"grown":                     {level: "ha", grown: true},
		"one of two files is moved": {level: "ha", interrupted: true},
	} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			g := createdGuest(t, c.level, "--disk", "1M")
			want := blocks{"C": diskBlocks / 2}
			if c.grown {
				succeeds(t, g.A, "grow", "db", "xvdb", "2M", "--when-ready")
				want = blocks{"C": diskBlocks}
			}
			g.B.PowerOff()
			time.Sleep(10 * time.Second)
			g.writes(g.A, "B", diskBlocks)
			g.writesDisk(g.A, "xvdb", "C")
			if c.stopped {
				succeeds(t, g.A, "stop", "db")
			}
			g.A.PowerOff()
			g.B.PowerOn()
			time.Sleep(15 * time.Second)

			succeeds(t, g.B, "invite", "host", "a", "--replace")
			again := g.Join("a2")
			again.Stop()
			require.NoError(t, os.CopyFS(filepath.Dir(again.Copies("db")), os.DirFS(filepath.Dir(g.A.Copies("db")))))
			if c.interrupted {
				first := filepath.Join(".imported", filepath.Base(filepath.Dir(g.image)), "xvda.raw")
				require.NoError(t, os.Rename(again.Copies(first), g.copyOn(again)))
			}
			again.Start()
			g.W.Await(func(s *v1.StatusResponse) bool { return len(find(s, "db").DivergedOn) > 0 })
			succeeds(t, g.W, "force-start", "db", "--on", "a2", "--confirm", "db")
			succeeds(t, g.W, "leave", "a-old-1", "--when-ready")
			g.W.Await(isRedundant)
			for _, m := range []*daemontest.Member{again, g.B} {
				require.Equal(t, blocks{"B": diskBlocks}, g.holds(g.copyOn(m)))
				require.Equal(t, want, g.holds(g.copyOn(m)+"-xvdb"))
			}
		})
	}
}

func TestInviteReplacesOnlyANamedHost(t *testing.T) {
	for _, args := range [][]string{{"host"}, {"witness", "w"}, {"user", "it"}} {
		cmd := inviteCommand(Terminal{})
		require.NoError(t, cmd.Flags().Set("replace", "true"))
		require.ErrorContains(t, cmd.RunE(cmd, args), "holdfast invite host NAME --replace")
	}
}
