package operate

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/daemon/daemontest"
)

// imageOf returns a machine that has what a host's system disk has now, with its log and its copies.
func (g *diskGuest) imageOf(m *daemontest.Member) *daemontest.Member {
	m.Stop()
	image := g.Clone(m)
	m.Start()
	hearsAll(m)
	return image
}

// reboots has the guest stop and start, and waits until it is redundant on a.
func (g *diskGuest) reboots(want blocks) {
	succeeds(g.t, g.A, "stop", "db")
	succeeds(g.t, g.A, "start", "db", "--when-ready")
	g.serves(g.A, want)
}

// TestHostFromOldImage: b returns with an old log and the copy that fits it. The pool is redundant only when that copy
// has been resynced in full, so the guest finds all its writes after a failover.
func TestHostFromOldImage(t *testing.T) {
	t.Parallel()
	g := newDiskGuest(t, daemontest.Start(t), "ha")
	restored := g.imageOf(g.B)
	g.serves(g.A, blocks{"A": diskBlocks})
	g.writes(g.A, "B", diskBlocks)
	g.reboots(blocks{"B": diskBlocks}) // no write intent is left that would have the blocks copied anyway

	g.B.PowerOff()
	g.A.Await(func(s *v1.StatusResponse) bool { return find(s, "db").State == v1.VM_ONE_COPY })
	require.Equal(t, blocks{"A": diskBlocks}, g.holds(g.copyOn(restored)))
	restored.Start()
	g.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	require.Equal(t, blocks{"B": diskBlocks}, g.holds(g.copyOn(restored)))
	awaitEvent(t, restored, "its host's log went back")
	restored.Await(func(s *v1.StatusResponse) bool { return s.Redundant })

	g.A.PowerOff()
	restored.Await(runsOn("b"))
	require.Equal(t, blocks{"B": diskBlocks}, g.reads(restored))
}

// TestOnlyCopyFromOldImage: the host that was restored had the only copy in sync. The VM does not start from it unasked.
func TestOnlyCopyFromOldImage(t *testing.T) {
	t.Parallel()
	g := newDiskGuest(t, daemontest.Start(t), "ha")
	restored := g.imageOf(g.B)
	g.serves(g.A, blocks{"A": diskBlocks})
	g.writes(g.A, "B", diskBlocks)
	g.A.PowerOff()
	g.B.Await(runsOn("b"))
	g.W.Await(func(s *v1.StatusResponse) bool { return find(s, "db").RunsOn == "b" })
	g.B.PowerOff()

	g.A.PowerOn()
	restored.Start()
	awaitEvent(t, g.A, "The only complete copy of db, on b, may be out of date")
	hearsAll(g.A)
	out, _, _ := holdfast(t, g.A.Socket, "status")
	require.Contains(t, out, "db does not run at present.")
	require.Contains(t, out, "holdfast force-start db --on a")
	succeeds(t, g.A, "force-start", "db", "--on", "a", "--confirm", "db", "--when-ready")
	g.B = restored
	g.serves(g.A, blocks{"B": diskBlocks})
}

// runsOn holds when db runs on a host, with one copy.
func runsOn(host string) func(*v1.StatusResponse) bool {
	return func(s *v1.StatusResponse) bool {
		v := find(s, "db")
		return v.RunsOn == host && v.State == v1.VM_ONE_COPY
	}
}
