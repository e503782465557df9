package volume

import (
	"context"
	"errors"
	"path/filepath"

	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/staging"
	"holdfast/xen/disk/sums"
	"holdfast/xen/vm/recovery"
)

// This file has the daemon's only calls that overwrite, zero or delete a copy or a guest's own device, other than for the guest.
// Each needs a permit of mirror.Gate (R11). TestOnlyPermitsDestroy keeps it so.

// overwritePermit returns the permit for an effect that overwrites the open copy.
func (v *Volume) overwritePermit(e *model.Effect) (permit mirror.Permit) {
	if v.record.pending == 0 && v.record.err == nil { // else the record may not say yet that the copy is partial
		permit, _ = mirror.Gate(e.Proof)
	}
	return permit
}

func overwriteExtent(permit mirror.Permit, c *disk.Copy, extent uint32, data sums.Data, unsure bool) error {
	if err := permit.Check(); err != nil {
		return err
	}
	if data.Discard {
		return c.ZeroExtent(extent, unsure)
	}
	return c.WriteExtent(extent, data.Bytes, unsure)
}

func overwriteParts(permit mirror.Permit, c *disk.Copy, extent uint32, parts model.Parts, data []byte) error {
	if err := permit.Check(); err != nil {
		return err
	}
	return c.WriteParts(extent, parts, data)
}

func overruleBlocks(permit mirror.Permit, c *disk.Copy, doubts []disk.Doubt) (left []disk.Doubt, err error) {
	if err := permit.Check(); err != nil {
		return nil, err
	}
	return c.Overrule(doubts)
}

// storeInJournal stores an entry for a recovery copy. whole says that it is the given extent.
func storeInJournal(permit mirror.Permit, j *recovery.Journal, entry recovery.Entry, whole bool, extent uint32) error {
	switch err := permit.Check(); {
	case err != nil:
		return j.Fail(err)
	case whole:
		return j.StoreExtent(entry.Seq, extent, entry.Payload)
	}
	return j.Store(entry)
}

func eraseCopy(permit mirror.Permit, p disk.Place, gen model.Gen) error {
	if err := permit.Check(); err != nil {
		return err
	}
	return disk.Erase(p, gen)
}

// deleteReleased deletes disk files of a released copy, and the folders that this leaves empty. One that is no longer the VM's stays.
func (s *Store) deleteReleased(permit mirror.Permit, vm string, files []string) (err error) {
	if err := permit.Check(); err != nil {
		return err
	}
	for _, file := range files {
		if failure := s.claims.Delete(vm, file); !errors.Is(failure, claim.ErrNotClaimed) {
			err = errors.Join(err, failure)
		}
	}
	return err
}

// Purge deletes all that this host has under the name of a VM which is no longer in the pool, including what was set aside. It is only
// for a name that no other VM has ever had, and must not be called in the loop.
func (s *Store) Purge(ctx context.Context, permit mirror.Permit, vm string) error {
	if err := permit.Check(); err != nil || s.cfg.Folder == "" {
		return err
	}
	place := s.Place(vm)
	if err := errors.Join(s.awaitRelease(ctx, vm), place.CheckMounted()); err != nil {
		return err
	}
	s.claims.HandBack(func(c claim.Claim) bool { return c.Name == vm })
	place.RemoveRecent()
	folders, err := s.foldersOf(vm)
	for _, folder := range folders {
		if imported, is := staging.In(s.cfg.Folder).Find(folder, vm); is {
			err = errors.Join(err, imported.Remove(s.claims))
		}
		err = errors.Join(err, s.claims.Purge(folder))
	}
	for _, path := range s.savedVersions(vm) {
		err = errors.Join(err, s.claims.AccessBelow(filepath.Dir(path)).Remove(path))
	}
	return errors.Join(err, devicesOf(place).Remove(place.CounterFile), devicesOf(place).Remove(s.baselinePath(vm)))
}

// beginRestore commits the copy to a staged backup. Whoever opens the copy afterwards completes that, with continueRestore.
func beginRestore(permit mirror.Permit, p disk.Place, id string) error {
	if err := permit.Check(); err != nil {
		return err
	}
	return disk.BeginRestore(p, id)
}

// continueRestore writes nothing unless beginRestore came first.
func continueRestore(ctx context.Context, p disk.Place, progress func(done, total int64)) (restored bool, err error) {
	return disk.FinishRestore(ctx, p, progress)
}

// allowZeroing lets a growth at the place zero the space that it adds to the guest's own devices, if the permit was granted.
// placeOf returns places that keep it.
func allowZeroing(p *disk.Place, permit mirror.Permit) { p.KeepAdded = permit.Check() != nil }
