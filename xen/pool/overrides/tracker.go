// Package overrides names the VMs that a quorum override has dropped, revived or rolled back, and the settings that it has undone. The
// overriding host cannot know them, because it has missed those decisions. The members that made them find out when its log replaces
// theirs, and then also repeat the revocations of access that it has missed. They do the same for what the undetected restore of
// a host has undone.
//
//	the replaced state ─┐
//	                    ├─ compare ─► this member's file ─► the pool's document ─► events, to-dos, the check in protect
//	the new state ──────┘
//
// The file is written before the log that replaces the old one, so no crash loses a change. The package changes no VM, and the
// node's loop owns its state.
package overrides

import (
	"context"
	"encoding/json"
	"path/filepath"
	"reflect"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/base/atomicfile"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/pool/cluster"
)

// Config is what a Tracker needs.
type Config struct {
	Node    *node.Node
	Events  *events.Log
	Cluster *cluster.Cluster
	State   string // the state directory
	// RepeatRevocations takes from users what they had lost in a replaced state. It is called outside the loop until it succeeds.
	// Unless overridden is set, an undetected restore has replaced the state.
	RepeatRevocations func(ctx context.Context, void *pool.State, overridden bool) error
	// RemoveMember is the command leave, with its refusals.
	RemoveMember func(ctx context.Context, name string) error
}

// Tracker finds and publishes changes. Its methods are for the loop, unless they say otherwise.
type Tracker struct {
	cfg  Config
	node *node.Node

	own       unpublished
	changes   []Change // the published ones and this member's own, unless stale is set
	stale     bool
	announced map[Key]bool
	atStart   *pool.State // with all entries that the log had when the daemon started; may be nil
}

// New returns a Tracker, and registers it with the node, which must not have started yet.
func New(cfg Config) *Tracker {
	own, err := readFile(filepath.Join(cfg.State, File))
	if err != nil {
		cfg.Node.Log().Error("cannot tell which VMs an override has changed", "error", err)
	}
	t := &Tracker{cfg: cfg, node: cfg.Node, own: own, stale: true}
	if t.atStart, err = cfg.Node.Engine().AfterOverride(); err != nil {
		cfg.Node.Log().Error("cannot read the last entries of the log", "error", err)
	}
	cfg.Node.OnStateChange(t.follow)
	cluster.Handle(cfg.Cluster, methodState, t.answerState)
	return t
}

// follow takes a change of the pool's state. replaced is nil unless a snapshot has replaced the state, or the log was emptied.
func (t *Tracker) follow(replaced *pool.State) {
	t.stale = true
	hadState := replaced != nil && replaced.Applied() != 0
	isEmpty := t.node.Pool().Applied() == 0
	switch {
	case hadState && isEmpty:
		if t.own.Replaced == nil { // otherwise this member has not caught up since, and the earlier state says more
			t.own.Replaced = replaced.Snapshot()
			t.save()
		}
	case hadState:
		if t.report(replaced) {
			t.save()
		}
	case t.own.Replaced != nil && !isEmpty:
		t.reportStored()
	}
}

// reportStored is report for the state that was stored when the log was emptied. Without an override, it is left to reportRestore.
func (t *Tracker) reportStored() {
	if void := t.storedState(); void != nil && t.report(void) {
		t.forgetStoredState()
	}
}

// storedState returns the state that was stored when the log was emptied, or nil.
func (t *Tracker) storedState() *pool.State {
	if t.own.Replaced == nil {
		return nil
	}
	void, err := t.node.Pool().Decode(t.own.Replaced)
	if err != nil {
		t.node.Log().Error("cannot tell which VMs an override has changed", "error", err)
		t.forgetStoredState()
		return nil
	}
	return void
}

func (t *Tracker) forgetStoredState() {
	t.own.Replaced, t.stale = nil, true
	t.save()
}

// report notes what an override has changed since an earlier state, and reports whether there was an override.
func (t *Tracker) report(void *pool.State) bool {
	fork := forkIndex(void, t.node.Pool())
	if fork == 0 {
		return false
	}
	t.keepRevocations(void)
	// The override may also have rolled back the list of what earlier ones did.
	t.own.Changes = slices.Concat(t.own.Changes, published(void), compare(void, t.node.Pool(), fork, t.node.Self()))
	return true
}

func (t *Tracker) save() {
	text, err := json.Marshal(t.own)
	t.node.WriteBeforeLog(func() error {
		if err != nil {
			return err
		}
		return atomicfile.Write(filepath.Join(t.cfg.State, File), text)
	})
}

// all returns every change that this member knows. The caller must not modify the slice.
func (t *Tracker) all() []Change {
	if t.stale {
		t.changes = merge(published(t.node.Pool()), t.own.Changes...)
		closeResolved(t.changes, t.node.Pool())
		t.stale = false
	}
	return t.changes
}

// Open returns the changes that wait for an operator.
func (t *Tracker) Open() []Change {
	return slices.DeleteFunc(slices.Clone(t.all()), func(c Change) bool { return c.Closed })
}

// Mentions reports whether a change is about a VM's number. A host that has not returned yet would take a new VM with that number
// for the one that it knows.
func (t *Tracker) Mentions(vm model.VMID) bool {
	return slices.ContainsFunc(t.all(), func(c Change) bool { return c.VM == vm })
}

// HasDropped reports whether an override has dropped the VM with a number and a name. A change that an operator has closed counts only
// while this member is still reporting it: long afterwards, a guest of that name may be one that somebody has started by hand.
func (t *Tracker) HasDropped(vm model.VMID, name string) bool {
	dropsIt := func(c Change) bool { return c.Kind == Dropped && c.VM == vm && c.Name == name }
	return slices.ContainsFunc(t.own.Changes, dropsIt) || slices.ContainsFunc(t.Open(), dropsIt)
}

// Close closes some changes, because an operator has accepted them. It is not for the loop.
func (t *Tracker) Close(ctx context.Context, accepted []Change) error {
	return t.node.Rewrite(ctx, func() (model.Command, error) {
		list, _ := addReports(published(t.node.Pool()), accepted)
		for i := range list {
			if slices.ContainsFunc(accepted, func(c Change) bool { return c.Key == list[i].Key }) {
				list[i].Closed = true
			}
		}
		return t.node.Write(documentKey, document{Format: format, Changes: list}), nil
	})
}

// Run announces and publishes changes until the daemon ends. It is not for the loop.
func (t *Tracker) Run() {
	for t.node.Tick(node.PollInterval) {
		if err := t.repeatRevocations(); err != nil {
			t.node.Log().Debug("the revocations that an override has undone are not repeated yet", "reason", err)
		}
		if err := t.reportRestore(); err != nil {
			t.node.Log().Debug("the changes of an undetected restore are not known yet", "reason", err)
		}
		var write model.Command
		err := t.node.Do(func() {
			t.announce()
			write = t.nextWrite()
		})
		if err == nil && write.Kind != 0 {
			err = t.node.Commit(t.node.Context(), write)
		}
		if err != nil {
			t.node.Log().Debug("the changes of an override are not in the control log yet", "reason", err)
		}
	}
}

// announce adds an event for each change that has been opened since the last call.
func (t *Tracker) announce() {
	open := map[Key]bool{}
	for _, c := range t.Open() {
		open[c.Key] = true
		if !t.announced[c.Key] {
			t.cfg.Events.Say(events.Overridden, c.VMName(), "", t.Describe(c))
		}
	}
	t.announced = open
}

// nextWrite returns the command that brings the pool's document up to date. If it is up to date, nextWrite returns a zero command, and
// removes from the file what has been published.
func (t *Tracker) nextWrite() model.Command {
	if len(t.all()) == 0 || !t.node.Decides() {
		return model.Command{}
	}
	stored := published(t.node.Pool())
	if len(t.own.Changes) == 0 && reflect.DeepEqual(t.all(), stored) {
		return model.Command{}
	}
	list, left := addReports(slices.Clone(stored), t.own.Changes)
	closeResolved(list, t.node.Pool())
	if !reflect.DeepEqual(list, stored) {
		return t.node.Write(documentKey, document{Format: format, Changes: list})
	}
	if len(left) < len(t.own.Changes) {
		t.own.Changes, t.stale = left, true
		t.save()
	}
	return model.Command{}
}
