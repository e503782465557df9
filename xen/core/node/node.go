package node

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"holdfast/engine"
	"holdfast/engine/model"
	"holdfast/engine/runner"
	"holdfast/xen/base/worker"
	"holdfast/xen/member/link"
)

const (
	// PollInterval is how often the daemon looks at what sends it no notification.
	PollInterval = 500 * time.Millisecond
	// ConfigFile is the name of a member's settings, for messages.
	ConfigFile = "holdfast.toml"
)

// Due reports whether a poll should repeat what was last done at a time. Without a margin, jitter would postpone it by a whole poll.
func Due(last time.Time, every time.Duration) bool { return time.Since(last) >= every-PollInterval/4 }

// Config is what a Node needs.
type Config struct {
	Engine engine.Config
	// Contacts are this member and those that it can reach before the pool's log describes them.
	Contacts map[model.NodeID]link.Member
	// State is the folder for what must survive a power cut.
	State string
	// Journal stores the control log, and Records are what it held when it was opened. Close closes it.
	Journal Journal
	Records []model.Record
	Log     *slog.Logger
	// Restart ends the daemon so that it is started again; nil: it cannot do that.
	Restart func()
	// Clock turns the uptime into the engine's time; nil: they are equal. It is for test harnesses.
	Clock func(uptime model.Time) model.Time
}

// Node is the engine with its loop. The engine's queries, such as Pool, are available in the loop.
type Node struct {
	reader

	engine *engine.Node
	owner  owner
	cfg    Config
	ctx    context.Context
	fail   context.CancelCauseFunc
	began  time.Time
	inbox  *inbox

	incarnation uint64
	superseded  bool // another member knows a higher incarnation; see CheckIncarnation

	effects runner.Queue
	dispatcher
	store     store
	wake      *time.Timer
	submitted uint64
	waiting   map[uint64]func(*model.Notice) // by the order's ID
	detection time.Duration                  // the pool's failure detection time, as the engine has it

	rehomeAfter atomic.Int64     // see SetRehomeAfter
	searched    []model.Document // those in which findDuplicates has last looked
}

// Open restores the engine from the journal's records. The node ends with ctx. After an error the journal is still open.
func Open(ctx context.Context, cfg Config) (*Node, error) {
	cfg.Engine.Schema = schema{}
	e, err := engine.New(cfg.Engine, cfg.Records)
	if err != nil {
		return nil, err
	}
	cfg.Records = nil
	n := &Node{engine: e, cfg: cfg, began: time.Now(), inbox: newInbox(), waiting: map[uint64]func(*model.Notice){}}
	n.reader = reader{source: n, self: cfg.Engine.ID, contacts: cfg.Contacts, log: cfg.Log, caches: &caches{}}
	n.owner.acquire()
	n.findDuplicates()
	n.detection = DefaultFailureDetection
	n.ctx, n.fail = context.WithCancelCause(ctx)
	context.AfterFunc(n.ctx, n.inbox.close)
	n.Handle(n.setWake, model.EffectWake)
	n.Handle(n.persist, model.EffectPersist)
	n.Handle(func(e *model.Effect) { n.notify(&e.Notice) }, model.EffectNotify)
	n.OnNotice(n.noticeFailureDetection)
	return n, nil
}

// Start gives the engine its first event. All handlers must be registered by then.
func (n *Node) Start() {
	incarnation, err := nextIncarnation(n.cfg.State, time.Now())
	if err != nil {
		n.Log().Error("cannot store the daemon's incarnation number", "error", err)
	}
	n.incarnation = incarnation
	n.Step(&model.Event{Kind: model.EventStart, ID: incarnation})
	n.Soon(n.applyFailureDetection) // a snapshot may have it; not at once, because the engine must first learn of running guests
}

// Run is the loop. It returns why the node has ended.
func (n *Node) Run() error {
	n.owner.acquire()
	n.owner.running.Store(true)
	defer n.owner.running.Store(false)
	n.store.busy.Go(n.probeStore)
	n.inbox.run(n.ctx)
	return context.Cause(n.ctx)
}

// Stop ends a node whose loop is not running, because Run has returned or will never be called. It releases all who wait for the loop.
func (n *Node) Stop() {
	n.fail(nil)
	n.inbox.stop()
	if n.wake != nil {
		n.wake.Stop()
	}
}

func (n *Node) setWake(e *model.Effect) {
	wait := max(0, e.At.Sub(n.Now()))
	if n.wake != nil {
		n.wake.Reset(wait)
		return
	}
	wake := func() { n.Step(&model.Event{Kind: model.EventWake}) }
	// Not inline, so that a heartbeat shares its packet with the other messages that are due.
	n.wake = time.AfterFunc(wait, func() { n.Soon(wake) })
}

// The methods below may be called from any goroutine.

// Self returns this member's number.
func (n *Node) Self() model.NodeID { return n.cfg.Engine.ID }

// Settings returns the engine's configuration, which must not be changed. Its timing is that of the default FailureDetection.
func (n *Node) Settings() *engine.Config { return &n.cfg.Engine }

// Contacts returns Config.Contacts, which must not be changed.
func (n *Node) Contacts() map[model.NodeID]link.Member { return n.cfg.Contacts }

// Context ends with the node.
func (n *Node) Context() context.Context { return n.ctx }

// Log returns the daemon's log.
func (n *Node) Log() *slog.Logger { return n.cfg.Log }

// Uptime returns how long ago the node was opened.
func (n *Node) Uptime() time.Duration { return time.Since(n.began) }

// Now is the engine's clock.
func (n *Node) Now() model.Time {
	if n.cfg.Clock != nil {
		return n.cfg.Clock(model.Time(n.Uptime()))
	}
	return model.Time(n.Uptime())
}

// Fail ends the daemon because the engine could not know that something was not done. To the engine that is a crash, from which the
// next incarnation recovers. An error that concerns only one VM never leads here.
func (n *Node) Fail(err error) { n.fail(err) }

// NewWorker returns a queue whose overflow ends the daemon.
func (n *Node) NewWorker() *worker.Queue {
	return &worker.Queue{Overflow: func() { n.Fail(errors.New("a queue of the daemon has overflowed, because a device does not respond")) }}
}

// Tick is like Sleep for periodic work. It waits until the uptime is a multiple of the period, so that all such work shares one wake-up.
func (n *Node) Tick(period time.Duration) bool { return n.Sleep(period - n.Uptime()%period) }

// Sleep waits outside the loop. It returns false if the node ends first.
func (n *Node) Sleep(d time.Duration) bool {
	n.owner.assertNotInLoop()
	select {
	case <-time.After(d):
		return true
	case <-n.ctx.Done():
		return false
	}
}
