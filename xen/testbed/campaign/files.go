package campaign

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

// This file has the foreign files, which belong to no VM, and the steps that look at single files.

// fill writes a foreign file. It has data between its blocks, so that a discard shows too.
func (w *world) fill(m *machine, file string) error {
	path := m.path(file)
	image, _ := w.newImage("the owner of "+filepath.Base(path), firstDisk)
	for slot := range slices.Chunk(image, slotSize) {
		copy(slot[blockSize:], bytes.Repeat([]byte{'f'}, slotSize))
	}
	if err := w.writeImage(m, path, image); err != nil {
		return err
	}
	m.foreign[path] = image
	return nil
}

// reuse is fill for a file that is new, or that the pool has handed back.
func (w *world) reuse(m *machine, file string) error {
	if err := w.awaitFree(m, m.path(file)); err != nil {
		return err
	}
	return w.fill(m, file)
}

// checkForeignFiles demands that each is where its owner has put it, with every byte.
func (w *world) checkForeignFiles() {
	for _, m := range w.machines {
		for _, path := range slices.Sorted(maps.Keys(m.foreign)) {
			if data, err := os.ReadFile(path); err != nil {
				w.violate(RuleLost, "the foreign file %s was deleted or renamed", path)
			} else if !bytes.Equal(data, m.foreign[path]) {
				w.violate(RuleLost, "the foreign file %s was overwritten", path)
			}
		}
	}
}

func (w *world) writesIn(path string) (writes, error) {
	data, err := os.ReadFile(path)
	found := writes{}
	w.scan(data, found)
	return found, err
}

// demandFile fails the run unless a file exists.
func (w *world) demandFile(m *machine, file string) {
	if _, err := os.Stat(m.path(file)); err != nil {
		w.violate(RuleLost, "%s of %s is gone", file, m.label)
	}
}

// demandOnly fails the run if a guest of another VM has written to a file.
func (w *world) demandOnly(name string, m *machine, file string) error {
	found, err := w.writesIn(m.path(file))
	for _, x := range found.without(nil) {
		if x.vm != nil && x.vm.name != name {
			w.violate(RuleLost, "%s of %s has %v", file, m.label, x)
		}
	}
	return err
}

// listFiles traces a machine's files, and whose writes they have.
func (w *world) listFiles(m *machine) {
	w.quiesce()
	m.walk(func(path string) error {
		found, err := w.writesIn(path)
		writers := map[string]int{}
		for x := range found {
			writers[x.by]++
		}
		if len(writers) > 0 {
			w.say("  file %s: %v", path, writers)
		}
		return err
	})
}
