package campaign

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
	intentlog "holdfast/xen/disk/intentlog"
)

// This file has what the pool owes for a rotten block whose checksum a later fault of the plan makes void. Of an unreadable block the pool
// may save the other version in a file, for the operator to write back. Wrong data is judged as after the step in rot_power_cut.go. It is
// taken back only if no other copy in sync has the block, because nothing can reveal it then.

// versionsFolder, in the folder for copies, has the versions of blocks that the pool has saved.
const versionsFolder = ".differing"

// checksumIncarnation changes with each event that may void the checksums of the extents in a copy's write-intent log. A crash of the daemon
// is none.
type checksumIncarnation struct {
	boots, diskFailures int
}

func (m *machine) checksumIncarnation() checksumIncarnation {
	return checksumIncarnation{m.boots, m.diskFailures}
}

// copyRot is a block that has rotted in a copy.
type copyRot struct {
	*write
	of          *vm
	host        *machine
	incarnation checksumIncarnation // in which it did
	voided      bool                // it has lost its checksum, and the guest cannot read its good version

	unchecked bool // it has wrong data without a checksum, and another copy that was in sync then has the good version
	// nearCut says that rotAndCut is waiting for its outcome.
	nearCut, mayReachGuest, reachedGuest bool
}

// noteOpen is told of each file that a daemon opens. It takes the mutex.
func (m *machine) noteOpen(path string) {
	if filepath.Base(path) != "marks" {
		return
	}
	w, name, slots := m.w, filepath.Base(filepath.Dir(path)), unsecuredSlots(path)
	w.locked(func() {
		for _, r := range w.copyRots {
			if r.host != m || r.of.name != name || !slices.Contains(slots, r.slot) {
				continue
			}
			if r.incarnation == m.checksumIncarnation() || w.isNearCut(r) {
				continue
			}
			f := diskFile{m, w.firstDiskOf(r.of, m)}
			others := w.copyFiles(r.of, w.configs[name].InSync.Without(m.number()))
			if f.isRotten(r.slot) && slices.ContainsFunc(others, r.isIntactIn) {
				w.say("slot %d of %s has lost its checksum on %s, and another copy has it intact", r.slot, name, m.label)
				w.mark(markRotNearPowerCut)
				r.unchecked = true
				r.mayReachGuest = r.mayReachGuest || w.cannotConsultOtherCopy(r)
			} else if !r.unchecked && m.storage.UndoSilentRot(f.path, lastByte(r.slot)) {
				w.say("slot %d of %s has lost its checksum on %s, so its rot is taken back", r.slot, name, m.label)
				w.mark(markRotWithoutChecksum)
			}
			r.voided = r.voided || f.isRotten(r.slot)
		}
	})
}

// cannotConsultOtherCopy reports whether the host of a rotten block has to go on with its own version: at level ft, or while the other
// home is late.
func (w *world) cannotConsultOtherCopy(r *copyRot) bool {
	c := w.configs[r.of.name]
	answers := func(f diskFile) bool { return f.isReadable() && r.isIntactIn(f) }
	return c.Level == model.LevelFT || w.partitioned || !slices.ContainsFunc(w.copyFiles(r.of, c.Homes.Without(r.host.number())), answers)
}

// otherHomeSuspectsClone reports whether the host of a rotten block has rebooted so quickly that the other home, which kept running, does
// not talk to it yet.
func (w *world) otherHomeSuspectsClone(r *copyRot) bool {
	keptRunning := func(f diskFile) bool { return f.host.powerBackAt.Before(r.host.powerLostAt) }
	others := w.copyFiles(r.of, w.configs[r.of.name].Homes.Without(r.host.number()))
	return r.host.awaitsAdmission() && slices.ContainsFunc(others, keptRunning)
}

// demandVerdicts follows the last fault. A guest that was given wrong data without a checksum must be able to get the good version back.
func (w *world) demandVerdicts() {
	for _, r := range w.copyRots {
		_, listed := w.configs[r.of.name]
		if r.unchecked && r.reachedGuest && listed && r.of.current.required[r.write] && r.of.running() != nil {
			w.awaitWriteBack(r)
		}
	}
}

// savedVersions returns the blocks of a VM that were unreadable without a checksum, and that a host has saved, byte for byte.
func (w *world) savedVersions(v *vm) (saved []*copyRot) {
	for _, r := range w.copyRots {
		if r.of == v && r.voided && v.current.required[r.write] && slices.ContainsFunc(w.machines, r.isSavedOn) {
			saved = append(saved, r)
		}
	}
	return saved
}

func (r *copyRot) isSavedOn(m *machine) bool {
	pattern := fmt.Sprintf("%s-%s-%d-*", r.of.name, firstDisk, r.slot*slotSize)
	paths, _ := filepath.Glob(filepath.Join(m.storage.Copies(), versionsFolder, pattern)) // the pattern is valid
	return slices.ContainsFunc(paths, func(path string) bool {
		data, err := os.ReadFile(path)
		return err == nil && bytes.HasPrefix(data, r.block())
	})
}

// writeBackSaved follows an I/O error, and does what the event versions-kept says.
func (g *guest) writeBackSaved() {
	w, d := g.m.w, g.disks[0]
	for _, r := range w.savedVersions(g.vm) {
		block := r.block()
		var err error
		w.unlocked(func() {
			if err = g.connect(d); err == nil {
				err = cmp.Or(d.client.Write(int64(r.slot)*slotSize, block), d.client.Flush())
			}
			d.disconnect()
		})
		if err == nil {
			w.say("%s writes the saved version of %v back", g, r.write)
		}
	}
}

// unsecuredSlots returns the cold slots whose checksums a power cut voids, according to the write-intent log of a closed copy.
func unsecuredSlots(path string) (slots []int) {
	file, err := device.ReadOnly.Open(path, 0)
	if err != nil {
		return nil
	}
	log, err := intentlog.Open(file)
	if err != nil {
		_ = file.Close() // it was only read
		return nil       // the copy is just being created
	}
	defer log.Close()
	state, extentBytes := log.State(), int(log.Head().ExtentSectors)*disk.Sector
	for slot := range coldSlots {
		if x := uint32(slot * slotSize / extentBytes); state.Marked.Has(x) && (!state.Clean || state.Blind.Has(x)) {
			slots = append(slots, slot)
		}
	}
	return slots
}
