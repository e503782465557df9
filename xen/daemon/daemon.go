// Package daemon runs the engine on a real member: it tells the engine what happens, and does what the engine decides.
//
//	clock, links, hypervisor ──► calls ──► loop: node.Step ──► effects ──► links, journal
//	              ▲                                                └─────► vm ──► worker ──► hypervisor
//	              └─────────────────────── what became of it ◄────────────────────┘
//
// The loop, which does one call at a time, owns the engine and everything that is known of VMs. What takes time is done by the VM's worker, in order, and
// comes back as a call. Domains go on without the daemon; the hypervisor remembers which are the pool's.
package daemon

import (
	"context"
	"crypto/ed25519"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"holdfast/engine"
	"holdfast/engine/model"
	"holdfast/engine/runner"
	"holdfast/xen/api"
	"holdfast/xen/disk/nbd"
	"holdfast/xen/hypervisor"
	"holdfast/xen/internal/budget"
	"holdfast/xen/journal"
	"holdfast/xen/link"
	"holdfast/xen/member"
	"holdfast/xen/turns"
)

// Config is what a daemon has to know of its pool and its machine.
type Config struct {
	Engine engine.Config
	Key    ed25519.PrivateKey
	// Members are this one and those that it can turn to before the pool's log tells who they are.
	Members map[model.NodeID]link.Member
	// State is the folder with what must survive a loss of power.
	State string
	// Journal holds the pool's log; nil: the folder State does.
	Journal journal.Storage
	// Run is a folder in memory, for what only has to outlive the daemon; empty: there is none.
	Run string
	// Boot tells one boot of the machine from another.
	Boot string
	// Pool is what people call the pool.
	Pool string
	// Version is that of the program, for the metrics.
	Version string
	// Disks are how this host keeps the disks of VMs.
	Disks Disks
	// ListenDisk opens the socket at a path in Disks.Sockets on which a guest's disk is served; nil: a Unix socket.
	ListenDisk func(path string) (net.Listener, error)
	// Quiet: the other host hears nothing of what clients ask the guests on this one.
	Quiet bool
	// Hypervisor runs the guests; a witness has none. Run closes it.
	Hypervisor hypervisor.Hypervisor
	// Invitations are those that the founder of the pool made before there was one.
	Invitations []member.Invitation
	// Silence is after what time without a word from its other end a connection is given up.
	Silence time.Duration
	// Poll, Network and Cable are those of link.Config.
	Poll    time.Duration
	Network link.Network
	Cable   func(link model.Link, conn net.Conn) error
	// CheckpointMemory is how many bytes checkpoints may take on this host, sent and received, over all VMs. 0: a quarter of its memory, 2 GiB at most.
	CheckpointMemory int64
	// DirtyPoll is how often the changed pages of an ft guest are counted. 0: every 10 ms.
	DirtyPoll time.Duration
	// Clock is the machine's; only people and certificates of theirs go by it.
	Clock func() time.Time
	Log   *slog.Logger
	// Started is called when the daemon can take orders.
	Started func(*Daemon)
	// Hooks are for test harnesses.
	Hooks Hooks
}

// Daemon is one member of a pool at work.
type Daemon struct {
	cfg     Config
	log     *slog.Logger
	node    *engine.Node
	queue   runner.Queue // what the node decided, in the order in which it may be done
	journal *journal.Journal
	syncing sync.WaitGroup // whoever writes to the system disk beside the loop
	net     *link.Net
	loop    *loop
	ctx     context.Context
	fatal   context.CancelCauseFunc // ends the daemon
	began   time.Time
	wake    *time.Timer
	readers turns.Group    // of connections whose requests are done at once
	written []*nbd.Request // what the present step has done for guests; they hear of it together
	company company        // of guests whose data leave this host
	vms     map[model.VMID]*vm
	// unplugged: this host's own way to its guests' networks is broken.
	unplugged bool
	blind     string // why they could not be looked at the last time; it belongs to who looks

	somebodyLeft chan struct{} // tend does not wait for its time then

	promised time.Time // when it was written down last what ends with a boot
	numbered int       // how many numbers for VMs this life has chosen

	homeStates homeStates
	alarms     alarms
	unmanaged  map[model.VMID]bool // see findUnmanaged; nil before it has looked
	hotplugged hotplugged

	operators operators
	around    around
	trust     trust
	refusals  refusals
	halts     halts
	measures  measures
	budget    *budget.Budget // of memory for checkpoints
}

// Run is the daemon's life: from what its disk and its hypervisor hold until ctx ends or nothing can go on.
func Run(ctx context.Context, cfg Config) error {
	ctx, cancel := context.WithCancelCause(ctx)
	d := &Daemon{
		cfg: cfg, log: cfg.Log, loop: newLoop(), ctx: ctx, fatal: cancel, began: time.Now(), vms: map[model.VMID]*vm{},
		wake: time.NewTimer(time.Hour), homeStates: homeStates{}, somebodyLeft: make(chan struct{}, 1),
	}
	d.measures.open(cfg.Pool)
	if d.budget = budget.New(cfg.checkpointMemory()); cfg.Hypervisor != nil {
		d.measureBudget()
	}
	defer d.close()
	defer cancel(nil) // before: also a daemon that could not start has callers who wait for its loop
	if err := d.open(); err != nil {
		return err
	}
	if err := d.start(); err != nil {
		return err
	}
	go d.tend()
	go d.inspect()
	go d.watchStopping()
	go d.watchAlarms()
	go d.compareClocks()
	d.syncing.Go(d.tryStore)
	if cfg.Started != nil {
		cfg.Started(d)
	}
	d.loop.release()
	defer d.loop.end()
	var look, remember <-chan time.Time
	if cfg.Hypervisor != nil {
		look, remember = time.Tick(glance), time.Tick(rememberEvery)
		go d.watchNetworks()
	}
	for {
		select {
		case <-d.wake.C:
			d.call(func() { d.step(&model.Event{Kind: model.EventWake}) })
		case <-remember:
			d.call(d.rememberPromises)
		case <-look:
			d.readers.Relieve()
			d.call(d.tendDrafts)
			d.call(d.lookForEnded)
			d.call(d.lookAtDisks)
			d.call(d.tendOfflineCopies)
			d.call(d.echo)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// open opens the journal and the links.
func (d *Daemon) open() error {
	j, records, err := journal.OpenOn(d.cfg.Journal, d.cfg.State)
	if err != nil {
		return err
	}
	d.journal = j
	if d.node, err = engine.New(d.cfg.Engine, records); err != nil {
		return err
	}
	d.operators.open(d)
	if err := d.refusals.load(d); err != nil {
		return err
	}
	timing := d.cfg.Engine.Timing
	d.net, err = link.Open(link.Config{
		Self: d.cfg.Engine.ID, Key: d.cfg.Key, Members: d.cfg.Members, Silence: d.cfg.Silence, Poll: d.cfg.Poll, Log: d.log,
		Message: d.message, Stream: d.stream, Question: d.answer, Join: d.join, Network: d.cfg.Network, Cable: d.cfg.Cable, Readers: &d.readers,
		Boot: d.cfg.Boot, Takeover: timing.SuspectAfter + time.Duration(timing.Far)*timing.Heartbeat, // far members speak seldom
		Clone:   func(of model.NodeID, r link.Refusal) { d.call(func() { d.sawClone(of, r) }) },
		Refused: func(by model.NodeID, r link.Refusal) { d.call(func() { d.wasRefused(by, r) }) },
		Stranger: func(l model.Link, of model.NodeID, address string, reason error) {
			d.call(func() { d.around.stranger(d, l, of, address, reason) })
		},
	})
	return err
}

func (d *Daemon) close() {
	var failures []error
	if d.net != nil {
		failures = append(failures, d.net.Close())
	}
	for _, v := range d.vms {
		v.letGo()
	}
	d.operators.events.close()
	d.syncing.Wait()
	if d.journal != nil {
		failures = append(failures, d.journal.Close())
	}
	if d.cfg.Hypervisor != nil {
		failures = append(failures, d.cfg.Hypervisor.Close())
	}
	if err := errors.Join(failures...); err != nil {
		d.log.Warn("something was not closed", "error", err)
	}
}

// call has the loop do something, perhaps in this very goroutine. It returns false if the daemon has ended.
func (d *Daemon) call(f func()) bool { return d.callFrom(f, one) }

// callFrom does so for a caller who knows how he stands.
func (d *Daemon) callFrom(f func(), from caller) bool {
	return d.ctx.Err() == nil && d.loop.call(func() {
		if d.ctx.Err() == nil {
			f()
		}
	}, from)
}

// start tells the engine of its new life and of what earlier ones left.
func (d *Daemon) start() error {
	life, err := nextLife(d.cfg.State, time.Now())
	if err != nil {
		d.log.Error("the number of this daemon's life cannot be kept", "error", err)
	}
	d.step(&model.Event{Kind: model.EventStart, ID: life})
	d.updateTrust()
	d.soon(d.sayUnfit)
	if d.cfg.Hypervisor == nil {
		return nil
	}
	if err := d.takeInventory(); err != nil {
		return err
	}
	d.connected(d.lookAtNetworks(d.tendWays())) // before guests are led to a network that is broken
	return d.cfg.Hypervisor.Watch(func() { d.call(d.lookForEnded) })
}

// now is the engine's clock.
func (d *Daemon) now() model.Time {
	uptime := model.Time(time.Since(d.began))
	if d.cfg.Hooks.Clock != nil {
		return d.cfg.Hooks.Clock(uptime)
	}
	return uptime
}

// step gives the engine an event and does what it decides.
func (d *Daemon) step(ev *model.Event) {
	d.queue.Add(d.node.Step(d.now(), ev))
	if d.cfg.Hooks.Step != nil {
		d.cfg.Hooks.Step(d.node)
	}
	d.followLog()
	for e := d.queue.Next(); e != nil; e = d.queue.Next() {
		if d.cfg.Hooks.Effect != nil {
			d.cfg.Hooks.Effect(e)
		}
		if d.ctx.Err() != nil {
			return // what failed must not be followed by anything
		}
		d.perform(e)
	}
	nbd.Confirm(d.written)
	d.written = slices.Delete(d.written, 0, len(d.written))
	if d.queue.Sync() {
		d.syncing.Go(func() {
			err := d.journal.Sync()
			d.call(func() { d.synced(err) })
		})
	}
	d.operators.news()
}

// synced tells the engine which of its records are durable now.
func (d *Daemon) synced(err error) {
	d.keep(err)
	if err == nil {
		d.step(&model.Event{Kind: model.EventPersisted, ID: d.queue.Synced()})
	}
}

// later gives the engine an event after the present step.
func (d *Daemon) later(ev model.Event) { d.soon(func() { d.step(&ev) }) }

// soon has the loop do something after the present step.
func (d *Daemon) soon(f func()) { d.loop.soon(f) }

// perform does one thing.
func (d *Daemon) perform(e *model.Effect) {
	switch e.Kind {
	case model.EffectWake:
		d.wake.Reset(max(0, e.At.Sub(d.now())))
	case model.EffectPersist:
		d.keep(d.journal.Append(e.Record))
	case model.EffectSend:
		d.send(e)
	case model.EffectNotify:
		d.notice(&e.Notice)
	case model.EffectLetGo:
		d.leave(e.VM, e.Gen)
	default:
		if v := d.vm(e.VM); v != nil {
			v.perform(e)
		}
	}
}

// notice says what people have to know, and acts on what concerns the daemon itself.
func (d *Daemon) notice(n *model.Notice) {
	if n.Kind == model.NoticeDocument {
		d.documentChanged(n)
		return
	}
	d.log.Info(n.Kind.String(), "vm", d.vmName(n.VM), "member", d.memberName(n.Node), "detail", n.Detail, "gen", n.Gen.String(), "epoch", n.Epoch)
	d.operators.notice(n)
	d.leaves(n)
	d.atNotice(n)
	if n.Kind == model.NoticeExposed { // the VM is new here, or may get another home
		d.soon(d.sayUnfit)
	}
	if n.Kind == model.NoticeLeft {
		select {
		case d.somebodyLeft <- struct{}{}:
		default:
		}
	}
}

// send tells another member something. A checkpoint's message follows the checkpoint.
func (d *Daemon) send(e *model.Effect) {
	if d.refusals.withdrawn != nil {
		return
	}
	if v := d.vms[e.Message.VM]; v != nil && e.Message.Kind == model.MsgCheckpoint && v.instance != nil {
		v.instance.announce(e.Link, &e.Message)
		return
	}
	if v := d.vms[e.Message.VM]; v != nil && v.storage != nil && withData(e.Message.Kind) {
		m := e.Message
		if lease, there := v.storage.load(&m); there {
			m.Alone = d.company.lacks(m.VM, d.now()) && m.Kind == model.MsgWrite && v.storage.front.only(m.IO.ID)
			d.net.SendData(e.Link, &m, lease, d.loop.last())
		}
		return
	}
	announceDiscards(&e.Message)
	d.net.Send(e.Link, &e.Message, d.loop.last())
	if v := d.vms[e.Message.VM]; v != nil && e.Message.Kind == model.MsgAck {
		v.at(api.StageAcknowledged)
	}
}

// message takes what a member told.
func (d *Daemon) message(l model.Link, m *model.Message, alone bool) {
	from := many
	switch {
	case alone && withData(m.Kind) && (!m.IO.FUA || m.Alone): // what has to be durable takes long, and would hold up what comes behind
		from = idle
	case alone:
		from = one
	}
	d.callFrom(func() { d.heard(l, m) }, from)
}

// heard gives the engine what a member told over a link. A checkpoint that is announced there again may still be on its way.
func (d *Daemon) heard(l model.Link, m *model.Message) {
	if d.refusals.withdrawn != nil || !d.trust.accepts(m) {
		return
	}
	if v := d.vms[m.VM]; m.Kind == model.MsgCheckpoint && (v == nil || v.standby == nil || !v.standby.has(m)) {
		return
	}
	if v := d.vm(m.VM); v != nil && v.storage != nil {
		if withData(m.Kind) {
			v.storage.arrived(m)
		}
		v.storage.notePeer(m)
		v.atMessage(m)
	}
	d.step(&model.Event{Kind: model.EventMessage, Link: l, Message: *m})
}
