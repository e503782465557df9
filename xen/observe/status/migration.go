package status

import (
	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/pool/cluster"
)

// Migration says how a VM would move to its other host, and how far a move is. Only its own host knows that, so this is as of that
// host's last report. It returns nil if the VM cannot move at all, or if that host has not reported.
func (r *Reporter) Migration(c *pool.Config) *v1.Migration {
	switch report := &r.reports[c.Primary]; {
	case c.Off || c.Gen == 0:
		return nil
	case c.Primary == r.node.Self():
		return r.localMigration(c)
	case report.recent():
		return migrationFromWire(report.vms[r.node.VMName(c.VM)].Migration)
	}
	return nil
}

func (r *Reporter) localMigration(c *pool.Config) *v1.Migration {
	moving := r.node.Moving(c.VM)
	if moving == 0 && (c.Level == model.LevelNone || c.Partner(c.Primary) == model.NoNode) {
		return nil
	}
	m := &v1.Migration{Method: v1.Migration_LIVE, Reason: r.migrationObstacle(c), Active: moving != 0, Failed: r.failedMoves[c.VM]}
	if moving == model.MoveShutdown || moving == 0 && m.Reason != "" {
		m.Method = v1.Migration_SHUTDOWN
	}
	m.UsesOtherCopy = !c.InSync.Has(c.Primary)
	if c.Level == model.LevelFT {
		m.Blocked = r.cfg.Inventory.ResumeObstacle(c.VM, c.Partner(c.Primary))
	}
	if g := r.guestState(c.VM); moving == model.MoveLive && g.Copying {
		m.CopiedPercent = new(g.CopyPercent)
	}
	return m
}

// migrationObstacle returns a clause that says why a guest of this host cannot migrate live, or "".
func (r *Reporter) migrationObstacle(c *pool.Config) string {
	switch {
	case c.Level == model.LevelFT:
		return ""
	case c.Shared:
		return "it is on shared storage"
	}
	return r.cfg.Inventory.MigrationObstacle(c.VM, c.Partner(c.Primary))
}

// noteFailedMove keeps that a live migration has failed, for as long as the pool may try again.
func (r *Reporter) noteFailedMove(n *model.Notice) {
	switch {
	case events.IsFailedMigration(r.node, n):
		r.failedMoves[n.VM] = true
	case n.Kind == model.NoticeFenced || n.Kind == model.NoticeOff || n.Kind == model.NoticeStarted:
		delete(r.failedMoves, n.VM)
	case n.Kind == model.NoticeResumed:
		clear(r.failedMoves)
	}
}

func migrationToWire(m *v1.Migration) *cluster.Migration {
	if m == nil {
		return nil
	}
	return &cluster.Migration{
		Method: int32(m.Method), Reason: m.Reason, Active: m.Active, CopiedPercent: m.CopiedPercent, Failed: m.Failed,
		UsesOtherCopy: m.UsesOtherCopy, Blocked: m.Blocked,
	}
}

func migrationFromWire(m *cluster.Migration) *v1.Migration {
	if m == nil {
		return nil
	}
	return &v1.Migration{
		Method: v1.Migration_Method(m.Method), Reason: m.Reason, Active: m.Active, CopiedPercent: m.CopiedPercent, Failed: m.Failed,
		UsesOtherCopy: m.UsesOtherCopy, Blocked: m.Blocked,
	}
}
