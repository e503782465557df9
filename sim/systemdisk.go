package sim

import (
	"time"

	"holdfast/engine/model"
	"holdfast/engine/runner"
	"holdfast/sim/disk"
)

// daemonRetry is how long after a daemon has ended by itself it is started again.
const daemonRetry = 300 * time.Millisecond

// ChangeSystemDisk changes how well a member's own disk is, on which its daemon keeps its records. A daemon that
// cannot keep them ends (see model.EffectPersist), and begins again when it can.
func (w *World) ChangeSystemDisk(id model.NodeID, change func(*disk.Health)) {
	m := w.nodes[id]
	change(&m.system)
	m.disturb()
	if m.stuck && !m.system.Hang {
		m.stuck = false
		m.sync()
	}
	if h := &m.system; h.Hang || h.Slow > runner.StorePatience {
		w.At(w.now.Add(runner.StoreCheckEvery+runner.StorePatience), m.tryStore)
	} else if h.Full || h.FailWrites != 0 {
		w.At(w.now.Add(runner.StoreCheckEvery), m.tryStore)
	}
}

// tryStore is the daemon's look at whether its disk still takes what it will have to keep. It comes only after the disk has changed: else nothing
// would come of it.
func (m *member) tryStore() {
	switch {
	case m.node == nil || !m.powered:
	case !m.running():
		m.w.At(m.w.now.Add(runner.StoreCheckEvery), m.tryStore)
	case m.system.Slow > runner.StorePatience || !m.keeps():
		m.giveUp()
	}
}

// SyncTime returns how long the slowest system disk of a member takes to make something durable.
func (w *World) SyncTime() (longest time.Duration) {
	for _, m := range w.nodes[1:] {
		longest = max(longest, m.syncTime())
	}
	return longest
}

// syncTime is how long the system disk takes to make something durable.
func (m *member) syncTime() time.Duration { return m.w.opt.SyncTime + m.system.Slow }

// sync begins to make durable what the store holds.
func (m *member) sync() {
	ev := m.w.after(m.syncTime(), classDevice, m.id, evPersisted)
	ev.incarnation, ev.vm = m.incarnation, 0
}

// keeps reports whether the system disk takes what a daemon writes when it begins.
func (m *member) keeps() bool { return !m.system.Hang && m.system.Write() }

// endSync ends a sync; false: the daemon did not survive it.
func (m *member) endSync() bool {
	switch {
	case m.system.Hang:
		m.stuck = true
		return false
	case !m.system.Flush() || m.system.Full:
		m.giveUp()
		return false
	}
	m.store.Sync(m.syncing)
	return true
}

// giveUp ends a daemon that cannot keep what it must not forget, and says so.
func (m *member) giveUp() {
	m.w.notice(m, &model.Notice{Kind: model.NoticeUnwritable, Node: m.id, Detail: "its own disk does not take what it has to keep"})
	m.die()
	m.w.startDaemon(m, daemonRetry)
}
