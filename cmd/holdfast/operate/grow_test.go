package operate

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

func TestGrow(t *testing.T) { daemontest.Virtual(t, testGrow) }

func testGrow(t *testing.T) {
	p := daemontest.Start(t)
	p.A.ProtectDisk("db", "ha", 1<<20, 2<<20)
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	require.NoError(t, os.Truncate(p.A.Image("db"), 9<<20))
	require.NoError(t, os.Truncate(p.A.Image("db/xvdb"), 3<<20))
	out, _, code := holdfast(t, p.A.Socket, "grow", "db", "xvdb", "3M")
	require.Zero(t, code)
	require.Contains(t, out, "db is redundant at level ha")
	out, _, _ = holdfast(t, p.B.Socket, "status", "db")
	require.Contains(t, out, "xvda   1 MiB")
	require.Contains(t, out, "xvdb   3 MiB")
	_, _, code = holdfast(t, p.A.Socket, "grow", "db")
	require.Zero(t, code)
	out, _, _ = holdfast(t, p.B.Socket, "status", "db")
	require.Contains(t, out, "xvda   9 MiB")
	_, said, code := holdfast(t, p.A.Socket, "grow", "db")
	require.Equal(t, exitRefused, code)
	require.Contains(t, said, "Refused, nothing was changed: No disk of db has grown")
	for _, size := range []string{"256G", "5000G"} {
		require.Contains(t, isRefused(t, p.A, "grow", "db", "xvda", size), "can have 256 GiB in all")
	}
}

func TestGrowEnlargesTheFilesOfACreatedVM(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "ha")
		g.writes(g.A, "B", diskBlocks)
		requireSize := func(mib int) {
			t.Helper()
			g.W.Await(isRedundant)
			for _, m := range []*daemontest.Member{g.A, g.B} {
				require.Equal(t, blocks{"B": diskBlocks, "\x00": mib<<20/blockBytes - diskBlocks}, g.holds(g.copyOn(m)))
			}
		}
		agrees(t, g.W, 0, "grow", "db", "xvda", "3M")
		requireSize(3)

		// The file is now the second copy, and the VM is off.
		succeeds(t, g.W, "migrate", "db")
		g.W.Await(isRedundant)
		succeeds(t, g.W, "stop", "db")
		agrees(t, g.W, 0, "grow", "db", "xvda", "4M")
		succeeds(t, g.W, "start", "db")
		requireSize(4)

		// Its host misses the command.
		g.A.PowerOff()
		g.W.Await(func(s *v1.StatusResponse) bool { return find(s, "db").State == v1.VM_ONE_COPY })
		time.Sleep(10 * time.Second) // until the pool has taken a out of the in-sync set
		holdfast(t, g.B.Socket, "grow", "db", "xvda", "5M", "--within", "5s")
		g.A.PowerOn()
		requireSize(5)

		// Another file has taken its name. The claim follows the renamed one (R11).
		require.NoError(t, os.Rename(g.image, g.image+".moved"))
		require.NoError(t, os.WriteFile(g.image, []byte("foreign"), 0o600))
		agrees(t, g.B, 0, "grow", "db", "xvda", "6M")
		foreign, err := os.ReadFile(g.image)
		require.NoError(t, err)
		require.Equal(t, "foreign", string(foreign))
		g.image += ".moved"
		requireSize(6)
	})
}
