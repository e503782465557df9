package disk

import (
	"os"
	"path/filepath"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/disk/intentlog"
)

// A forced start makes a new copy out of an old one, because its write intent is about a former partner. The data stays as it is,
// and so do its checksums and bad blocks.

// inherit returns the state with which the log of such a copy begins, or nil if the old copy's checksums do not count.
func (p Place) inherit(old *intentlog.Log, want *intentlog.Head) *intentlog.State {
	found, state := old.Head(), old.State()
	sameShape := slices.Equal(found.Sizes(), want.Sizes()) && found.Extents == want.Extents
	if !p.InSync || !sameShape || state.Lost || p.writtenSinceClose(&state) {
		return nil
	}
	if p.passOnHoles(&found, want.Made) != nil { // the copy must also open on a full file system
		return nil
	}
	all := model.NewBitmap(int(want.Extents))
	all.Fill(int(want.Extents))
	return &intentlog.State{Marked: all, Clean: true, Blind: unreliableExtents(&state), Opening: state.Opening}
}

// writtenSinceClose reports whether a file shows a write from dom0, such as that of fsck. An old copy need not have a Baseline.
func (p Place) writtenSinceClose(state *intentlog.State) bool {
	log, err := os.Stat(filepath.Join(p.Folder, intentLogFile))
	if closed := state.Clean && state.Blind.Len() == 0; err != nil || !closed {
		return false
	}
	return slices.ContainsFunc(p.Disks, func(d Disk) bool {
		file, err := os.Stat(p.path(&d))
		return err == nil && file.Mode().IsRegular() && file.ModTime().After(log.ModTime())
	})
}

// passOnHoles makes the bad block list of a copy that of another generation.
func (p Place) passOnHoles(from *intentlog.Head, to model.Gen) error {
	var h holes
	if err := h.load(p, from, false); err != nil || len(h.of) == 0 {
		return err
	}
	return writeDurably(h.files, h.path, storedHoles{to, h.of})
}
