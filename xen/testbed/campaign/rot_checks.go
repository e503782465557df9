package campaign

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/todo"
)

// This file checks that a block which has rotted on one host is not lost while another host has it.

// rottedBlock is a block of a VM or a snapshot that has gone bad on some host, with all files from which the pool could get it.
type rottedBlock struct {
	*write
	of    string
	files []diskFile
}

func (b rottedBlock) isLost() bool { return !slices.ContainsFunc(b.files, b.isIntactIn) }

func (b rottedBlock) undo() {
	for _, f := range b.files {
		f.host.storage.UndoRot(f.path, lastByte(b.slot))
	}
}

// listedVMs returns those that the pool has, in the order of their names.
func (w *world) listedVMs() (vms []*vm) {
	for _, name := range slices.Sorted(maps.Keys(w.configs)) {
		vms = append(vms, w.vm(name))
	}
	return vms
}

// rottedBlocks returns those that the pool still has to keep.
func (w *world) rottedBlocks() (blocks []rottedBlock) {
	if !w.hasRotted {
		return nil
	}
	for _, v := range w.listedVMs() {
		files := w.copyFiles(v, w.members)
		snapshots := w.snapshotsNamed(v.name, "")
		for _, s := range snapshots {
			files = append(files, w.snapshotImages(s, w.members)...)
		}
		for _, x := range v.current.rotted {
			if v.current.required[x] && !x.destroyed && len(v.current.replacements) == 0 && !v.awaitsFirstGuest() {
				blocks = append(blocks, rottedBlock{x, v.name, files})
			}
		}
		for _, s := range snapshots {
			for _, x := range s.rotted {
				if !s.destroyed && !s.mayBeGone() {
					blocks = append(blocks, rottedBlock{x, s.String(), files})
				}
			}
		}
	}
	return blocks
}

// awaitsFirstGuest reports whether the pool has lost the VM, and may have been given other data under its name that no guest has read yet.
// The files of that name are then those of another VM.
func (v *vm) awaitsFirstGuest() bool {
	hasReadSince := func(g *guest) bool { return g.data != nil && !g.started.Before(v.unlisted) }
	return len(v.offers) > 0 && !v.unlisted.IsZero() && !slices.ContainsFunc(v.guests, hasReadSince)
}

// checkRotted demands that some member still has each of them intact. No daemon must be at work.
func (w *world) checkRotted() {
	for _, b := range w.rottedBlocks() {
		if b.isLost() && !w.isSavedForGuest(b.write) {
			w.violate(RuleLost, "%s has lost %v, which was intact on one host when it rotted on another", b.of, b.write)
		}
	}
}

// undoFatalRot follows a step that has destroyed files. Where those had the last intact block, its damage turns out to be transient.
func (w *world) undoFatalRot() {
	for _, b := range w.rottedBlocks() {
		if b.isLost() {
			b.undo()
		}
	}
}

// hasRotInSync reports whether a copy that counts as in sync has a bad block on one of some hosts.
func (w *world) hasRotInSync(hosts model.NodeSet) bool {
	return w.hasRotted && slices.ContainsFunc(w.listedVMs(), func(v *vm) bool {
		return slices.ContainsFunc(w.copyFiles(v, w.configs[v.name].InSync&hosts), diskFile.hasRot)
	})
}

// isReadable reports whether a daemon runs on the file's host, and its disks answer reads.
func (f diskFile) isReadable() bool {
	return f.host.serving() && f.host.health.FailReads == 0 && !f.host.health.Hang
}

// awaitsUnavailableBlock reports whether a running VM has a block that no daemon could supply at present, and a to-do about that. Its
// guest then stalls with or without a further failure.
func (w *world) awaitsUnavailableBlock() bool {
	return slices.ContainsFunc(w.rottedBlocks(), func(b rottedBlock) bool {
		supplies := func(f diskFile) bool { return f.isReadable() && b.isIntactIn(f) }
		if w.vms[b.of] == nil || b.isLost() || slices.ContainsFunc(b.files, supplies) {
			return false
		}
		return w.poll(detectionTime, func() bool { return w.reportedDamage() != "" })
	})
}

// checkUndoIsIntact demands that some host has each block of the snapshot in which a replacement has kept a VM's disks.
// As in checkRotted, a saved version counts if the guest may have been left with the bad one.
func (w *world) checkUndoIsIntact(r *replacement) {
	s := w.snapshotOf(r.op)
	if !w.hasRotted || s == nil || s.destroyed || s.mayBeGone() {
		return
	}
	for _, x := range s.state[firstDisk] {
		if x != nil && !slices.ContainsFunc(w.snapshotImages(s, w.members), x.isIntactIn) && !w.isSavedForGuest(x) {
			w.violate(RuleLost, "%v went on, although no host has %v intact in %v", r.op, x, s)
		}
	}
}

// askToRead has a VM's guest read its cold data before its next write.
func (w *world) askToRead(v *vm) error {
	g := v.running()
	if g == nil {
		return errors.New("no guest runs")
	}
	g.hasToRead = true
	return nil
}

// readColdData repeats a read that fails, so the guest does not answer until the pool has found each block.
func (g *guest) readColdData() bool {
	d, block := g.disks[0], make([]byte, blockSize)
	for slot, x := range d.slots[:coldSlots] {
		if !g.request(d, func(c diskClient) error { return c.Read(int64(slot)*slotSize, block) }) {
			return false
		}
		if x != nil && !g.checkIntact(x, block) {
			g.writeBackSaved()
			return true // it reads again after its next write
		}
	}
	g.hasToRead = false
	return true
}

// demandRepairs ends all faults of a plan in which blocks have rotted. The scrub then has to repair those that it covers, and every
// guest has to be able to read its data.
func (w *world) demandRepairs() {
	if !w.hasRotted {
		return
	}
	w.finishCommands()
	w.heal()
	w.demandVerdicts()
	var unrepaired string
	scrubbed := w.poll(stuckTime, func() bool {
		w.quiesce()
		for _, v := range w.listedVMs() {
			if len(w.savedVersions(v)) > 0 {
				_ = w.askToRead(v) // a guest that does not run yet reads when it boots
			}
		}
		unrepaired = w.missedByScrub()
		return unrepaired == ""
	})
	w.demandReads()
	if !scrubbed {
		w.showStatus(w.machines...)
		w.violate(RuleStuck, "%v after the faults ended, %s", stuckTime, unrepaired)
	}
}

// demandReads demands that each running guest can read its cold data.
func (w *world) demandReads() {
	for _, v := range w.listedVMs() {
		hasRead := func() bool { return v.running() == nil || v.running().data != nil && !v.running().hasToRead }
		if w.askToRead(v) == nil && !w.poll(stuckTime, hasRead) {
			w.showStatus(w.machines...)
			w.violate(RuleLost, "%v after the faults ended, %s cannot read data that a host had intact", stuckTime, v.name)
		}
	}
}

// demandNoKnownDamage follows converge, which accepts a to-do about bad blocks, even for a guest that cannot boot because of them.
// Some host has each block intact, so the pool needs no operator.
func (w *world) demandNoKnownDamage() {
	if !w.hasRotted {
		return
	}
	w.demandReads()
	var damage string
	repaired := w.poll(stuckTime, func() bool {
		damage = w.reportedDamage()
		return damage == ""
	})
	if !repaired {
		w.showStatus(w.machines...)
		w.violate(RuleStuck, "%v after the faults ended, a to-do still says: %s", stuckTime, damage)
	}
}

// reportedDamage returns the text of a to-do about bad blocks in an in-sync copy of a running VM, or "".
func (w *world) reportedDamage() string {
	asked := w.next(func(m *machine) bool { return m.serving() && w.belongs(m) })
	for _, item := range w.status(asked).GetToDoItems() {
		host := w.named(item.Member)
		inSync := host != nil && w.configs[item.Vm].InSync.Has(host.number())
		if todo.Is(item, todo.CorruptSectors) && inSync && w.vm(item.Vm).running() != nil {
			return item.Text
		}
	}
	return ""
}

// missedByScrub describes a file with a bad block that the scrub should have repaired, or returns "".
func (w *world) missedByScrub() string {
	if slices.ContainsFunc(w.machines, func(m *machine) bool { return !m.witness && m.process != nil && !m.process.scrubs }) {
		return ""
	}
	var files []diskFile
	for _, v := range w.listedVMs() {
		c := w.configs[v.name]
		if v.running() != nil {
			files = append(files, w.copyFiles(v, c.InSync)...)
			if !w.mustLeaveRecoveryCopy(v) {
				files = append(files, w.copyFiles(v, model.NodeSet(0).With(c.Recovery))...)
			}
		}
		for _, s := range w.snapshotsNamed(v.name, "") {
			if w.isListed(s) {
				files = append(files, w.snapshotImages(s, c.Homes)...)
			}
		}
	}
	if i := slices.IndexFunc(files, diskFile.hasRot); i >= 0 {
		return fmt.Sprintf("the scrub has not repaired %s", files[i].path)
	}
	return ""
}

// mustLeaveRecoveryCopy reports whether a to-do says why the scrub must not write to a VM's recovery copy. Either that is kept unchanged
// after a split brain, or its device has no identity and is not recognized, so that it may be somebody else's disk.
func (w *world) mustLeaveRecoveryCopy(v *vm) bool {
	return slices.ContainsFunc(w.machines, func(m *machine) bool {
		explains := func(item *v1.ToDo) bool {
			forbidsWrites := todo.Is(item, todo.SplitBrain) || m.anonymous && todo.Is(item, todo.DeviceUnrecognized)
			return forbidsWrites && item.Vm == v.name && item.Member == m.name()
		}
		hasCopy := w.belongs(m) && m.number() == w.configs[v.name].Recovery
		return hasCopy && slices.ContainsFunc(w.status(m).GetToDoItems(), explains)
	})
}
