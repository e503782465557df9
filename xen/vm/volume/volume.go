package volume

import (
	"maps"
	"sync/atomic"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/base/worker"
	"holdfast/xen/core/node"
	"holdfast/xen/disk/claim"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/checkpoint/budget"
	"holdfast/xen/vm/recovery"
	"holdfast/xen/vm/vmenv"
)

// Guest is what a Volume needs of its VM. All methods are called in the loop; the last three only while Domains().Running.
type Guest interface {
	Domains() Domains
	// Ended reports whether the VM is off and no guest uses its disks on any host, as far as this one can tell.
	Ended() bool
	// Interrupt holds the guest's output until the pool has confirmed the instance again.
	Interrupt()
	// Abort destroys a guest that cannot be protected, and tells operators why.
	Abort(why error)
	// Kill destroys the present instance after the present step, like a power failure.
	Kill()
}

// Domains says which domains of a VM exist on this host.
type Domains struct {
	Running  bool              // there is an instance, which may still be starting
	Creating bool              // the toolstack is creating the instance's domain
	Resuming bool              // the instance is a twin that loads its state
	Paused   bool              // a paused domain has the disks in case of a failover
	Domain   hypervisor.Domain // of an instance that has started; otherwise nil
}

// Volume is this host's copy of one VM's disks, with the I/O on its way to and from it. It belongs to the loop.
type Volume struct {
	store      *Store
	node       *node.Node
	env        *vmenv.Env
	guest      Guest
	definition hypervisor.Definition // for its configuration; geometry has the present disks
	geometry

	copy     copyState
	io       ioFence
	inFlight atomic.Int32 // operations from start
	progress progressWatch
	payloads payloads
	front    *frontend // of the instance or of a paused domain; nil: the disks are not offered
	traffic  hypervisor.Traffic
	gate     epochGate
	bypass   bypassState
	offline  offlineGuard
	shipping shipping
	meter    recovery.Meter
	recovery recoveryCopy
	image    *Image // of the newest backup, or nil
	trackers []*Tracker
	restore  restoreState
	record   recordState
	leftover leftoverState
	scrub    scrubState
	kept     keptVersions

	opener  *opener
	held    *heldWrites
	writer  *worker.Queue // for writes that need not be durable yet: in parallel they would contend in the kernel
	monitor *worker.Queue // looks for a bypassed mirror, and for kept versions

	recorder *worker.Queue // writes the record of the open copy

	resizePending bool          // the guest may not know the present sizes
	noDiscards    model.NodeSet // the peers that run a release without discard
	tidiedAt      time.Time
	released      bool      // the VM was forgotten
	since         model.Gen // a generation that the VM has had, which tells it from the next one with its number
}

// New returns the volume of a VM, or nil if the VM has no disks or this host keeps none. account is the VM's checkpoint memory.
func (s *Store) New(env *vmenv.Env, definition hypervisor.Definition, account *budget.Account, guest Guest) *Volume {
	if definition.Disks == nil || s.cfg.Folder == "" {
		return nil
	}
	n := s.cfg.Node
	v := &Volume{
		store: s, node: n, env: env, guest: guest, definition: definition,
		io: newIOFence(), payloads: newPayloads(), writer: n.NewWorker(), monitor: n.NewWorker(), recorder: n.NewWorker(), tidiedAt: time.Now(),
	}
	v.since = max(env.Config().Gen, n.Pool().Past(env.ID)+1)
	v.geometry, v.recovery.queue = v.layOut(definition.Disks), n.NewWorker()
	v.held = newHeldWrites(n.NewWorker(), s.Place(definition.Name), account)
	owner := claim.Owner{Name: definition.Name, VM: env.ID, Past: n.Pool().Past(env.ID)}
	v.opener = &opener{
		queue: n.NewWorker(), store: s, cfg: &s.cfg, env: env, held: &v.held.writes, baselinePath: s.baselinePath(env.Name),
		owner: owner, claims: s.claims, access: devicesOf(s.placeOf(owner)), saver: v.saver,
	}
	v.opener.place = v.placeFor(v.geometry)
	if earlier := s.releasing[env.Name]; earlier != nil { // a forgotten VM had the name, and so the folder
		v.opener.queue.Add(earlier.Wait)
	}
	v.offline = offlineGuard{v: v, baseline: s.takeBaseline(env)}
	return v
}

func (v *Volume) layOut(disks *hypervisor.Disks) geometry {
	g, err := v.store.geometryOf(v.env.ID, v.definition.Name, disks)
	v.env.Failed("lay out the disks", err)
	return g
}

// tidyInterval is how often the copy's durability counter is saved on the system disk, and unused payloads are freed.
const tidyInterval = 2 * time.Second

// Poll does the periodic work. It is to be called every node.PollInterval.
func (v *Volume) Poll() {
	v.pollProgress()
	v.watchForBypass()
	v.reviewCommonState()
	v.PollOffline()
	if !node.Due(v.tidiedAt, tidyInterval) {
		return
	}
	v.tidiedAt = time.Now()
	v.pollShipping()
	if v.env.Config().Recovery != v.node.Self() {
		v.recovery.inbox.clear()
	} else {
		v.checkRecoveryFiles()
	}
	v.sweepStages()
	v.pollScrub()
	v.pollKeptVersions()
	v.payloads.tidy(v.node.Oldest(v.env.ID), v.node.Now())
	if c := v.copy.open; c != nil {
		v.opener.queue.AddOnce("durability counter", func() { v.env.Failed("save the copy's durability counter", c.Remember()) })
	}
}

// Wait returns when the opening, closing, attaching and detaching that was asked for so far is done. It must not be called in the loop.
func (v *Volume) Wait() { v.opener.queue.Wait() }

// Close closes the copy, which is complete on disk afterwards. The loop must have ended.
func (v *Volume) Close() {
	v.Withdraw()
	v.closeCopy(func(o *opener) {
		o.close(flushAndSave)
		o.closeJournal()
	})
	v.Wait()
	v.monitor.Wait()
}

// Release hands the disks of a forgotten VM back to their owner and removes the metadata, if the copy was made up to generation gen.
// The volume must not be used afterwards.
func (v *Volume) Release(gen model.Gen) {
	baseline := v.offline.baseline
	v.offline.drop()
	v.shipping.end()
	v.store.released[v.env.ID] = v.release(gen, baseline)
	v.released = true
	maps.DeleteFunc(v.store.releasing, func(_ string, q *worker.Queue) bool { return q.Idle() })
	v.store.releasing[v.env.Name] = v.opener.queue
}
