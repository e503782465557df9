package campaign

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"holdfast/engine/pool"
)

// This file has what the test knows about whose a host's volumes are, and the steps that change that.

// volumesFolder has a host's own volumes. Package storage creates it.
const volumesFolder = "images"

// firstDisk is the name of the disk that every guest has.
const firstDisk = "xvda"

func (m *machine) volume(name string) string { return filepath.Join(m.folder, volumesFolder, name) }

// path returns the path of a plan's FILE.
func (m *machine) path(file string) string {
	if name, is := strings.CutSuffix(file, ".volume"); is {
		if d := m.w.vm(name).current; d.host == m {
			return d.volume
		}
	}
	file = strings.ReplaceAll(file, "--", "/")
	if strings.HasPrefix(file, "copies/") {
		return filepath.Join(m.folder, file)
	}
	return m.volume(file)
}

// newImage returns a disk with a new write in each slot.
func (w *world) newImage(by, disk string) (image []byte, content writes) {
	image, content = make([]byte, diskSlots*slotSize), writes{}
	for slot := range diskSlots {
		x := w.newWrite(by, disk, slot, nil)
		copy(image[slot*slotSize:], x.block())
		content[x] = true
	}
	return image, content
}

// writeImage creates or replaces the contents of a file. Whoever had it before has it no longer.
func (w *world) writeImage(m *machine, path string, image []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return w.destroy(m, path, func() error {
		if err := m.storage.Overwrite(path, image, 0); err != nil {
			return err
		}
		m.disown(path)
		return os.Truncate(path, int64(len(image)))
	})
}

// disown notes that a file is about to get another owner. A careful operator removes the configurations that name it.
func (m *machine) disown(path string) {
	delete(m.volumes, path)
	delete(m.addedDisks, path)
	delete(m.foreign, path)
	for name, configured := range m.configured {
		if configured == path {
			m.removeGuestConfig(name)
		}
	}
}

func (m *machine) guestConfig(name string) string {
	return filepath.Join(m.storage.State(), name+".cfg")
}

// writeGuestConfig writes VM.cfg for a guest with one disk.
func (m *machine) writeGuestConfig(name, path string) error {
	m.configured[name] = path
	config := fmt.Sprintf("name = '%s'\ntype = 'pvh'\nmemory = 1\nvif = [ 'bridge=xenbr0' ]\ndisk = [ '%s,raw,xvda,rw' ]\n", name, path)
	return os.WriteFile(m.guestConfig(name), []byte(config), 0o600)
}

func (m *machine) removeGuestConfig(name string) {
	delete(m.configured, name)
	_ = os.Remove(m.guestConfig(name)) // there may be none
}

// userOf returns the VM that certainly has its copy in a file, or nil.
func (m *machine) userOf(path string) *vm {
	for name, c := range m.w.configs {
		v := m.w.vm(name)
		handedBack := path == v.current.volume && v.current.leftVolume
		if c.Homes.Has(m.number()) && m.w.copyOf(v, m) == path && !handedBack {
			return v
		}
	}
	return nil
}

// mayBeInUse reports whether the pool may still have a right to a volume.
func (m *machine) mayBeInUse(path string) bool {
	for name, c := range m.w.configs {
		given := m.volumes[path] == name || m.configured[name] == path
		removed := m.w.vm(name).current.removed[m.addedDisks[path]]
		c.Former = 0 // these hosts have no copy until the pool makes one there
		if given && !removed && holders(&c).Has(m.number()) {
			return true
		}
	}
	return false
}

// awaitFree returns why a careful operator would not write to a file.
func (w *world) awaitFree(m *machine, path string) error {
	if !exists(path) {
		return m.usable()
	}
	w.settle()
	w.noteCalm(time.Now())
	if w.overrides != w.settledOverrides || m.mayBeInUse(path) {
		return errors.New("the volume may be in use")
	}
	if !w.status(m).GetMajority() {
		w.reusedUnnoticed = true
	}
	return m.usable()
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// fillVolume writes a new image of one of a VM's disks.
func (w *world) fillVolume(v *vm, m *machine, path, disk string) (writes, error) {
	image, content := w.newImage("the image of "+v.name, disk)
	if err := w.writeImage(m, path, image); err != nil {
		return nil, err
	}
	if err := w.addEmptySlots(path); err != nil {
		return nil, err
	}
	for x := range content {
		x.vm = v
	}
	m.volumes[path] = v.name
	return content, nil
}

// define is defineAt for a name and a volume that are free.
func (w *world) define(name string, m *machine, file string) error {
	if _, listed := w.configs[name]; listed {
		return errors.New("the pool has a VM of that name")
	}
	if err := w.awaitFree(m, m.path(file)); err != nil {
		return err
	}
	return w.defineAt(name, m, file)
}

// defineAt prepares a guest that "protect --boot" can take: a file with data, and VM.cfg.
func (w *world) defineAt(name string, m *machine, file string) error {
	v, path := w.vm(name), m.path(file)
	content, err := w.fillVolume(v, m, path, firstDisk)
	if err != nil {
		return err
	}
	o := w.offer(v, content, false)
	o.volume, o.host, v.origin = path, m, m
	maps.Copy(o.kept, content)
	return m.writeGuestConfig(name, path)
}

// use writes VM.cfg for a file as it is, which may be another VM's.
func (w *world) use(name string, m *machine, file string) error {
	v, path := w.vm(name), m.path(file)
	content, err := w.writesIn(path)
	if err != nil {
		return err
	}
	w.checkForeignFiles()
	delete(m.foreign, path)    // its owner has given it away
	blank := len(content) == 0 // as a new drive is; the guest must then find no write at all
	o := w.offer(v, content, blank)
	o.blank = blank
	o.volume, o.host, v.origin = path, m, m
	o.brought, o.borrowed = nil, true
	return m.writeGuestConfig(name, path)
}

// takeOver is called when a guest first boots from the file of a "use" step. What it finds there becomes its own, unless another VM
// still has that file.
func (w *world) takeOver(g *guest) {
	d := g.data
	d.borrowed = false
	if user := d.host.userOf(d.volume); user != nil && user != g.vm {
		return
	}
	d.brought = g.view()
	delete(d.host.configured, g.vm.name) // this one stays
	d.host.disown(d.volume)
	d.host.volumes[d.volume], d.host.configured[g.vm.name] = g.vm.name, d.volume
}

// addVolume prepares a volume with data for "config --add-disk", named like the disk.
func (w *world) addVolume(name string, m *machine, volume string) error {
	v, path, disk := w.vm(name), m.volume(volume), volume[strings.LastIndex(volume, "-")+1:]
	if err := w.awaitFree(m, path); err != nil {
		return err
	}
	content, err := w.fillVolume(v, m, path, disk)
	if err != nil {
		return err
	}
	m.addedDisks[path] = disk
	maps.Copy(v.current.kept, content)
	return nil
}

// swap exchanges the names of two devices, as a boot may do with /dev/sdb and /dev/sdc. If the second name is unused, the first device
// just gets it.
func (w *world) swap(m *machine, file, otherFile string) error {
	w.quiesce()
	one, other := m.path(file), m.path(otherFile)
	if !m.off || !exists(one) || one == other {
		return errors.New("the machine is on, or has no such devices")
	}
	err := os.Rename(one, one+"~")
	if exists(other) {
		err = errors.Join(err, os.Rename(other, one))
	}
	err = errors.Join(err, os.Rename(one+"~", other))

	renamed := map[string]string{one: other, other: one}
	m.volumes, m.addedDisks, m.foreign = renameKeys(m.volumes, renamed), renameKeys(m.addedDisks, renamed), renameKeys(m.foreign, renamed)
	for _, d := range w.datasets {
		d.volume = cmp.Or(renamed[d.volume], d.volume)
	}
	for name, path := range m.configured {
		if renamed[path] != "" {
			err = errors.Join(err, m.writeGuestConfig(name, renamed[path]))
		}
	}
	return err
}

// replaceDrive reboots the host of a redundant VM's volume with a blank drive in its place.
func (w *world) replaceDrive(name string) error {
	if w.awaitClaim() == nil || w.hasHiddenFault() || w.hasRotInSync(w.members) {
		return errors.New("the pool is not redundant")
	}
	v := w.vm(name)
	m, path := v.current.host, v.current.volume
	if m == nil || !m.blockDevices || m.userOf(path) != v || w.configs[name].InSync.Len() < 2 {
		return errors.New("the VM is not mirrored from a block device")
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	m.powerOff(unsynced["lose"])
	defer m.powerOn()
	m.removeGuestConfig(name)
	v.driveReplaced = true
	return w.destroy(m, path, func() error {
		return cmp.Or(os.WriteFile(path+"~", make([]byte, info.Size()), 0o600), os.Rename(path+"~", path))
	})
}

// hasBlankDrive reports whether a host's copy of a VM is on such a drive, and still lacks a part of the disk.
func (w *world) hasBlankDrive(v *vm, m *machine) bool {
	if !v.driveReplaced || m == nil || w.copyOf(v, m) != v.current.volume {
		return false
	}
	found, _ := w.writesIn(v.current.volume) // what cannot be read is lacking
	return len(v.current.brought.without(found.history())) > 0
}

func renameKeys[T any](byPath map[string]T, renamed map[string]string) map[string]T {
	result := map[string]T{}
	for path, value := range byPath {
		result[cmp.Or(renamed[path], path)] = value
	}
	return result
}

// noteConfigs is told what the leader of the pool's log has applied.
func (w *world) noteConfigs(configs map[string]pool.Config) {
	for name, before := range w.configs {
		v, now := w.vm(name), configs[name]
		w.noteOldCopies(v, &before, &now)
		if d := v.current; d.host != nil && before.Homes.Has(d.host.number()) && !now.Homes.Has(d.host.number()) {
			d.leftVolume = true
		}
		if now.VM != before.VM {
			v.unlisted = time.Now()
		}
		if now.InSync != before.InSync || now.Off != before.Off || now.Level != before.Level {
			v.reconfigured = time.Now()
		}
	}
	for name := range configs {
		if _, listed := w.configs[name]; !listed && w.vms[name] != nil {
			w.vms[name].removalPending = false // it is a new VM of that name
		}
	}
	w.configs = configs
}
