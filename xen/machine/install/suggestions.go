package install

import (
	"cmp"
	"slices"

	"holdfast/xen/machine/storage"
)

// available returns the disks that can be chosen and that match, the smallest first.
func (q *interview) available(matches func(storage.Disk) bool) (disks []storage.Disk) {
	bySize := func(a, b storage.Disk) int { return cmp.Compare(a.Bytes, b.Bytes) }
	for _, d := range slices.SortedStableFunc(slices.Values(q.disks), bySize) {
		if d.Unavailable == "" && matches(d) {
			disks = append(disks, d)
		}
	}
	return disks
}

func diskNames(disks []storage.Disk) (names []string) {
	for _, d := range disks {
		names = append(names, d.Name())
	}
	return names
}

// blankSets returns the names of the blank disks of each size, the smallest first, without those that are taken.
func (q *interview) blankSets(taken []string) (sets [][]string) {
	blank := q.available(func(d storage.Disk) bool { return d.Blank() && !slices.Contains(taken, d.Name()) })
	for i, d := range blank {
		if i == 0 || d.Bytes != blank[i-1].Bytes {
			sets = append(sets, nil)
		}
		last := len(sets) - 1
		sets[last] = append(sets[last], d.Name())
	}
	return sets
}

func (q *interview) fits(choice storage.Choice, withCopies bool) bool {
	_, err := q.machine.planDisks(q.disks, choice, withCopies)
	return err == nil
}

// suggestSystem returns the disks of an earlier installation, or else the smallest blank ones that are large enough.
func (q *interview) suggestSystem() []string {
	if old := q.available(storage.Disk.HasSystem); len(old) > 0 {
		return diskNames(old)
	}
	for _, set := range q.blankSets(nil) {
		if len(set) >= 2 {
			mirror := storage.Choice{System: set[:2]}
			leavesRoomForCopies := !q.isHost() || len(q.suggestCopies(mirror)) > 0
			if q.fits(mirror, false) && leavesRoomForCopies {
				return mirror.System
			}
		}
		if q.fits(storage.Choice{System: set[:1]}, false) {
			return set[:1]
		}
	}
	return nil
}

// keptCopies returns the disks that have copies which a choice does not destroy.
func (q *interview) keptCopies(choice storage.Choice) []string {
	return diskNames(q.available(func(d storage.Disk) bool { return d.HasCopies() && !slices.Contains(choice.Destroy, d.Name()) }))
}

// suggestCopies returns the disks that have the copies, or else the largest blank ones, or else the system disks if they have room.
func (q *interview) suggestCopies(choice storage.Choice) []string {
	if kept := q.keptCopies(choice); len(kept) > 0 {
		return kept
	}
	var candidates [][]string
	for _, set := range slices.Backward(q.blankSets(choice.System)) {
		candidates = append(candidates, set, set[:1])
	}
	for _, choice.Copies = range append(candidates, choice.System) {
		if q.fits(choice, true) {
			return choice.Copies
		}
	}
	return nil
}
