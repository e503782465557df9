package campaign

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
)

// This file has the steps that name any file of a host, and not only a volume that is free.

// path returns the path of a plan's FILE, in which "--" stands for a slash.
func (m *machine) path(file string) string {
	file = strings.ReplaceAll(file, "--", "/")
	if strings.HasPrefix(file, "copies/") {
		return filepath.Join(m.folder, file)
	}
	return m.volume(file)
}

// writeImage creates or overwrites a file with a new disk image.
func (w *world) writeImage(m *machine, path, by string) (writes, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}
	image, content := w.newImage(by, "xvda")
	return content, w.destroy(m, path, func() error { return m.storage.Overwrite(path, image, 0) })
}

// writeGuestConfig writes VM.cfg for a guest with one disk.
func (m *machine) writeGuestConfig(name, path string) error {
	config := fmt.Sprintf("name = '%s'\ntype = 'pvh'\nmemory = 1\nvif = [ 'bridge=xenbr0' ]\ndisk = [ '%s,raw,xvda,rw' ]\n", name, path)
	return os.WriteFile(filepath.Join(m.storage.State(), name+".cfg"), []byte(config), 0o600)
}

// fill writes data that belong to no VM, and must be kept.
func (w *world) fill(m *machine, file string) error {
	content, err := w.writeImage(m, m.path(file), "the owner of "+file)
	if err == nil {
		maps.Copy(w.newDataset().kept, content)
	}
	return err
}

// defineAt is like define, for any file.
func (w *world) defineAt(name string, m *machine, file string) error {
	v, path := w.vm(name), m.path(file)
	content, err := w.writeImage(m, path, "the image of "+name)
	if err != nil {
		return err
	}
	o := w.offer(v, content, false)
	o.volume, o.host, v.origin, m.volumes[path] = path, m, m, name
	maps.Copy(o.kept, content)
	return m.writeGuestConfig(name, path)
}

// use writes VM.cfg for a file as it is.
func (w *world) use(name string, m *machine, file string) error {
	v, path := w.vm(name), m.path(file)
	content, err := w.writesIn(path)
	if err != nil {
		return err
	}
	o := w.offer(v, content, false)
	o.volume, o.host, v.origin = path, m, m
	return m.writeGuestConfig(name, path)
}

func (w *world) writesIn(path string) (writes, error) {
	data, err := os.ReadFile(path)
	found := writes{}
	w.scan(data, found)
	return found, err
}

// swap exchanges the names of two devices, as a boot may do with /dev/sdb and /dev/sdc.
func (w *world) swap(m *machine, file, otherFile string) error {
	if !m.off {
		return errors.New("the machine is on")
	}
	w.quiesce()
	one, other := m.path(file), m.path(otherFile)
	return errors.Join(os.Rename(one, one+"~"), os.Rename(other, one), os.Rename(one+"~", other))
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
		if vm, _, byGuest := strings.Cut(x.by, " on "); byGuest && vm != name {
			w.violate(RuleLost, "%s of %s has %v", file, m.label, x)
		}
	}
	return err
}

// listFiles traces a machine's files, and whose writes they have.
func (w *world) listFiles(m *machine) error {
	w.quiesce()
	return filepath.WalkDir(m.folder, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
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

// saveImage takes an image of a machine's system disk.
func (w *world) saveImage(m *machine) error {
	w.quiesce()
	return m.storage.Save()
}

// revert switches a machine off and restores its system disk from the image. The folder for copies may be on that disk.
func (w *world) revert(m *machine, withCopies bool) error {
	m.powerOff(unsynced["keep"])
	for m.process != nil {
		w.changed.Wait()
	}
	return w.destroy(m, m.storage.Copies(), func() error {
		saved, err := filepath.Join(m.folder, "saved"), m.storage.Restore(false)
		if withCopies && err == nil {
			err = errors.Join(os.RemoveAll(m.storage.Copies()), os.Rename(filepath.Join(saved, "copies"), m.storage.Copies()))
		}
		return errors.Join(err, os.RemoveAll(saved))
	})
}
