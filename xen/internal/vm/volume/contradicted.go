package volume

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/layout"
	"holdfast/xen/internal/core/events"
)

// A repair or a resync saves each readable block that contradicts its checksum before it overwrites it, because the checksum may be what
// is outdated (R11). Nearly always the block has merely gone bad, so the files raise no to-do.

const (
	// corruptSuffix ends the name of such a file.
	corruptSuffix = ".corrupt"
	// corruptEventInterval is the least time between two events about them.
	corruptEventInterval = time.Minute
)

// errUnsaved is wrapped when blocks were not overwritten because they could not be saved.
var errUnsaved = errors.New("save the blocks that would be overwritten")

// saveContradicted takes the result of disk.Copy.Contradicted. After an error, the blocks must not be overwritten. It is not for the loop.
func (v *Volume) saveContradicted(g *geometry, versions []disk.Version) error {
	return v.saveOverwritten(g, versions, corruptSuffix, events.BadBlocksSaved, &v.kept.saidCorruptAt)
}

// saveOverwritten saves versions, and reports that with an event. The loop keeps the time of the last such event in saidAt.
func (v *Volume) saveOverwritten(g *geometry, versions []disk.Version, suffix string, event *events.Kind, saidAt *time.Time) error {
	if len(versions) == 0 {
		return nil
	}
	where, path, err := v.saveWithoutToDo(g, versions, suffix)
	if err != nil {
		return fmt.Errorf("%w: %w", errUnsaved, err)
	}
	v.node.Soon(func() {
		if time.Since(*saidAt) >= corruptEventInterval {
			*saidAt = time.Now()
			v.env.Say(event, where, path)
		}
	})
	return nil
}

// saveBeforeOverwrite is saveContradicted for the arguments of disk.Copy.Contradicted.
func (v *Volume) saveBeforeOverwrite(g *geometry, c *disk.Copy, at int64, size int, replacement []byte) error {
	versions, err := c.Contradicted(at, size, replacement)
	if err != nil {
		return err
	}
	return v.saveContradicted(g, versions)
}

// mayBeRestored reports whether the target of a resync may have come from an image without anybody noticing. Its host could have written
// alone only with the consent of a quorum, so a voter would remember that. One that returns during the resync may be that voter,
// so the doubt lasts until the copy is in sync.
func (v *Volume) mayBeRestored(proof *model.Proof) bool {
	if proof == nil || proof.InSync {
		return false
	}
	if heard, _ := v.node.Reach(); !(v.node.Voters() &^ heard).Empty() {
		v.kept.missedVoter = true
	}
	return v.kept.missedVoter
}

// saveWithDoubtful is saveBeforeOverwrite for such a target. On a device that the image did not include, a block that looks like an
// interrupted write may be the only version of a later one.
func (v *Volume) saveWithDoubtful(g *geometry, c *disk.Copy, at int64, size int, replacement []byte) error {
	if err := v.saveBeforeOverwrite(g, c, at, size, replacement); err != nil {
		return err
	}
	versions, err := c.Doubtful(at, size, replacement)
	if err != nil {
		return err
	}
	versions = slices.DeleteFunc(versions, func(block disk.Version) bool { return !g.isOutside(v.store.cfg.Folder, block.At) })
	return v.saveOverwritten(g, versions, interruptedSuffix, events.DoubtOverwritten, &v.kept.saidDoubtfulAt)
}

// mayUndoWrite reports whether a repair could give the guest old data in place of an acknowledged write. An outdated copy or a snapshot
// matches an outdated checksum too, so without another copy in sync only the kind of difference tells damage from a write.
func (s *scrubber) mayUndoWrite(block disk.BadBlock, present disk.Version, replacement []byte) bool {
	self := s.v.node.Self()
	isAlone := s.inSync.Has(self) && (s.inSync & s.others).Empty()
	if !isAlone || !s.geometry.isOutside(s.v.store.cfg.Folder, present.At) {
		return false
	}
	repaired := slices.Clone(replacement)
	for i := range len(repaired) / disk.Sector {
		if block.Written>>i&1 != 0 {
			copy(repaired[i*disk.Sector:][:disk.Sector], present.Data[i*disk.Sector:])
		}
	}
	return !bytes.Equal(repaired, present.Data) && !looksDamaged(disk.Doubt{Version: present, Other: repaired})
}

// isOutside reports whether a byte of the copy is on a device outside the folder with its checksums, which an image can restore without it.
func (g *geometry) isOutside(folder string, at int64) bool {
	return slices.ContainsFunc(g.parts, func(p layout.Part) bool {
		if at < p.At || at >= p.At+p.Size || p.Disk >= len(g.disks) {
			return false
		}
		device := g.disks[p.Disk].Own
		return device != "" && !strings.HasPrefix(device, filepath.Clean(folder)+"/")
	})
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
