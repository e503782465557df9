package sim

import (
	"fmt"
	"time"

	"holdfast/engine"
	"holdfast/engine/model"
	"holdfast/engine/runner"
	"holdfast/sim/disk"
)

// Delays of a daemon and its system disk.
const (
	daemonStart  = 50 * time.Millisecond
	hostBoot     = 1500 * time.Millisecond
	inboxLimit   = 4096
	stepSlowness = 40 * time.Microsecond // of each event, for each factor above one
)

// member is one host or witness: the machine and the daemon on it.
type member struct {
	w        *World
	id       model.NodeID
	name     string
	host     bool
	spare    bool // not in the pool yet
	overrode bool // it was told to decide alone

	powered         bool
	frozen          bool
	stopped         bool // the daemon, by a signal
	hostIncarnation uint64
	returns         uint64     // the incarnation of the host that began to shut down, and was given power again meanwhile
	lostPower       model.Time // when it last did; -1: never
	disturbed       model.Time // when something last changed how it runs or what its clock shows (for checks)
	slow            int        // factor of its CPU

	nic bool // guest network
	cut bool // guest network, upstream

	clock clock

	watchdog watchdog
	wasReset bool            // by the watchdog, since the last incarnation of the daemon
	parted   map[string]bool // it does not reach these shared storages

	store       disk.Store
	saved       *disk.Store
	savedCopies []*savedCopy // by VMID

	machine    *runner.Machine // the same in every boot: real ones outlast the window of runner.Identity, simulated ones need not
	identities []identity      // by NodeID: which machine this incarnation of the daemon takes for each member

	node        *engine.Node // nil: the daemon is down
	incarnation uint64       // of the daemon; those of two members may be the same
	began       model.Time   // when that incarnation did
	wakeID      uint64       // the newest EffectWake
	old         bool         // its daemon stands for the previous release
	wakeAt      model.Time   // what it asked for, on the member's clock

	queue   runner.Queue  // of this incarnation's effects
	system  disk.Health   // of the system disk
	stuck   bool          // a sync waits for it
	syncing int           // records in the store that the sync under way covers
	synced  bool          // it has ended, and the daemon could not run
	inbox   []model.Event // what arrived while it could not run
	boxes   []*attachment

	effects uint64 // performed since the counter was armed
	crashAt uint64 // the daemon crashes instead of performing this one; 0: never
	restart time.Duration

	toolErrors int        // so many creations fail
	toolHalves int        // so many fail and leave a remnant
	toolHang   model.Time // until when they wait; Never: until it is told otherwise

	vms []*place // by VMID; nil where this has never been a home
}

// alive reports whether software on the member executes.
func (m *member) alive() bool { return m.powered && !m.frozen }

// running reports whether the daemon handles events.
func (m *member) running() bool { return m.node != nil && m.alive() && !m.stopped }

func (w *World) nextIncarnation() uint64 {
	w.incarnations++
	return w.incarnations
}

func (w *World) powerUp(m *member) {
	if m.powered {
		return
	}
	m.powered, m.frozen, m.stopped, m.slow = true, false, false, 1
	m.hostIncarnation = w.nextIncarnation()
	delay := daemonStart
	if w.now > 0 {
		delay += hostBoot
	}
	w.tape.host(w, m)
	w.startDaemon(m, delay)
}

func (w *World) startDaemon(m *member, delay time.Duration) {
	e := w.after(delay, classDevice, m.id, evDaemon)
	e.incarnation, e.vm = m.hostIncarnation, 0
}

// device handles what a member's own hardware and kernel report.
func (m *member) device(e *event) {
	switch e.kind {
	case evDaemon:
		if e.incarnation == m.hostIncarnation && m.powered && m.node == nil {
			m.begin()
		}
	case evWake:
		if e.incarnation == m.incarnation && e.id == m.wakeID {
			m.give(&model.Event{Kind: model.EventWake}, nil)
		}
	case evPersisted:
		if e.incarnation == m.incarnation && m.node != nil {
			if !m.endSync() {
				return
			}
			if m.synced = true; m.running() {
				m.persisted()
			}
		}
	case evWatchdog:
		m.watchdogEnds(int(e.id), e.incarnation)
	case evGuest:
		if e.incarnation == m.incarnation {
			m.tell(&model.Event{Kind: model.EventKind(e.id), VM: e.vm, Gen: e.gen, Flags: e.flags, IO: e.io})
		}
	case evWithdrawn:
		if e.incarnation == m.incarnation {
			m.tell(&model.Event{Kind: model.EventWithdrawn, VM: e.vm, ID: e.id})
		}
	}
}

// begin starts an incarnation of the daemon from what its disk holds.
func (m *member) begin() {
	w := m.w
	if m.frozen { // the process starts when the machine goes on
		w.startDaemon(m, 10*time.Millisecond)
		return
	}
	if !m.keeps() {
		w.startDaemon(m, daemonRetry)
		return
	}
	node, err := engine.New(w.opt.engineConfig(m.id), m.store.Records(nil))
	if err != nil {
		w.violation("crash", 0, fmt.Sprintf("the daemon of %s cannot start: %v", m.name, err))
		return
	}
	m.node, m.incarnation, m.began, m.wakeAt = node, m.incarnation+1, w.now, model.Never
	m.identities = make([]identity, len(w.nodes))
	m.disturb()
	m.queue.Reset()
	m.synced, m.stuck, m.inbox, m.boxes = false, false, m.inbox[:0], m.boxes[:0]
	w.tape.host(w, m)
	first := model.Event{Kind: model.EventStart, ID: m.incarnation}
	if m.wasReset {
		m.wasReset, first.Flags = false, model.FlagError
	}
	m.tell(&first)
	for _, p := range m.vms {
		if p != nil && p.remnant && m.node != nil {
			m.tell(&model.Event{Kind: model.EventInstance, VM: p.vm.id, Flags: model.FlagError})
		}
		if p != nil && p.inst.present && m.node != nil {
			p.tellInstance()
			if p.inst.machine != nil && p.inst.machine.CPU().Hung {
				p.probeLater()
			}
		}
	}
	for _, p := range m.vms {
		if p != nil && p.inst.present {
			p.tellMovable()
		}
	}
	if m.node == nil {
		return
	}
	if !m.nic {
		m.tell(&model.Event{Kind: model.EventNIC})
	}
	if lease := w.opt.Timing.OutputLease; lease > 0 {
		m.tell(&model.Event{Kind: model.EventOutputLease, Duration: lease})
	}
	w.submitVMs(m)
}

// submitVMs is the operator who sets the pool up: what there is to state is stated, and each VM is ordered from its home
// until it exists.
func (w *World) submitVMs(m *member) {
	stated := false
	for _, v := range w.vms[1:] {
		if v.spec.Later || w.operatorAt(v) != m.id {
			continue
		}
		exists := w.monitor.exists(v.id)
		if m.node != nil && !exists && !stated {
			stated = true
			w.statePolicies(m)
		}
		if m.node != nil && !exists {
			m.tell(&model.Event{Kind: model.EventOperator, Command: w.creation(v)})
		}
		if m.node != nil && v.recovery != model.NoNode && !w.monitor.points[v.id].begun {
			m.tell(&model.Event{Kind: model.EventOperator, Command: v.cover()})
		}
	}
}

// die ends the daemon's incarnation: everything it held in memory is gone.
func (m *member) die() {
	if m.node == nil {
		return
	}
	m.w.monitor.undo(m)
	m.node, m.incarnation = nil, m.incarnation+1
	m.disturb()
	m.stopped = false
	m.queue.Reset()
	m.dropInbox()
	m.store.Crash()
	for _, p := range m.vms {
		if p != nil {
			p.forget()
			if !p.inst.present {
				m.w.monitor.wipes(p)
			}
		}
	}
	m.w.tape.host(m.w, m)
}

func (m *member) dropInbox() {
	for _, a := range m.boxes {
		m.w.drop(a)
	}
	m.inbox, m.boxes = m.inbox[:0], m.boxes[:0]
}

// tell is give without an attachment.
func (m *member) tell(ev *model.Event) { m.give(ev, nil) }

// give hands an event, with the attachment that came with it, to the engine.
func (m *member) give(ev *model.Event, att *attachment) {
	switch {
	case m.node == nil || !m.powered:
		m.w.drop(att)
		return
	case m.frozen || m.stopped:
		if len(m.inbox) >= inboxLimit && ev.Kind == model.EventMessage { // a network loses, the own hardware does not
			m.w.drop(att)
			return
		}
		m.inbox, m.boxes = append(m.inbox, *ev), append(m.boxes, att)
		return
	}
	if ev.Kind == model.EventMessage {
		if ev.Message.Kind == model.MsgCheckpoint && !m.receiveCheckpoint(&ev.Message, att) {
			m.w.drop(att)
			return
		}
		m.receive(&ev.Message, att)
		m.receiveTickets(&ev.Message)
	}
	m.w.drop(att)
	incarnation := m.incarnation
	list := m.node.Step(m.time(), ev)
	if m.incarnation != incarnation {
		return
	}
	m.w.monitor.stepped(m, list)
	m.w.monitor.spares(m, list)
	m.w.monitor.observe(m)
	m.queue.Add(list)
	m.perform()
}

// perform performs what may be performed by now, and has the records synced that something else waits for.
func (m *member) perform() {
	for e := m.queue.Next(); e != nil; e = m.queue.Next() {
		if !m.performOne(e) {
			return // the daemon is gone, and what it had to do with it
		}
	}
	if m.queue.Sync() {
		m.syncing = m.store.Len()
		m.sync()
	}
}

// persisted lets the daemon go on with what waited for the sync that has ended.
func (m *member) persisted() {
	m.synced = false
	m.tell(&model.Event{Kind: model.EventPersisted, ID: m.queue.Synced()})
}

// performOne performs one effect; false: the daemon did not live to see the next.
func (m *member) performOne(e *model.Effect) bool {
	w := m.w
	incarnation := m.incarnation
	if m.crashAt != 0 {
		m.effects++
		if w.OnEffect != nil {
			w.OnEffect(m.id, m.effects, e)
		}
		if m.effects == m.crashAt {
			m.crashAt = 0
			w.crash(m)
			return false
		}
	}
	w.trace.effect(m.id, e)
	switch e.Kind {
	case model.EffectWake:
		m.wakeAt = e.At
		m.arm()
	case model.EffectPersist:
		if !m.system.Write() {
			m.giveUp()
			return false
		}
		m.store.Append(e.Record)
	case model.EffectSend:
		if !m.sendsByTicket(e) {
			m.send(e)
		}
	case model.EffectNotify:
		w.notice(m, &e.Notice)
		w.acceptLoss(m, &e.Notice)
		if e.Notice.Kind == model.NoticeStarted {
			w.watchFormerHomes(e.Notice.VM)
		}
	case model.EffectErase:
		m.erase(e)
	case model.EffectWatchdogNext, model.EffectWatchdogKeep, model.EffectWatchdogOff:
		m.performWatchdog(e)
	default:
		m.place(e.VM).perform(e)
	}
	return m.incarnation == incarnation && m.powered
}

// crash kills the daemon and lets it start again.
func (w *World) crash(m *member) {
	m.die()
	delay := m.restart
	if delay == 0 {
		delay = 300 * time.Millisecond
	}
	w.startDaemon(m, delay)
}

// resume lets a member that was frozen or stopped catch up with what arrived meanwhile.
func (m *member) resume() {
	inbox, boxes := m.inbox, m.boxes
	m.inbox, m.boxes = nil, nil
	if m.synced && m.running() {
		m.persisted()
	}
	for i := range inbox {
		m.give(&inbox[i], boxes[i])
	}
}
