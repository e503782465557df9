package campaign

import (
	"path/filepath"
	"slices"

	"holdfast/engine/model"
)

// This file has what the pool owes for a guest's own device, if an image takes back its checksums and its record but not its data.

// mirroredVolume is a guest's own device at a time when it was in sync with another copy.
type mirroredVolume struct {
	path, vm string
	had      writes
}

func (w *world) mirroredVolumes(m *machine) (volumes []mirroredVolume) {
	for path, name := range m.volumes {
		if inSync := w.configs[name].InSync; inSync.Has(m.number()) && inSync != model.Nodes(m.number()) {
			volumes = append(volumes, mirroredVolume{path, name, w.inFile(m, path)})
		}
	}
	return volumes
}

// inFile returns the history of the writes in one file of a machine.
func (w *world) inFile(m *machine, file string) writes {
	return w.onDisks([]*machine{m}, func(m *machine, path string) ([]byte, error) {
		if path != file {
			return nil, nil
		}
		return allFiles(m, path)
	})
}

// giveUpContradictedWrites releases the pool from keeping the writes that such a device has got since the image, if no other machine
// has them and the restored checksums contradict them. That is exactly what corruption looks like, and the pool has to repair it from
// the other copy. A checksum in an extent of the restored write-intent log is only a hint, so a write there must still be kept.
func (w *world) giveUpContradictedWrites(m *machine) {
	w.quiesce()
	others := slices.DeleteFunc(slices.Clone(w.machines), func(other *machine) bool { return other == m })
	elsewhere := w.onDisks(others, allFiles)
	for _, volume := range m.image.mirrored {
		if m.volumes[volume.path] != volume.vm {
			continue
		}
		unsecured := unsecuredSlots(filepath.Join(m.storage.Copies(), volume.vm, "marks"), diskSlots)
		for _, x := range w.inFile(m, volume.path).without(volume.had) {
			contradicted := x.disk == firstDisk && x.slot < diskSlots && !slices.Contains(unsecured, x.slot)
			if contradicted && !elsewhere[x] {
				x.destroyed = true
				w.say("the restored checksums of %s contradict %v, which no other machine has", m.label, x)
			}
		}
	}
}
