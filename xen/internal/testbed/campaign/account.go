package campaign

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// account tells the ledger what a command means for the data. It returns what to call when the command has ended, or why a careful
// operator would not give it.
func (w *world) account(c *command) (ended func(), err error) {
	nothing := func() {}
	if len(c.args) < 2 || slices.Contains(c.args, "--dry-run") {
		return nothing, nil
	}
	verb, name := c.args[0], c.args[1]
	if verb == "recovery" && name == "start" && len(c.args) > 2 {
		verb, name = "fail-over", c.args[2] // its former name, which stored plans have
	}
	switch verb {
	case "protect":
		return w.accountNewVM(c, w.vm(name)), nil
	case "import":
		return w.accountNewVM(c, w.vm(c.flag("--name"))), nil
	case "create":
		return w.accountCreate(c, w.vm(name)), nil
	case "delete":
		return w.accountDelete(c, w.vm(name)), nil
	case "stop":
		return w.accountStop(c, w.vm(name)), nil
	case "backup":
		return w.accountBackup(c, w.vm(name)), nil
	case "restore":
		return w.accountRestore(c, w.vm(name))
	case "force-start", "keep-copy":
		return w.accountChoice(c, w.vm(name), w.named(c.flag("--on"))), nil
	case "fail-over":
		primary, err := w.resolve(name + ".primary")
		if err == nil && !primary.off {
			return nil, errors.New("the VM's host is not off")
		}
		recovery, _ := w.resolve(name + ".recovery") // without one, the command is refused
		return w.accountChoice(c, w.vm(name), recovery), nil
	case "discard-copy":
		return w.accountDiscard(c, w.vm(name)), nil
	case "declare-dead":
		return w.accountOverride(c, w.named(name))
	case "set":
		if slices.Contains(c.args, "backup-to="+backupDestination) {
			w.watchBackups()
		}
	case "config":
		if disk := c.flag("--remove-disk"); disk != "" {
			w.vm(name).current.removable[disk] = true
		}
	}
	return nothing, nil
}

// named returns the machine of a member, or nil.
func (w *world) named(name string) *machine {
	if i := slices.IndexFunc(w.machines, func(m *machine) bool { return m.name() == name }); i >= 0 {
		return w.machines[i]
	}
	return nil
}

// accountNewVM is for a command that may create a VM from the data that were offered last.
func (w *world) accountNewVM(c *command, v *vm) func() {
	_, listed := w.configs[v.name]
	if listed || len(v.offers) == 0 || len(w.commands) > 0 {
		return func() {}
	}
	o := v.offers[len(v.offers)-1]
	return func() {
		if c.exit == 0 {
			v.accept(o)
		}
	}
}

// accountCreate offers empty disks. They become the VM's data only when a guest has read nothing but zeros.
func (w *world) accountCreate(c *command, v *vm) func() {
	if old, listed := w.configs[v.name]; listed && !old.Off { // an interrupted delete or forget may yet remove one that is off
		return func() {}
	}
	o := w.offer(v, writes{}, true)
	o.blank = true
	return func() {
		if c.refused() {
			v.offers = slices.DeleteFunc(v.offers, func(other *offer) bool { return other == o })
			return
		}
		for _, m := range w.machines { // it names the volume of an earlier VM, which a later protect would rightly boot
			_ = os.Remove(filepath.Join(m.storage.State(), v.name+".cfg")) // most machines have none
		}
	}
}

// accountDelete gives up the data of a VM that the pool has. What earlier VMs of its name have left must be kept.
func (w *world) accountDelete(c *command, v *vm) func() {
	if _, listed := w.configs[v.name]; !listed {
		return func() {}
	}
	w.checkDisks()
	began := time.Now()
	p := v.current.consent(func(*write) bool { return false }, func(g *guest) bool { return g.started.Before(began) })
	return func() { p.close(v, c.refused()) }
}

// accountStop promises what a guest has flushed while it shut down, although no client has heard of that. A fault during the command
// may take it back, as a failover does.
func (w *world) accountStop(c *command, v *vm) func() {
	g, faults, calm := v.running(), w.result.Faults, !w.partitioned && !slices.Contains(c.args, "--no-wait")
	return func() {
		if g != nil && c.exit == 0 && calm && faults == w.result.Faults && g.m.serving() && !g.poweredOff.IsZero() && g.data.speaker == g &&
			!g.abandoned && g == v.guests[len(v.guests)-1] {
			g.data.promise(g)
		}
	}
}

// accountBackup demands that a backup has all that was acknowledged before it began.
func (w *world) accountBackup(c *command, v *vm) func() {
	d, path := v.current, c.args[len(c.args)-1]
	before, split := maps.Clone(d.required), w.maySplit(d)
	return func() {
		data, err := os.ReadFile(path)
		if err != nil {
			return
		}
		w.backups[path] = writes{}
		w.scan(data, w.backups[path])
		before.keepOnly(func(x *write) bool { return d.required[x] && !d.removable[x.disk] })
		if lost := before.without(w.backups[path].history()); c.exit == 0 && len(lost) > 0 && d == v.current && !split && !w.maySplit(d) {
			w.violate(RuleStale, "the backup of %s lacks %s", v.name, describe(lost))
		}
	}
}

// accountRestore gives up the data of a VM that the pool has. Under a name that it does not have, nothing may be lost.
func (w *world) accountRestore(c *command, v *vm) (func(), error) {
	if len(c.args) < 3 || w.backups[c.args[2]] == nil {
		return nil, errors.New("there is no such backup")
	}
	w.checkDisks()
	_, listed := w.configs[v.name]
	o, began := w.offer(v, w.backups[c.args[2]], listed), time.Now()
	var p *prompt
	if listed {
		p = v.current.consent(func(*write) bool { return false }, func(g *guest) bool { return g.started.Before(began) })
		v.current.first, o.host, o.volume = nil, v.current.host, v.current.volume
	}
	return func() {
		if p != nil {
			p.close(v, c.refused())
		}
		if c.exit == 0 {
			v.accept(o)
		} else if c.refused() {
			v.offers = slices.DeleteFunc(v.offers, func(other *offer) bool { return other == o })
		}
	}, nil
}

// accountChoice is for a command whose prompt says that the VM continues from one host's copy, and that what this lacks is lost.
func (w *world) accountChoice(c *command, v *vm, chosen *machine) func() {
	if chosen == nil {
		return func() {}
	}
	w.checkDisks()
	d, has := v.current, w.inCopy(v, chosen, durableData)
	p := d.consent(func(x *write) bool { return has[x] || d.first[x] }, func(g *guest) bool { return g.m != chosen })
	return func() { p.close(v, c.refused()) }
}

// accountDiscard gives up the writes that one host's copy has, and the copy that the VM runs from lacks.
func (w *world) accountDiscard(c *command, v *vm) func() {
	w.checkDisks()
	d, discarded := v.current, w.named(c.flag("--on"))
	primary, _ := w.resolve(v.name + ".primary") // without one, no copy is known to remain
	goes, stays := w.inCopy(v, discarded, allFiles), writes{}
	if primary != discarded {
		stays = w.inCopy(v, primary, durableData)
	}
	p := d.consent(func(x *write) bool { return !goes[x] || stays[x] || d.first[x] }, func(g *guest) bool { return g.m == discarded })
	return func() { p.close(v, c.refused()) }
}

// accountOverride lets the operator declare a member dead only if all that are silent are really off.
func (w *world) accountOverride(c *command, dead *machine) (func(), error) {
	if dead == nil || !dead.off || w.partitioned || slices.ContainsFunc(w.machines, func(m *machine) bool { return !m.off && m.held }) {
		return nil, errors.New("a member that is silent is not off")
	}
	w.overrides++
	return func() {
		if c.refused() {
			w.overrides--
		}
	}, nil
}

// inCopy returns the history of the writes in a host's copy of all disks of a VM.
func (w *world) inCopy(v *vm, m *machine, read func(m *machine, path string) ([]byte, error)) writes {
	if m == nil {
		return nil
	}
	first := w.copyOf(v, m)
	return w.onDisks([]*machine{m}, func(m *machine, path string) ([]byte, error) {
		added := strings.HasPrefix(path, m.volume(v.name+"-xvd"))
		imported := strings.HasPrefix(filepath.Base(filepath.Dir(path)), v.name+"-")
		if path != first && !added && !imported && filepath.Dir(path) != filepath.Join(m.storage.Copies(), v.name) {
			return nil, nil
		}
		return read(m, path)
	})
}

// copyOf returns the file in which a host has a VM's first disk, or "".
func (w *world) copyOf(v *vm, m *machine) string {
	path := filepath.Join(m.storage.Copies(), v.name, "data")
	if _, err := os.Stat(path); err == nil {
		return path
	}
	if d := v.current; d.host == m && m.volumes[d.volume] == v.name {
		return d.volume
	}
	return ""
}
