package campaign

import (
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/todo"
)

// This file has the steps that restore a host from an image of its system disk.

// imageAge is how long a host has to run with quorum after its image was taken, for a restore to be detected. See docs/limits.md.
const imageAge = 12 * time.Second

// countTime is how long the copies of a VM may take to count a write. Before that, an image cannot be told from a power cut.
const countTime = 2 * time.Second

// systemImage describes the image that package storage keeps.
type systemImage struct {
	taken   time.Time
	foreign map[string][]byte
	configs map[string]pool.Config
}

func (w *world) saveImage(m *machine) error {
	w.quiesce()
	m.image = &systemImage{time.Now(), maps.Clone(m.foreign), maps.Clone(w.configs)}
	return m.storage.Save()
}

// revert switches a machine off and restores its system disk. The folder for copies may be on that disk.
func (w *world) revert(m *machine, withCopies bool) error {
	if m.image == nil {
		return errors.New("there is no image")
	}
	m.reverted, m.revertedTo = true, m.image.taken
	m.powerOff(unsynced["keep"])
	m.forgetHistory()
	for m.process != nil {
		w.changed.Wait()
	}
	if err := m.storage.Restore(false); err != nil || !withCopies {
		return err
	}
	return w.destroy(m, m.storage.Copies(), func() error {
		for path, content := range m.image.foreign {
			if isBelow(path, m.storage.Copies()) && m.foreign[path] != nil {
				m.foreign[path] = content
			}
		}
		maps.DeleteFunc(m.foreign, func(path string, _ []byte) bool {
			return isBelow(path, m.storage.Copies()) && m.image.foreign[path] == nil
		})
		return m.storage.RestoreCopiesFolder()
	})
}

// restoreImage is revert as the manual has it: the image is old enough, and the host starts while all other members run.
func (w *world) restoreImage(m *machine, withCopies bool) error {
	if m.image == nil {
		return errors.New("there is no image")
	}
	w.settle()
	undisturbedSince := slices.MaxFunc([]time.Time{m.image.taken, w.joinedAt.Add(detectionTime)}, time.Time.Compare)
	w.sleep(max(time.Until(undisturbedSince.Add(imageAge)), time.Millisecond))
	if !w.calm(time.Now()) || !w.belongs(m) || !w.status(m).GetRedundant() {
		return errors.New("the pool is not redundant")
	}
	err := w.revert(m, withCopies)
	for name := range w.vms { // their volumes may have other owners by now
		m.removeGuestConfig(name)
	}
	m.powerOn()
	w.unsettle(2 * detectionTime)
	w.sleep(detectionTime)
	return err
}

// restoreUnnoticed cuts the power of all machines, and starts one from its image. It may regain quorum before it meets a member that
// remembers its newer state, and cannot know then that its copies are old. So a VM may boot from them, as after an override. The newer
// writes must be kept all the same, and a to-do must say so.
func (w *world) restoreUnnoticed(m *machine, withCopies, withVolumes bool) error {
	if m.image == nil {
		return errors.New("there is no image")
	}
	w.sleep(max(time.Until(m.image.taken.Add(countTime)), time.Millisecond))
	w.loseSite(m)
	if err := w.revert(m, withCopies); err != nil {
		return err
	}
	if withVolumes {
		err := w.destroy(m, m.folder, func() error {
			maps.Copy(m.foreign, m.image.foreign)
			return m.storage.Restore(true)
		})
		if err != nil {
			return err
		}
	}
	if withCopies {
		w.noteUnrecorded(m)
	}
	for name, c := range w.configs {
		if withCopies && !withVolumes && c.Homes.Has(m.number()) {
			v := w.vm(name)
			v.oldChecksumsOn, v.chosenSince, v.withoutChecksums = m, nil, span{m.image.taken, time.Now()}
		}
	}
	w.allowSplit()
	m.powerOn()
	return nil
}

// noteUnrecorded finds the writes that only a restored machine has. Its volumes may be newer than the records in its folder for copies,
// and the pool cannot tell such a write from one that the power cut has interrupted.
func (w *world) noteUnrecorded(m *machine) {
	w.quiesce()
	others := slices.DeleteFunc(slices.Clone(w.machines), func(other *machine) bool { return other == m })
	for _, x := range w.onDisks([]*machine{m}, durableData).without(w.onDisks(others, durableData)) {
		x.unrecorded = true
	}
}

// newerThanChecksums returns the writes that such a restore has made unreadable, while a VM runs from that host's volume alone.
func (w *world) newerThanChecksums(v *vm) []*write {
	m := v.oldChecksumsOn
	givenUp := v.chosenSince != nil && v.chosenSince != m
	if m == nil || m != v.origin || givenUp || w.configs[v.name].InSync != model.Nodes(m.number()) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(w.all), func(x *write) bool { return x.vm != v || !v.withoutChecksums.has(w.began.Add(x.at)) })
}

// hasLostBlock reports whether such a restore has left a VM with a block that both its hosts report as unreadable, while another
// copy is kept, or an operator has chosen the restored one. At level none, its only host has to report it. A guest of a plan repeats its
// read for ever, which is no matter of redundancy.
func (w *world) hasLostBlock(s *v1.StatusResponse, v *v1.VM) bool {
	reportedBy := func(host string) bool {
		return slices.ContainsFunc(s.ToDoItems, func(item *v1.ToDo) bool {
			return todo.Is(item, todo.CorruptSectors) && item.Vm == v.Name && item.Member == host
		})
	}
	known := w.vm(v.Name)
	keptOrGivenUp := len(v.DivergedOn) > 0 || known.chosenSince == known.oldChecksumsOn
	noOtherCopyHelps := v.Level == "none" || keptOrGivenUp && reportedBy(v.OtherCopy)
	return known.oldChecksumsOn != nil && reportedBy(v.RunsOn) && noOtherCopyHelps
}

// corruptSuffix ends the name of a saved version that contradicted its checksum.
const corruptSuffix = ".corrupt"

// savedUnrecorded returns those of these writes that are saved as a version of their block, in a file whose name has a suffix.
func (w *world) savedUnrecorded(suffix string) writes {
	saved := w.onDisks(w.machines, func(m *machine, path string) ([]byte, error) {
		if !isBelow(path, filepath.Join(m.storage.Copies(), versionsFolder)) || !strings.HasSuffix(strings.TrimSuffix(path, ".tar.gz"), suffix) {
			return nil, nil
		}
		return allFiles(m, path)
	})
	saved.keepOnly(func(x *write) bool { return x.unrecorded })
	return saved
}
