package volume

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/layout"
	"holdfast/xen/hypervisor"
)

// The space that growth adds to a guest's own device is zeroed, so that it needs no resync and shows nothing of deleted volumes.
// But if the device had that space while the VM was off, resize2fs or a larger image may have filled it. It is then kept, and resynced.

// addedSpacePermit asks the gate whether that space may be zeroed.
func addedSpacePermit(offline bool) mirror.Permit {
	permit, _ := mirror.Gate(&model.Proof{Added: true, Offline: offline})
	return permit
}

// presentSizes calls visit for each of the guest's own devices, with the size that its disk has in a copy with the given sizes.
func presentSizes(p disk.Place, sizes []int64, visit func(d disk.Disk, present int64)) {
	for age, i := range layout.ByAge(p.Parts) {
		if age < len(sizes) && p.Disks[i].Path != "" {
			d := p.Disks[i]
			d.Path = devicesOf(p).Resolve(d.File, d.Path)
			visit(d, sizes[age])
		}
	}
}

// hasSpare reports whether a device may be larger than its disk in a copy with the given sizes.
func hasSpare(p disk.Place, sizes []int64) (spare bool) {
	presentSizes(p, sizes, func(d disk.Disk, present int64) {
		size, err := device.SizeOf(d.Path)
		spare = spare || err != nil || size > present
	})
	return spare
}

// addedData returns a device that has data in the space by which a copy with the given sizes is to grow, or "".
func addedData(p disk.Place, sizes []int64) (path string, err error) {
	presentSizes(p, sizes, func(d disk.Disk, present int64) {
		if p.Extensible != nil && p.Extensible(d.Path) {
			if size, err := device.SizeOf(d.Path); err == nil { // what the file is yet to get is blank
				d.Size = min(d.Size, size)
			}
		}
		blank, failure := isBlank(d.Path, present, d.Size)
		if err = errors.Join(err, failure); !blank {
			path = d.Path
		}
	})
	return path, err
}

func isBlank(path string, from, to int64) (bool, error) {
	f, err := os.Open(path)
	if err != nil {
		return false, err
	}
	defer f.Close()
	b := make([]byte, 1<<20)
	for ; from < to; from += int64(len(b)) {
		part := b[:min(int64(len(b)), to-from)]
		if _, err := f.ReadAt(part, from); errors.Is(err, io.EOF) {
			return false, fmt.Errorf("%s: %w", path, device.ErrSize)
		} else if err != nil || !device.IsBlank(part) {
			return false, err
		}
	}
	return true, nil
}

// refuseAddedData returns an error if the resync after a growth would overwrite data on a device of the secondary.
func refuseAddedData(p disk.Place, sizes []int64) error {
	path, err := addedData(p, sizes)
	if err != nil || path == "" {
		return err
	}
	return fmt.Errorf("%s has data in the added space, which may have been written while the VM was off. "+
		"To keep it, migrate the VM to that host and grow it there. To discard it, fill that space with zeros", path)
}

// beforeGrowth decides about the added space of a copy that is about to be opened, and updates the record that is to be stored.
func (o *opener) beforeGrowth(f *finding, r *role) error {
	if !f.Exists || f.head == nil {
		// Without metadata there is no baseline, so nothing says that the VM has not been off since its device became larger.
		// Only a device that is new to a secondary cannot have been filled for the VM.
		if r.Primary == r.self || f.known {
			f.record.Spare = hasSpare(o.place, r.head.Sizes())
		}
		return nil
	}
	record, sizes := f.record, f.head.Sizes()
	record.Spare = (record.Spare || r.Off || exists(o.baselinePath)) && hasSpare(o.place, sizes)
	if slices.Equal(sizes, r.head.Sizes()) || f.head.Size > r.head.Size {
		return nil
	}
	// Metadata that was restored from an image may be older than the device, whose added space the guest has used since.
	// The engine does not say that of a recovery copy, but no disk grows while it has one, so such a copy only ever repeats a growth.
	_, state, err := o.place.ReadIntentLog()
	mayBeRestored := o.place.Stale || o.place.Chosen || state.Lost || err != nil || r.Recovery == r.self
	allowZeroing(&o.place, addedSpacePermit(record.Spare || mayBeRestored))
	o.env.Failed("store the definition beside the copy", o.access.WriteFile(filepath.Join(o.place.Folder, definitionFile), []byte(r.definition)))
	if !record.Spare || r.Primary == r.self {
		return nil
	}
	path, err := addedData(o.place, sizes)
	if path != "" && err == nil && !record.Private { // this host missed the question, and now has data that the primary lacks
		record.CopyRecord = *record.Branched(model.Branch{Gen: r.Gen, ID: rand.Uint64()})
	}
	return err
}

// largerDefinition returns the definition for which the copy has grown, if the pool has smaller disks: an override can make a growth void.
func (o *opener) largerDefinition(r *role) *hypervisor.Definition {
	f, err := o.inspect(r)
	if err != nil || f.OtherVM || f.head == nil || f.head.Extents <= r.head.Extents {
		return nil
	}
	var larger hypervisor.Definition
	text, err := os.ReadFile(filepath.Join(o.place.Folder, definitionFile))
	if err != nil || json.Unmarshal(text, &larger) != nil || larger.Disks == nil {
		return nil
	}
	return &larger
}
