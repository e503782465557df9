package volume

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/disk"
)

// A block is saved before it is given up, unless it is free space, or the records and checksums show that it is not the only good
// version of an acknowledged write (R11). That all voters are present proves nothing: a host that has continued alone, and was then
// restored, is the only one that knew of its writes. A saveReason says what is missing from the proof.

// saveReason describes why some versions are saved, and how operators hear of that.
type saveReason struct {
	// suffix marks the files if a common fault explains them, so that they raise no to-do.
	suffix string
	saved  *events.Kind
	// unsaved reports a failure. If it is nil, the caller has to wait after one, which raises a to-do.
	unsaved *events.Kind
}

const (
	corruptSuffix     = ".corrupt"
	interruptedSuffix = ".interrupted"

	// savedEventInterval is the least time between two events of one kind about files that raise no to-do.
	savedEventInterval = time.Minute
)

var (
	// This copy's version contradicts its checksum.
	ownContradicted = saveReason{suffix: corruptSuffix, saved: events.BadBlocksSaved}
	// This copy's version has no checksum that vouches for it, and may be newer than the copy's record.
	ownUnrecorded = saveReason{suffix: interruptedSuffix, saved: events.DoubtOverwritten}
	// This copy's version has no checksum, and differs from the other one although both are in sync.
	ownDisputed = saveReason{saved: events.VersionKept, unsaved: events.VersionsStay}
	// Another copy has lost the block with its checksum. This version may be outdated, so only an operator can give it to the guest.
	// After a failure the VM still gets its second copy: the block is only listed as bad, and keeps its bytes. No move deletes this
	// copy while its successors list the block too.
	otherLost = saveReason{saved: events.UnprovenKept, unsaved: events.UnprovenStays}
	// The other copy's version gives way to a doubtful one, from which it differs as after an interrupted write, or as after damage.
	otherInterrupted = saveReason{suffix: interruptedSuffix, saved: events.InterruptedKept}
	otherUndamaged   = saveReason{saved: events.DoubtKept}
)

// errUnsaved is wrapped when blocks were not overwritten because they could not be saved.
var errUnsaved = errors.New("save the blocks that would be overwritten")

// save saves versions in disputedFolder, and reports that. After an error, they must not be overwritten. It is not for the loop.
func (v *Volume) save(g *geometry, why saveReason, versions ...disk.Version) (err error) {
	versions = slices.DeleteFunc(slices.Clone(versions), func(version disk.Version) bool {
		return len(version.Data) == 0 || exists(v.versionPath(g, version))
	})
	perFile := 1 // an operator has to look at each
	if why.suffix != "" {
		perFile = max(1, len(versions))
	}
	for batch := range slices.Chunk(versions, perFile) {
		where, path, failure := v.writeVersions(g, batch, why.suffix)
		v.node.Soon(func() { v.reportSaving(why, where, path, failure) })
		if failure != nil {
			err = fmt.Errorf("%w: %w", errUnsaved, failure)
		}
	}
	return err
}

func (v *Volume) reportSaving(why saveReason, where, path string, err error) {
	if why.unsaved == nil {
		v.kept.unsaved = err
	}
	switch {
	case err != nil && why.unsaved != nil:
		v.env.Say(why.unsaved, where, events.Reason(err))
	case err != nil:
		v.env.Failed("save blocks before they are overwritten", err)
	case why.suffix == "" || v.kept.isEventDue(why.saved):
		v.env.Say(why.saved, where, path)
	}
}

// saveUnvouched takes the arguments of disk.Copy.Unvouched, and saves its results. proof is that of the overwrite, or nil.
func (v *Volume) saveUnvouched(g *geometry, proof *model.Proof, c *disk.Copy, at int64, size int, replacement []byte) error {
	contradicted, others, err := c.Unvouched(at, size, replacement, v.mayBeUnrecorded(g, proof))
	if err != nil {
		return err
	}
	return v.saveOwn(g, contradicted, others)
}

// saveOwn saves the results of disk.Copy.Unvouched. It stops at a failure, because a later success would end the to-do about that.
func (v *Volume) saveOwn(g *geometry, contradicted, others []disk.Version) error {
	if err := v.save(g, ownContradicted, contradicted...); err != nil {
		return err
	}
	return v.save(g, ownUnrecorded, others...)
}

// mayBeUnrecorded returns a test for the bytes that may have acknowledged writes which the record of a resync's or a stream's target
// does not show. They are on the devices that an image can leave out, unless those never had the VM's data or an operator has given it up.
func (v *Volume) mayBeUnrecorded(g *geometry, proof *model.Proof) func(at int64) bool {
	isResync := proof != nil && proof.Copy != nil
	isFirstCopy := isResync && proof.Copy.Partial && len(proof.Copy.History) == 0
	if !isResync || isFirstCopy {
		return func(int64) bool { return false }
	}
	return v.mayBeLeftOutOfImage(g)
}

// mayBeLeftOutOfImage returns a test for the bytes on devices that an image can leave out, and that no operator has given up.
func (v *Volume) mayBeLeftOutOfImage(g *geometry) func(at int64) bool {
	givenUp := v.opener.record.get().GivenUp
	return func(at int64) bool {
		d, _ := g.locate(at)
		return d.isOutside(v.store.cfg.Folder) && !slices.Contains(givenUp, d.file)
	}
}

// saver saves what a journal or a guest overwrites on such devices.
func (v *Volume) saver(g *geometry) *disk.Saver {
	return &disk.Saver{
		MayBeNewer:    v.mayBeLeftOutOfImage(g),
		Save:          func(versions []disk.Version) error { return v.save(g, ownUnrecorded, versions...) },
		SaveUnvouched: func(contradicted, others []disk.Version) error { return v.saveOwn(g, contradicted, others) },
	}
}

// keepingDisputed returns an operation that saves the result of disk.Copy.Disputed before it overwrites an extent of a copy that is in
// sync. If it cannot, both copies keep their versions until the next scrub.
func (v *Volume) keepingDisputed(extent uint32, content []byte, overwrite func(*disk.Copy) error) func(*disk.Copy) error {
	g := v.geometry
	return func(c *disk.Copy) error {
		data, at := c.Disputed(extent, content)
		if err := v.save(&g, ownDisputed, disk.Version{At: at, Data: data}); err != nil {
			return err
		}
		return overwrite(c)
	}
}

// unlessUnsaved is for a copy that is in sync. Blocks that cannot be saved stay on its list of bad ones, from which the scrubber repairs
// them later. An error would cost the VM the whole copy.
func unlessUnsaved(repair func(*disk.Copy) error) func(*disk.Copy) error {
	return func(c *disk.Copy) error {
		if err := repair(c); !errors.Is(err, errUnsaved) {
			return err
		}
		return nil
	}
}
