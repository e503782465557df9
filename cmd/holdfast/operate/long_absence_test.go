package operate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// outliveHistory boots db on a until its copies have begun more branches than a record holds. Each boot begins two.
func (g *diskGuest) outliveHistory() {
	for range model.MaxHistory/2 + 2 {
		succeeds(g.t, g.A, "stop", "db")
		succeeds(g.t, g.A, "start", "db")
		g.writes(g.A, "C", 1)
		awaitDB(g.A, v1.VM_REDUNDANT)
	}
}

func TestRecoveryCopyCatchesUpAfterManyBoots(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		succeeds(t, s.A, "recovery", "add", "db", "--on", "c")
		s.writes(s.A, "B", 2)
		awaitCompleteUntil(s.C, time.Now().Add(time.Second))
		s.C.Stop()
		succeeds(t, s.A, "stop", "db")
		s.A.Stop() // what it knows of the recovery copy must be on its disk
		s.A.Start()
		succeeds(t, s.A, "start", "db", "--when-ready")
		s.outliveHistory()

		s.C.Start()
		awaitCompleteUntil(s.C, time.Now().Add(time.Second))
		require.Nil(t, daemontest.FindToDo(s.A.Status(), "SPLIT_BRAIN", "db", "c"))
	})
}

func TestFormerCopyIsErasedAfterManyBoots(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		g := newDiskGuest(t, p, "ha")
		hearsAll(p.Join("d"))
		awaitRedundantDB(g.A)
		g.B.PowerOff()
		awaitSilent(g.A, "b")
		succeeds(t, g.A, "move-copy", "db", "--from", "b", "--to", "d", "--when-ready")
		g.outliveHistory()

		g.B.PowerOn()
		awaitNoCopy(g.A, g.B)
	})
}
