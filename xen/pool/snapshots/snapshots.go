package snapshots

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/core/metrics"
	"holdfast/xen/core/node"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/snapstore"
	"holdfast/xen/pool/activity"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/guest"
	"holdfast/xen/vm/guestconfig"
	"holdfast/xen/vm/volume"
)

// Config is what a Keeper works with.
type Config struct {
	Node      *node.Node
	Events    *events.Log
	Metrics   *metrics.Set
	Cluster   *cluster.Cluster
	Guests    *guest.Host
	Volumes   *volume.Store
	Activity  *activity.Tracker
	Toolstack guestconfig.Toolstack
	Pool      string           // the pool's name
	Clock     func() time.Time // that of the cluster
}

// Keeper looks after the snapshots on one host.
type Keeper struct {
	cfg      Config
	node     *node.Node
	store    *snapstore.Store
	transfer *transferService
	due      chan struct{}
	scrubDue chan struct{}
	toVerify sync.Map // the IDs of the snapshots whose verification a former home waits for
	running  sync.WaitGroup

	// These belong to the reconciler.
	removed     map[string]bool      // the deletions that it has carried out
	retireAfter time.Time            // after a removal has failed
	askingSince map[string]time.Time // by ID: see retire

	// These belong to the loop.
	versions []version
	changed  chan struct{} // is closed and replaced when versions change

	mu       sync.Mutex
	pins     []string
	held     []string          // the IDs of the listed snapshots that the reconciler has last found here
	fetches  map[string]*fetch // by ID: those that run, or have failed
	retiring string            // see retire
}

// version changes with a VM that has a catalogue, or with that.
type version struct {
	gen       model.Gen
	catalogue model.Document
}

// New returns a Keeper, and registers it with the node and the cluster.
func New(cfg Config) *Keeper {
	k := &Keeper{
		cfg: cfg, node: cfg.Node, store: cfg.Volumes.Snapshots(), transfer: newTransferService(cfg.Cluster, cfg.Volumes.Snapshots()),
		due: make(chan struct{}, 1), changed: make(chan struct{}), fetches: map[string]*fetch{}, removed: map[string]bool{},
		scrubDue: make(chan struct{}, 1),
	}
	var applied uint64
	cfg.Node.BeforeEffects(func() {
		if now := k.node.Pool().Applied(); now != applied {
			applied = now
			k.followLog()
		}
	})
	cluster.Handle(cfg.Cluster, methodState, k.answerState)
	cluster.Handle(cfg.Cluster, methodCheck, k.answerCheck)
	cluster.Handle(cfg.Cluster, methodVerified, k.answerVerified)
	return k
}

// Start reconciles until the node ends.
func (k *Keeper) Start() {
	if k.cfg.Volumes.Folder() != "" {
		k.running.Go(k.run)
		k.running.Go(k.scrub)
	}
}

// Wait returns when that has ended.
func (k *Keeper) Wait() { k.running.Wait() }

func (k *Keeper) followLog() {
	var versions []version
	for _, c := range k.node.VMs() {
		if document := k.node.Document(CatalogueKey(c.VM)); document.Revision != 0 {
			versions = append(versions, version{c.Gen, document})
		}
	}
	if !slices.Equal(versions, k.versions) {
		close(k.changed)
		k.versions, k.changed = versions, make(chan struct{})
		k.wake()
	}
}

func (k *Keeper) wake() { signal(k.due) }

func signal(due chan<- struct{}) {
	select {
	case due <- struct{}{}:
	default:
	}
}

// Pin keeps this host from removing the files of a snapshot. The caller opens them afterwards, because they may be gone already.
func (k *Keeper) Pin(id string) (unpin func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.pins = append(k.pins, id)
	return sync.OnceFunc(func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		i := slices.Index(k.pins, id)
		k.pins = slices.Delete(k.pins, i, i+1)
		k.wake()
	})
}

func (k *Keeper) pinned(id string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Contains(k.pins, id)
}

func (k *Keeper) setHeld(ids []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.held = ids
	signal(k.scrubDue)
}

func (k *Keeper) holds(id string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Contains(k.held, id)
}

var (
	errChanged  = errors.New("the VM or its snapshot has changed meanwhile")
	errNoQuorum = errors.New("this host has no quorum")
)

// update commits a change of a VM's catalogue. change runs in the loop, and reports whether it still applies.
func (k *Keeper) update(ctx context.Context, vm claim.Owner, change func(*Catalogue) bool) error {
	return k.rewrite(ctx, func() (model.Command, error) {
		c := ReadCatalogue(k.node, vm.VM)
		if !k.cfg.Volumes.InPool(vm) || !change(&c) {
			return model.Command{}, errChanged
		}
		return WriteCatalogue(k.node, vm.VM, c)
	})
}

// rewrite is node.Rewrite, but does not wait for quorum.
func (k *Keeper) rewrite(ctx context.Context, change func() (model.Command, error)) error {
	ctx, cancel := context.WithTimeout(ctx, model.CommandPatience)
	defer cancel()
	return k.node.Rewrite(ctx, func() (model.Command, error) {
		if !k.node.Decides() {
			return model.Command{}, errNoQuorum
		}
		return change()
	})
}
