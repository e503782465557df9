package volume

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/runner"
	"holdfast/xen/api"
	"holdfast/xen/disk"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/layout"
	"holdfast/xen/vm/recovery"
)

// This file compares three things for each disk of a closed copy: what the control log says, this host's claim, and the device or
// file that is there. It only adds facts to a finding. What follows from them is decided by runner.CopyState.

// examine is inspect, and also looks at the copy's files and devices.
func (o *opener) examine(r *role) (finding, error) {
	f, err := o.inspect(r)
	if err != nil || f.OtherVM {
		return f, err
	}
	if err := o.checkFiles(&f, r); err != nil {
		return f, err
	}
	for i, d := range r.disks {
		if d.Own == "" {
			continue
		}
		c := o.deviceClaim(&f, r, i)
		if c.State == claim.HandedBack || r.placementSince(c) == runner.PlacementEnded {
			f.Unclaimed, f.edited = true, false
			f.obstacle = fmt.Errorf("%s was handed back, and is left untouched. %w", c.Path, r.advice(i))
			return f, nil
		}
		if err := o.recognize(&f, r, i, c); err != nil {
			return f, err
		}
	}
	if f.Unrecognized && o.hasLostImport(&f, r) {
		f.obstacle = lostImport{f.obstacle}
	}
	return f, nil
}

// lostImport has a copy replaced like one that had left: only after another host has shown a whole one.
type lostImport struct{ error }

func (l lostImport) Unwrap() []error { return []error{l.error, errLeft} }

// hasLostImport reports whether an outdated copy has gone with the file system for copies. The files that create, import and restore make
// there count as devices, but unlike an operator's device they need not be waited for.
func (o *opener) hasLostImport(f *finding, r *role) bool {
	mayHaveOwnWrites := r.inSync() || r.Former.Has(r.self)
	if f.Exists || mayHaveOwnWrites || len(r.onDevices()) == 0 {
		return false
	}
	for i, d := range r.disks {
		if d.Own == "" {
			continue
		}
		if !o.isLostImport(o.deviceClaim(f, r, i).Path) {
			return false
		}
	}
	return true
}

func (r *role) placementSince(c claim.Claim) runner.Placement {
	if r.chosen {
		return runner.PlacementInterrupted
	}
	return runner.PlacementSince(&r.Config, r.self, c.Gen)
}

// mayHaveSeemedFree reports whether the pool has been without the copy on a device at some time since that was last used.
func (r *role) mayHaveSeemedFree(c claim.Claim) bool {
	return c.State == claim.Kept || r.placementSince(c) != runner.PlacementContinued
}

// claimCommand returns the command that puts the ith disk on a device.
func (r *role) claimCommand(i int, device string) string {
	command := api.Command("claim", r.head.Name, device, "--on", r.host)
	if len(r.disks) > 1 {
		command += " --disk " + r.disks[i].vdev
	}
	return command
}

// deviceAdvice ends an error about a disk. It has a command if an operator can resolve that by claiming a device.
type deviceAdvice struct{ text, command string }

func (a deviceAdvice) Error() string { return a.text }

// advice says what an operator can do about the ith disk.
func (r *role) advice(i int) error {
	if i >= len(r.disks) || r.disks[i].Own == "" {
		return deviceAdvice{text: "Move it out of that folder"}
	}
	use := r.claimCommand(i, "DEVICE")
	if r.InSync == model.Nodes(r.self) { // files could not be filled from anywhere
		return deviceAdvice{"To use that or another device: " + use, use}
	}
	useFiles := api.Command("unclaim", r.head.Name, "--on", r.host)
	if r.inSync() && r.Off {
		useFiles = "start the VM, then run " + useFiles
	}
	return deviceAdvice{fmt.Sprintf("To use that or another device: %s. To make the copy in files instead: %s", use, useFiles), use}
}

// hasDisk reports whether the copy that was found has ever been opened with the ith disk.
func (f *finding) hasDisk(r *role, i int) bool {
	return f.Exists && (f.head == nil || slices.Index(layout.ByAge(r.parts), i) < len(f.head.Sizes()))
}

// checkFiles looks at the disks that are in files of Holdfast's own, including the removed ones.
func (o *opener) checkFiles(f *finding, r *role) error {
	for i, d := range o.place.Disks {
		if d.Path != "" {
			continue
		}
		key, path := claim.Key{Owner: o.owner, Disk: d.File, Created: true}, filepath.Join(o.place.Folder, d.File)
		c, _ := o.claims.Get(key)
		claimed, removed := c.Exclusive(), d.KeptAs != ""
		if !claimed || !exists(path) {
			c = claim.Claim{Key: key, State: claim.Held}
		}
		c.Path = path // disks.folder may have changed
		switch {
		case !exists(path) && removed:
		case !exists(path):
			f.claims = append(f.claims, c)
		case claimed || f.hasDisk(r, i): // without a claim, the header that an earlier release wrote is the record of the file
			if err := o.recognize(f, r, i, c); err != nil {
				return err
			}
		case !removed:
			f.unrecognized(fmt.Errorf("%s is in the way, and Holdfast has not created it. %w", path, r.advice(i)))
		}
	}
	return nil
}

// deviceClaim returns the claim on the device that the log names for the ith disk. If there never was one, as after an upgrade, the
// copy's own metadata says whether it is on that device, and since when.
func (o *opener) deviceClaim(f *finding, r *role, i int) claim.Claim {
	d := r.disks[i]
	key := claim.Key{Owner: o.owner, Disk: d.file}
	if c, found := o.claims.Get(key); found {
		return c
	}
	c := claim.Claim{Key: key, State: claim.Held, Path: d.Own, Identity: d.identity, Gen: r.past + 1}
	if f.head != nil {
		since, _ := recovery.Since(o.place) // without it, the copy only counts as older
		c.Gen = max(c.Gen, f.head.Made, since)
	}
	protectedEarlier := d.identity == "" && f.isNew(r) // by a release without claims, and never opened
	if !f.Exists && !protectedEarlier {
		c.State = claim.HandedBack
	}
	return c
}

// recognize looks for the device or file of a claim, by its identity. Failing that, what has its name is judged by its contents.
func (o *opener) recognize(f *finding, r *role, i int, c claim.Claim) error {
	var found bool
	c.Path, found = o.claims.Locate(c)
	identity, err := o.claims.Identify(c.Path)
	if err != nil {
		f.unrecognized(fmt.Errorf("its disk is missing (%v). Bring it back. %w", err, r.advice(i)))
		return nil
	}
	if holder, held := o.claims.Holder(c.Path); held && holder.Key != c.Key && holder.Name != c.Name {
		f.unrecognized(fmt.Errorf("%s has a disk of %s, and is left untouched. %w", c.Path, holder.Name, r.advice(i)))
		return nil
	}
	earlier, first := c, c.Identity == ""
	c.Identity = identity
	if c.Created {
		c.Folder, _ = o.claims.Identify(o.place.Folder) // it has a file, so it is there
	}
	if found || first && c.Created {
		f.claims = append(f.claims, c)
		return nil
	}
	if c.Samples, err = disk.SampleBlocks(o.dataPath(i, c), o.place.Disks[i].Size); err != nil {
		return err
	}
	f.claims = append(f.claims, c)
	if first && o.onBacking(i) { // the running guest has it, and the kernel has confirmed that
		return nil
	}
	match, err := disk.Recognize(o.place, i, o.dataPath(i, c), earlier.Samples)
	if err != nil || f.isSameDisk(earlier, c, match) {
		return err
	}
	// A file does not change its name by itself, so somebody has put it there, as when restoring an image.
	edited := claim.IsFile(identity) || first && match == disk.MatchPartial
	onlyEdits := f.edited || !f.Unrecognized
	f.unrecognized(fmt.Errorf("%s is not the disk that it was, and is left untouched. %w", c.Path, r.advice(i)))
	f.edited = edited && onlyEdits
	return nil
}

// isSameDisk reports whether what has the name of a claimed device, but not its identity, may be used in its place.
func (f *finding) isSameDisk(earlier, now claim.Claim, match disk.Match) bool {
	wasTransient, isTransient := claim.Persistent(earlier.Identity) == "", claim.Persistent(now.Identity) == ""
	switch {
	case earlier.Identity == "": // an earlier release has used it until now
		return !match.Contradicts()
	case f.head != nil && earlier.Folder != "" && earlier.Folder != now.Folder: // it was copied with its metadata, which finds out what is lost
		return match != disk.MatchNone
	case !wasTransient && !isTransient && !claim.IsFile(now.Identity): // it is another device, if only a clone
		return false
	case wasTransient && isTransient && match == disk.MatchUnknown: // it was blank, and has to be still
		return len(now.Samples) == 0
	}
	return match == disk.MatchFull
}

// replaced reports whether an operator has given the copy a device that may lack its data.
func (f *finding) replaced() bool {
	return slices.ContainsFunc(f.claims, func(c claim.Claim) bool { return c.Replaced })
}

func (f *finding) unrecognized(why error) { f.Unrecognized, f.obstacle, f.edited = true, why, false }

// onBacking reports whether the device of the ith disk is a running guest's way to the mirror, so that its data is on another one.
func (o *opener) onBacking(i int) bool { return o.access.IsBacking(o.place.Disks[i].Path) }

// dataPath returns where the data of the ith disk can be read.
func (o *opener) dataPath(i int, c claim.Claim) string {
	if o.onBacking(i) {
		return o.place.Disks[i].Path
	}
	return c.Path
}

// checkReuse looks at the contents of devices that have the right identity, if their owner may have taken them for free.
func (o *opener) checkReuse(f *finding, r *role) error {
	if r.running { // its devices have been in use all the time
		return nil
	}
	for _, c := range f.claims {
		if c.Created || c.Replaced {
			continue
		}
		// While no daemon ran, the pool may have handed the device back. That matters only if opening the copy would write to it, or
		// if it has other data, so a restart does not usually wait for quorum.
		if !o.upToDate && o.openingWrites(f, r) {
			f.Unconfirmed = true
			return nil
		}
		lostMetadata := !f.Exists && c.State != claim.Reserved
		inDoubt := lostMetadata || r.mayHaveSeemedFree(c)
		if o.upToDate && !inDoubt {
			continue
		}
		i := r.diskIndex(c.Disk)
		match, err := disk.Recognize(o.place, i, o.dataPath(i, c), c.Samples)
		switch {
		case err != nil:
			return err
		case !match.Contradicts():
		case !o.upToDate:
			f.Unconfirmed = true
		case match == disk.MatchNone || !r.inSync(): // a few damaged blocks must not keep a VM from its only copy
			f.Reused = true
			f.obstacle = fmt.Errorf("%s has other data than it had, and is left untouched. %w", c.Path, r.advice(i))
		}
	}
	return nil
}

// reusedWhileAway returns an error about a device that its owner may have taken for free, and that has other data than it had.
// It is asked before an operator chooses the copy, which then counts as in sync and is accepted as it is.
func (o *opener) reusedWhileAway(r *role) error {
	for i, d := range r.disks {
		c, claimed := o.claims.Get(claim.Key{Owner: o.owner, Disk: d.file})
		inDoubt := claimed && !c.Replaced && !r.inSync() && r.mayHaveSeemedFree(c)
		if d.Own == "" || !inDoubt {
			continue
		}
		path, found := o.claims.Locate(c)
		if !found {
			continue
		}
		match, err := disk.Recognize(o.place, i, path, c.Samples)
		// A new owner may have written only a few blocks so far. Only an operator can tell that from damage, or from a repair with fsck.
		if err == nil && match.Contradicts() {
			return fmt.Errorf("%s has other data than it had, and may have another owner by now. If you have changed it for this VM, "+
				"confirm that while the VM is off: %s", path, r.claimCommand(i, path))
		}
	}
	return nil
}

// openingWrites reports whether opening the copy may write to its disks, to complete what an earlier daemon began.
func (o *opener) openingWrites(f *finding, r *role) bool {
	if f.head == nil {
		return false
	}
	checkpoint, err := o.held.Pending(f.head.Made)
	grows := !slices.Equal(f.head.Sizes(), r.head.Sizes())
	return checkpoint || err != nil || grows || recovery.Unapplied(o.place) || disk.Restoring(o.place)
}

// checkUnguarded looks for changes from dom0 to a copy that is about to be opened, if no guard has done that.
func (o *opener) checkUnguarded(f *finding, r *role) (err error) {
	// An operator who starts the VM from its only copy chooses that, as with keep-copy. Any other one in sync is the guard's.
	only := r.InSync == model.Nodes(r.self)
	if !f.Exists || exists(o.baselinePath) || r.inSync() && !only {
		return nil
	}
	if f.replaced() && !only { // the change is the new device, which an operator wants resynced
		return nil
	}
	f.Changed, err = disk.ChangedWhileClosed(o.cfg.Node.Context(), o.place)
	if errors.Is(err, disk.ErrMaybeChanged) {
		f.Changed, err = !only, nil // the journal of the only copy may have acknowledged writes
	}
	return err
}
