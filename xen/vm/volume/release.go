package volume

import (
	"cmp"
	"errors"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/disk"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/vm/recovery"
)

// These say why the disks of a copy are not complete without the other files in its folder.
var (
	errUnapplied = errors.New("the writes of the last checkpoint may not have reached the disks")
	errSealed    = errors.New("the last recovery point may not have reached the disks")
	errRestoring = errors.New("a restore from a backup was not completed")
)

// release closes the copy, completes its disks and hands them back. baseline is the one that has guarded the copy until now, or nil.
func (v *Volume) release(gen model.Gen, baseline *disk.Baseline) *Released {
	want, self, r := v.head, v.node.SelfName(), &Released{store: v.store, vm: v.env.ID, gen: gen}
	g := v.geometry
	v.Withdraw()
	v.closeCopy(func(o *opener) {
		var closeErr error
		if c := o.takeCopy(); c != nil {
			closeErr = errors.Join(recovery.Replay(o.place, c), o.settled((*disk.Copy).Close)(c))
			o.env.Failed("close the copy", closeErr)
		}
		o.env.Failed("remove a staged backup", disk.RemoveStages(o.place, ""))
		o.env.Failed("release the disks", r.release(o.place, o.env.Name, self, func(head *intentlog.Head) error {
			defer o.closeJournal()
			switch {
			case closeErr != nil:
				return closeErr
			case disk.Restoring(o.place): // the backup supersedes the journal
				return o.finishRestore()
			}
			return o.settleClosed(&g, head, want, baseline)
		}))
		o.closeJournal() // also if there was no copy to release
		r.handBack()
	})
	r.done = addJob(v.opener.queue, func() {})
	return r
}

// settleClosed writes the pending checkpoint, if any, to the closed copy with the given header. The baseline has to show that the disks
// were not changed from dom0, because the checkpoint would overwrite newer data.
func (o *opener) settleClosed(g *geometry, head *intentlog.Head, want intentlog.Head, baseline *disk.Baseline) error {
	if pending, err := o.held.Pending(head.Made); err != nil || !pending {
		return err
	}
	if want.Made = head.Made; baseline == nil || !head.Is(want) {
		return errUnapplied
	}
	defer o.removeBaseline() // the check may store it again
	if err := baseline.Check(o.cfg.Node.Context(), o.place); err != nil || baseline.Changed() {
		return cmp.Or(err, errUnapplied)
	}
	c, err := disk.Open(o.place, want)
	if err != nil {
		return err
	}
	if c.Lost() { // its disks may be newer than the journal
		return errors.Join(errUnapplied, c.Abandon())
	}
	c.SetSaver(o.saver(g))
	if err := o.held.Replay(c); err != nil {
		return errors.Join(err, c.Abandon())
	}
	return o.settled((*disk.Copy).Close)(c)
}

// checkComplete returns what the disks of an orphan lack, or nil. They cannot be completed: only the VM's definition said where they are.
func checkComplete(place disk.Place, head *intentlog.Head) error {
	if disk.Restoring(place) {
		return errRestoring
	}
	if pending, err := (&disk.Held{Place: place}).Pending(head.Made); err != nil || !pending {
		return err
	}
	return errUnapplied
}

// release is releaseCopy. It records the outcome, and tells operators of a failure (R10).
func (r *Released) release(place disk.Place, vm, self string, complete func(*intentlog.Head) error) error {
	folder := place.Released()
	if r.err = releaseCopy(place, r.vm, r.gen, complete); exists(folder) {
		r.folder = folder
	}
	if r.err != nil {
		r.store.cfg.Events.Say(events.ReleaseFailed, vm, self, r.err.Error(), cmp.Or(r.folder, place.Folder))
	}
	return r.err
}

// releaseIfOrphan releases the copy in the folder of a name, if it is that of the released VM. It locks no file before it knows that,
// because the copy of a present VM may be open, or about to be opened.
func (r *Released) releaseIfOrphan(place disk.Place, name, self string) error {
	unlocked := place
	unlocked.Devices = readOnlyOpener{devicesOf(place)}
	head, err := unlocked.Found()
	switch {
	case errors.Is(err, intentlog.ErrNone): // the copy is being made, and does not say yet whose it is
		return nil
	case err != nil:
		return err
	case head == nil: // a release may have been interrupted
		return r.store.setAsideRemains(place, func(c claim.Claim) bool { return c.Name == name && r.had(c) })
	case head.VM != r.vm || head.Pool != r.store.cfg.Pool:
		return nil
	case head.Name != name: // it was set aside
		return nil
	}
	if record, err := readRecord(unlocked); err == nil {
		if old, err := madeUpTo(unlocked, head, record, r.gen); !old && err == nil {
			return nil // a later VM has the number
		}
	}
	// This reads the files again, and tells operators if they cannot be read.
	return r.release(place, name, self, func(head *intentlog.Head) error { return checkComplete(place, head) })
}

// readOnlyOpener opens files without locking them.
type readOnlyOpener struct{ access *claim.Access }

func (o readOnlyOpener) Open(path string, size int64) (device.Device, error) {
	return o.access.OpenReadOnly(path, size)
}

func (o readOnlyOpener) Create(path string, size int64) (device.Device, error) {
	return o.Open(path, size)
}

// had reports whether a claim is one of the released VM, and not of a later one with its number.
func (r *Released) had(c claim.Claim) bool { return c.VM == r.vm && c.Past < r.gen }

// handBack ends the claims on the VM's devices, whatever has become of its copy. Its files stay claimed if they could not be moved.
func (r *Released) handBack() {
	r.store.claims.HandBack(func(c claim.Claim) bool { return r.had(c) && (!c.Created || r.err == nil && !exists(c.Path)) })
}

// releaseCopy is disk.Release for a copy that may be a recovery copy, whose header does not tell it from that of a later VM with its
// number. If complete fails, the folder is set aside with all its files (R11). If that fails too, the next VM of the name does it.
func releaseCopy(place disk.Place, vm model.VMID, gen model.Gen, complete func(*intentlog.Head) error) error {
	if err := place.CheckMounted(); err != nil { // or a copy that is out of reach would count as released
		return err
	}
	record, err := readRecord(place)
	if err != nil {
		return err
	}
	if record != nil && record.VM != vm { // an old log may have two VMs of one name, and so with one folder
		return nil
	}
	head, err := place.Found()
	if err != nil || head == nil {
		return err
	}
	if old, err := madeUpTo(place, head, record, gen); !old {
		return err
	}
	incomplete := complete(head)
	if incomplete == nil && recovery.Unapplied(place) {
		incomplete = errSealed
	}
	if incomplete == nil {
		return errors.Join(recovery.Remove(place), removeRecord(place), disk.Release(place, gen))
	}
	return errors.Join(incomplete, moveAside(place, place.Released()))
}
