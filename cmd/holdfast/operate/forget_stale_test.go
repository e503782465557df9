package operate

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// staleGuest returns a guest that is off, and wrote last while the host with its own disk was down. The resync has begun, and is slow.
func staleGuest(t *testing.T) *diskGuest {
	g := newDiskGuest(t, daemontest.Start(t), "ha")
	g.A.PowerOff()
	g.B.Await(func(s *v1.StatusResponse) bool {
		v := find(s, "db")
		return v.RunsOn == "b" && v.State == v1.VM_ONE_COPY
	})
	g.writes(g.B, "B", diskBlocks)
	succeeds(t, g.B, "stop", "db")
	g.LimitLinks(100)
	g.A.PowerOn()
	hearsAll(g.A)
	g.A.Await(func(s *v1.StatusResponse) bool { // until a has caught up with the log, it shows a revision that forget refuses
		return s.Majority && find(s, "db").Revision == find(g.B.Status(), "db").Revision
	})
	return g
}

// TestForgetRefusesAStaleDisk: and what it advises leads to a disk that is up to date.
func TestForgetRefusesAStaleDisk(t *testing.T) { daemontest.Virtual(t, testForgetRefusesAStaleDisk) }

func testForgetRefusesAStaleDisk(t *testing.T) {
	g := staleGuest(t)
	why := isRefused(t, g.A, "forget", "db", "--confirm", "db", "--when-ready")
	require.Contains(t, why, g.image+") is out of date: the newest data is on b")
	_, errs, code := holdfast(t, g.A.Socket, "protect", "db", "ha", "--from", g.config, "--boot", "--when-ready")
	require.Equal(t, exitUnfinished, code, "a script that goes on does not wait without end")
	require.Contains(t, errs, "holdfast start db")

	g.LimitLinks(0)
	succeeds(t, g.A, "start", "db")
	g.serves(g.B, blocks{"B": diskBlocks})
	succeeds(t, g.A, "stop", "db")
	require.NotContains(t, succeeds(t, g.A, "forget", "db", "--confirm", "db"), "OUT OF DATE")
	succeeds(t, g.A, "protect", "db", "ha", "--from", g.config, "--boot", "--when-ready")
	g.serves(g.A, blocks{"B": diskBlocks})
}

// TestForgetByForce: it says where the newest data is, and protect remembers, also after a restart.
func TestForgetByForce(t *testing.T) { daemontest.Virtual(t, testForgetByForce) }

func testForgetByForce(t *testing.T) {
	g := staleGuest(t)
	released := g.B.Copies("db") + ".released"
	require.Contains(t, succeeds(t, g.W, "forget", "db", "--confirm", "db", "--force"), "is OUT OF DATE. The newest data is on b, in "+released+".")
	g.LimitLinks(0)
	restart(g.A, g.B)
	require.Equal(t, blocks{"B": diskBlocks}, g.holds(filepath.Join(released, "data")))

	protect := []string{"protect", "db", "ha", "--from", g.config, "--boot", "--when-ready"}
	require.Contains(t, isRefused(t, g.A, protect...), "The newest data was left on b, in "+released)
	g.fill(g.image, "B", diskBlocks)
	succeeds(t, g.A, append(protect, "--force")...)
	g.serves(g.A, blocks{"B": diskBlocks})

	succeeds(t, g.A, "stop", "db")
	succeeds(t, g.A, "forget", "db", "--confirm", "db")
	succeeds(t, g.A, protect...)
}

// TestForgetAfterARestoreOnTheOtherHost: the backup there is the newest data.
func TestForgetAfterARestoreOnTheOtherHost(t *testing.T) {
	daemontest.Virtual(t, testForgetAfterARestoreOnTheOtherHost)
}

func testForgetAfterARestoreOnTheOtherHost(t *testing.T) {
	g := stoppedGuest(t, "ha")
	g.fill(g.copyOn(g.B), "R", diskBlocks)
	require.Contains(t, isRefused(t, g.A, "forget", "db", "--confirm", "db"), "the newest data is on b")
}

// TestForgetAtLevelFT: the original device is on the secondary, and has the writes after the last checkpoint too.
func TestForgetAtLevelFT(t *testing.T) { daemontest.Virtual(t, testForgetAtLevelFT) }

func testForgetAtLevelFT(t *testing.T) {
	g := newDiskGuest(t, daemontest.Start(t), "ft")
	succeeds(t, g.A, "migrate", "db")
	g.serves(g.B, blocks{"A": diskBlocks})
	g.writes(g.B, "B", 128)
	succeeds(t, g.B, "stop", "db")
	require.NotContains(t, succeeds(t, g.A, "forget", "db", "--confirm", "db"), "may lack")
	require.Equal(t, lastWritten, g.holds(g.image))
}
