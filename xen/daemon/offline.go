package daemon

import (
	"context"
	"errors"
	"net/url"
	"path/filepath"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/disk"
)

// offlineCopy guards this host's copy of a VM's disks against writes from dom0 while the VM is off. It belongs to the loop, and does its I/O on the
// storage's opener.
//
//	         the guest has ended           a check finds a write
//	in use ───────────────────────► closed ─────────────────────► changed
//	 ▲  ▲      the VM is on, and       │                             │
//	 │  └───── a check finds none ─────┘                             │
//	 └──────────── keep-copy: every extent is resynced ──────────────┘
//
// While the copy is closed or changed, the engine's request to open it gets no answer. So nothing reads, repairs or overwrites it, whoever starts the VM.
type offlineCopy struct {
	baseline *disk.Baseline // nil while the copy is in use
	open     *model.Effect  // the engine's EffectOpen, while it waits
	job      *offlineJob    // on the opener; nil if there is none
	polled   time.Time

	watched  bool      // the guest has used the copy since the daemon started
	closedIn model.Gen // the generation in which the copy was closed last
	closedAt time.Time

	// checksWanted counts the checks that start orders have asked for, and checksDone those of them that are answered.
	checksWanted, checksDone uint64
}

// offlineJob is a job on the opener.
type offlineJob struct{ cancel func() }

// pollEvery is how often a closed copy is polled for changes.
const pollEvery = time.Second

func (v *vm) baselinePath() string {
	return filepath.Join(v.d.cfg.State, "baseline-"+url.PathEscape(v.definition.Name))
}

// loadBaseline resumes the guard that an earlier daemon began.
func (v *vm) loadBaseline() {
	if v.storage == nil {
		return
	}
	b, err := disk.ReadBaseline(v.baselinePath())
	v.failed("read the baseline of its disks", err) // a new one is taken, and verified
	if b != nil && b.Pool == v.d.cfg.Pool && b.VM == v.id && b.Gen > v.d.node.Pool().Past(v.id) {
		v.offline.baseline = b
	}
}

// changed reports whether the copy was changed from dom0.
func (o *offlineCopy) changed() bool { return o.baseline != nil && o.baseline.Changed() }

// closed reports whether the copy is not in use.
func (o *offlineCopy) closed() bool { return o.baseline != nil || o.job != nil }

// endedBefore reports whether the guest that ran in a generation had ended when the copy was closed. A domain by its name is then somebody else's.
func (o *offlineCopy) endedBefore(gen model.Gen) bool {
	return o.baseline != nil && gen <= o.baseline.Gen
}

// openCopy performs an EffectOpen, now or when the copy may be used again.
func (v *vm) openCopy(e *model.Effect) {
	if v.instance != nil { // a release without baselines has started the guest
		v.dropBaseline()
	}
	if !v.offline.closed() {
		v.storage.perform(e)
		return
	}
	v.offline.open = new(*e)
	v.d.soon(v.tendOffline)
}

// eraseCopy performs an EffectErase. Disks with changes that exist nowhere else are set aside instead.
func (v *vm) eraseCopy(gen model.Gen) {
	b := v.offline.baseline
	if b == nil || b.Made >= gen {
		v.storage.erase(gen)
		return
	}
	v.dropBaseline()
	if !b.Changed() {
		v.storage.erase(gen)
		return
	}
	v.storage.release(b.Made)
	self := v.d.memberName(v.d.cfg.Engine.ID)
	v.d.operators.say(warning, "disk-change-set-aside", v.definition.Name, self,
		"%s keeps no copy of %s any more. Its changed disks were not deleted: see %s.released there.", self, v.definition.Name, v.d.place(url.PathEscape(v.definition.Name)).Folder)
}

// dropBaseline ends the guard, and forgets the engine's request.
func (v *vm) dropBaseline() {
	o := &v.offline
	if o.job != nil {
		o.job.cancel()
	}
	if b := o.baseline; b != nil {
		v.storage.opener.add(func() { v.failed("remove the baseline of its disks", b.Remove()) })
	}
	*o = offlineCopy{}
}

// tendOfflineCopies takes the next step for every VM that has a copy here.
func (d *Daemon) tendOfflineCopies() {
	for _, c := range d.node.Pool().VMs() {
		if c.Off && c.Homes.Has(d.cfg.Engine.ID) {
			d.vm(c.VM) // the engine wants nothing of the primary of a VM that is off
		}
	}
	for _, v := range d.vms {
		v.forcedOff = v.forcedOff && d.node.Pool().VM(v.id).Off
		v.tendOffline()
	}
}

// tendOffline takes the next step of the diagram.
func (v *vm) tendOffline() {
	o, c := &v.offline, v.d.node.Pool().VM(v.id)
	if v.storage == nil || v.d.vms[v.id] != v || !c.Homes.Has(v.d.cfg.Engine.ID) {
		return
	}
	if !o.closed() {
		o.watched = o.watched || v.instance != nil || v.d.node.Follows(v.id) != 0
		if o.closedIn != c.Gen && v.d.node.Decides() && v.guestHasEnded(&c) {
			v.closeCopy(c.Gen)
		}
		return
	}
	if o.baseline == nil {
		return // it is being taken
	}
	started := !c.Off && c.Gen > o.baseline.Gen && o.open != nil
	pending, decided := v.choice(&c)
	switch {
	case o.job != nil:
		if started && decided {
			o.job.cancel() // the operator's choice needs no long comparison
		}
	case started && decided:
		v.resolveChange()
	case started && !pending && !o.changed():
		v.checkCopy(v.reopenCopy)
	case o.checksDone < o.checksWanted:
		wanted := o.checksWanted
		v.checkCopy(func(error) { o.checksDone = wanted })
	case time.Since(o.polled) >= pollEvery:
		o.polled = time.Now()
		v.onBaseline((*disk.Baseline).Poll, func(error) {}) // a disk that is missing matters when the VM starts
	}
}

// guestHasEnded reports whether the VM is off and no guest uses its disks any more, as far as this host can find out.
func (v *vm) guestHasEnded(c *pool.Config) bool {
	if !c.Off || v.hasGuest() {
		return false
	}
	if c.Primary == v.d.cfg.Engine.ID || !v.d.look().reached.Has(c.Primary) {
		return true
	}
	primary, known := v.d.homeStates.of(c, c.Primary)
	return known && !primary.Guest
}

// closeCopy closes the copy and takes its baseline.
func (v *vm) closeCopy(gen model.Gen) {
	o, s := &v.offline, v.storage
	ended, head, disks, twin, watched := s.end(), s.head, s.disks, v.waits(), o.watched
	s.copy, s.opening = nil, 0
	o.closedIn, o.closedAt = gen, time.Now()
	var b *disk.Baseline
	v.onOpener(func(context.Context) (err error) {
		ended()
		v.failed("close the copy of its disk", s.shut(func(c *disk.Copy) error { return errors.Join(s.held.Settle(c, true), c.Close(), c.Remember()) }))
		if v.d.cfg.Disks.Way != nil {
			s.sweep(disks, twin)
		}
		b, err = disk.TakeBaseline(s.place, head, v.baselinePath(), gen, watched)
		return err
	}, func(err error) {
		v.failed("record the state of its disks, to notice changes while it is off", err)
		if o.baseline = b; b == nil {
			v.useCopy()
		}
	})
	v.d.step(&model.Event{Kind: model.EventClosed, VM: v.id})
}

// checkCopy looks for changes before the copy is used.
func (v *vm) checkCopy(then func(error)) { v.onBaseline((*disk.Baseline).Check, then) }

// reopenCopy answers the engine after a check.
func (v *vm) reopenCopy(err error) {
	o := &v.offline
	switch {
	case o.baseline == nil || o.changed() || o.open == nil || errors.Is(err, context.Canceled):
	case err != nil: // the engine treats it as a failed disk, and asks again
		request := o.open
		o.open = nil
		v.storage.opened(request.ID, nil, err)
	default:
		v.useCopy()
	}
}

// resolveChange carries out the operator's choice. Whether this copy is kept or overwritten, the engine knows from the in-sync set. Either way its
// checksums and write intent no longer count, also if no check has found a change: the operator may know of one.
func (v *vm) resolveChange() {
	s := v.storage
	v.onOpener(func(context.Context) error {
		s.place.Beside = true
		return errors.Join(s.held.Close(), disk.DropJournal(s.place))
	}, func(err error) {
		v.failed("drop the journal of its changed disks", err)
		v.useCopy()
	})
}

// useCopy ends the guard, and opens the copy if the engine waits for that.
func (v *vm) useCopy() {
	o, s := &v.offline, v.storage
	b, request := o.baseline, o.open
	o.baseline, o.open, o.checksDone = nil, nil, o.checksWanted
	if request != nil {
		s.perform(request)
	}
	if b != nil {
		// Only a copy that did open has recorded that all of it may differ. Until then the next daemon needs the baseline.
		s.opener.add(func() {
			if s.using != nil {
				v.failed("remove the baseline of its disks", b.Remove())
			}
		})
	}
}

// onBaseline runs a check on the opener. A baseline that turns out to be obsolete is dropped before then is called.
func (v *vm) onBaseline(check func(*disk.Baseline, context.Context, disk.Place) error, then func(error)) {
	s, b := v.storage, v.offline.baseline
	v.onOpener(func(ctx context.Context) error { return check(b, ctx, s.place) }, func(err error) {
		if errors.Is(err, disk.ErrObsolete) {
			s.opener.add(func() { v.failed("remove the baseline of its disks", b.Remove()) })
			v.offline.closedIn, v.offline.watched = 0, false
			v.useCopy()
		}
		then(err)
	})
}

// onOpener runs the guard's one job on the opener. then follows in the loop, unless the guard was dropped meanwhile.
func (v *vm) onOpener(job func(context.Context) error, then func(error)) {
	o := &v.offline
	ctx, cancel := context.WithCancel(v.d.ctx)
	this := &offlineJob{cancel}
	o.job = this
	v.storage.opener.add(func() {
		err := job(ctx)
		v.d.call(func() {
			if cancel(); o.job != this {
				return
			}
			o.job = nil
			then(err)
			v.tendOffline()
		})
	})
}

// allowWrites runs write, with which Holdfast changes a VM's disks, so that it does not count as a change from dom0. It is not for the loop.
func (d *Daemon) allowWrites(id model.VMID, p disk.Place, write func() error) error {
	var b *disk.Baseline
	if err := d.inLoop(func() {
		if v := d.vms[id]; v != nil {
			b = v.offline.baseline
		}
	}); err != nil {
		return err
	}
	if b == nil {
		return write()
	}
	return b.Allow(d.ctx, p, write)
}
