package campaign

import (
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/engine/model"
)

// This file checks what forget and delete say about the disks that they leave.

// accountRemoval is for a command that removes a VM from the pool. check is called if it has succeeded without any disturbance.
func (w *world) accountRemoval(c *command, v *vm, check func(*command, *vm)) func() {
	_, listed := w.configs[v.name]
	faults := w.result.Faults
	undisturbed := listed && w.predictable() && w.allServe() && !w.maySplit(v.current)
	return func() {
		if !c.refused() {
			v.removed, v.lastSeen, v.removalPending = time.Now(), nil, c.exit == 130 // interrupted
		}
		if c.exit == 0 && undisturbed && faults == w.result.Faults && !c.overlapped {
			w.quiesce()
			w.checkNamedFiles(c, v)
			check(c, v)
		}
	}
}

// wordsOf returns the words of a message without their punctuation.
func wordsOf(text string) []string {
	words := strings.Fields(text)
	for i, word := range words {
		words[i] = strings.Trim(word, `.,:;()"`)
	}
	return words
}

// mentions reports whether a message has one of some words.
func mentions(text string, words ...string) bool {
	return slices.ContainsFunc(wordsOf(text), func(word string) bool { return word != "" && slices.Contains(words, word) })
}

// namedPaths returns the files and folders of a machine that a command's output names.
func (c *command) namedPaths(m *machine) (paths []string) {
	for _, word := range wordsOf(c.text()) {
		if isBelow(word, m.folder) {
			paths = append(paths, word)
		}
	}
	return paths
}

func (c *command) names(m *machine, path string) bool {
	return slices.ContainsFunc(c.namedPaths(m), func(named string) bool { return isBelow(path, named) })
}

// checkNamedFiles demands that a command does not pass the disk of another VM off as a leftover.
func (w *world) checkNamedFiles(c *command, v *vm) {
	for _, m := range w.machines {
		for _, path := range c.namedPaths(m) {
			if user := m.userOf(path); user != nil && user != v && !mentions(c.text(), user.name) {
				w.violate(RuleUntrue, "%s %s names %s, which is the disk of %s", c.args[0], v.name, path, user.name)
			}
		}
	}
}

// checkDeleted demands that what delete says it has kept exists, and that the VM's copies are gone.
func (w *world) checkDeleted(c *command, v *vm, hosts model.NodeSet) {
	for _, m := range w.machines {
		for _, path := range c.namedPaths(m) {
			if isBelow(path, m.storage.Copies()) && !exists(path) {
				w.violate(RuleUntrue, "delete %s says that it has kept %s, which does not exist", v.name, path)
			}
		}
		if !hosts.Has(m.number()) {
			continue
		}
		for _, folder := range []string{v.name, v.name + ".released"} {
			if path := filepath.Join(m.storage.Copies(), folder, "data"); exists(path) && !c.names(m, path) {
				w.violate(RuleUntrue, "delete %s has kept %s, and does not say so", v.name, path)
			}
		}
	}
}

// checkHandedBack demands that the newest data of a VM's first disk are on its own volume, or else where forget says that they are.
func (w *world) checkHandedBack(c *command, v *vm) {
	d := v.current
	if d.host == nil || d.host.volumes[d.volume] != v.name || d.edited || len(v.offers)+len(d.replacements) > 0 {
		return // it has no volume any more, or the operator knows better which data are the newest
	}
	found := w.onDisks(w.machines, func(m *machine, path string) ([]byte, error) {
		if path != d.volume && !c.names(m, path) {
			return nil, nil
		}
		return dataFiles(m, path)
	})
	missing := slices.DeleteFunc(d.required.without(found), func(x *write) bool { return x.disk != firstDisk || x.destroyed })
	// A host that does not answer cannot tell the path.
	if len(missing) > 0 && !mentions(c.text(), v.name+".released") {
		w.violate(RuleUntrue, "neither the volume of %s nor any place that forget names has %s", v.name, describe(missing))
	}
}
