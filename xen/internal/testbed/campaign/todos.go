package campaign

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	v1 "holdfast/xen/api/holdfast/v1"
)

// This file judges whether the to-dos of a pool without faults account for all that is wrong with it.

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

// unexplained returns what is wrong that a member's status does not account for, and the rule that this violates.
func (w *world) unexplained(s *v1.StatusResponse, healed time.Time) (rule, text string) {
	if s == nil {
		return RuleStuck, "a member does not answer"
	}
	s.ToDo = slices.DeleteFunc(s.ToDo, isAboutBackup)
	for _, v := range s.Vms {
		known := w.vm(v.Name)
		down := v.State != v1.VM_OFF && (!known.answered.After(healed) || time.Since(known.answered) > detectionTime)
		if down && s.Redundant && v.Level != "none" {
			return RuleRedundant, fmt.Sprintf("%s says REDUNDANT, but %s does not answer", s.By, v.Name)
		}
		if lacks := w.unreportedRollback(s, known); len(lacks) > 0 {
			return RuleStale, fmt.Sprintf("%s runs without %s, and no to-do of %s says so", v.Name, describe(lacks), s.By)
		}
		impaired := down || v.State == v1.VM_ONE_COPY || v.OffWithOneCopy
		if impaired && !slices.ContainsFunc(s.ToDo, func(todo string) bool { return w.helps(todo, s, v) }) {
			return RuleStuck, fmt.Sprintf("%s does not answer or has one copy, and no to-do of %s would help it", v.Name, s.By)
		}
	}
	if name := w.vanished(s); name != "" {
		return RuleUntrue, fmt.Sprintf("nobody has removed %s, but it is neither in the status of %s nor in a to-do", name, s.By)
	}
	if !s.Redundant && len(s.ToDo) == 0 {
		return RuleStuck, s.By + " does not say REDUNDANT, and names no to-do"
	}
	return "", ""
}

// helps reports whether a to-do is about what keeps a VM from running with two copies.
func (w *world) helps(todo string, s *v1.StatusResponse, v *v1.VM) bool {
	onItsHost := mentions(todo, append([]string{v.RunsOn, v.OtherCopy}, v.DivergedOn...)...)
	other := w.named(v.OtherCopy)
	needsNewHost := other == nil || !w.belongs(other)
	switch subject, _, _ := strings.Cut(todo, " is "); {
	case strings.Contains(todo, syscall.EIO.Error()), strings.Contains(todo, syscall.ENOSPC.Error()):
		return false // those faults have ended
	case strings.Contains(todo, "the log is incomplete"):
		return !s.Majority && w.restoresPreventQuorum(todo)
	case strings.Contains(todo, "was set aside"):
		return false // it is about a former copy
	case mentions(todo, "claim") && w.mustRecognize(w.vm(v.Name)) && mentions(todo, w.vm(v.Name).current.host.name()):
		return false
	case mentions(todo, v.Name):
		return onItsHost || mentions(todo, "holdfast")
	case strings.Contains(todo, "unreachable"):
		m := w.named(subject)
		reinstalled := m == nil || !w.belongs(m)
		return reinstalled && (onItsHost || needsNewHost || !s.Majority)
	case strings.Contains(todo, "out of service"):
		aboutAnotherVM := mentions(todo, slices.Collect(maps.Keys(w.vms))...)
		return !aboutAnotherVM && (onItsHost || needsNewHost)
	}
	return strings.Contains(todo, "holdfast invite host") && needsNewHost
}

// restoresPreventQuorum reports whether the voters that a to-do names were restored from images. A single one is enough only together
// with a reinstalled member: see docs/limits.md.
func (w *world) restoresPreventQuorum(todo string) bool {
	voters, _, _ := strings.Cut(todo, ", as after")
	named, reinstalled := 0, false
	for _, m := range w.machines {
		reinstalled = reinstalled || m.former != ""
		if !mentions(voters, m.name()) {
			continue
		}
		if !m.reverted {
			return false
		}
		named++
	}
	return named > 1 || named == 1 && reinstalled
}

// vanished returns a VM that a member with quorum says nothing about, although a host that is still a member has run it, or "".
func (w *world) vanished(s *v1.StatusResponse) string {
	for _, name := range slices.Sorted(maps.Keys(w.vms)) {
		g := w.vms[name].lastSeen
		if !s.Majority || g == nil || isTemporary(name) || !w.belongs(g.m) || g.installation != g.m.installs {
			continue
		}
		listed := slices.ContainsFunc(s.Vms, func(v *v1.VM) bool { return v.Name == name })
		if !listed && !mentions(strings.Join(s.ToDo, "\n"), name) {
			return name
		}
	}
	return ""
}

// accountClear is for the command with which an operator dismisses the to-dos about VMs that the pool does not have.
func (w *world) accountClear(c *command) func() {
	return func() {
		for name, v := range w.vms {
			if _, listed := w.configs[name]; !listed && !c.refused() {
				v.lastSeen = nil
			}
		}
	}
}

// unreportedRollback returns the writes that a VM runs without, unless the operator is told where they are. Nobody can tell that of a
// machine that is no member.
func (w *world) unreportedRollback(s *v1.StatusResponse, v *vm) []*write {
	lacks := v.rolledBack()
	reportsKeptCopy := func(todo string) bool {
		return mentions(todo, v.name) && mentions(todo, "writes", "discard-copy", "keep-copy", "force-start", "unclaim")
	}
	if len(lacks) == 0 || slices.ContainsFunc(s.ToDo, reportsKeptCopy) {
		return nil
	}
	members := slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return !w.belongs(m) })
	if len(members) == len(w.machines) {
		return lacks
	}
	w.quiesce()
	has := w.onDisks(members, allFiles)
	return slices.DeleteFunc(lacks, func(x *write) bool { return !has[x] })
}

// accountUnclaim is for the command with which an operator takes a VM's disks on a host back, and dismisses the to-dos about them.
func (w *world) accountUnclaim(c *command, v *vm) func() {
	host := w.named(c.flag("--on"))
	return func() {
		if host == nil || c.refused() {
			return
		}
		if v.current.host == host {
			v.current.leftVolume = true
		}
		if _, listed := w.configs[v.name]; !listed {
			v.lastSeen = nil
		}
		w.quiesce()
		handedBack := func(m *machine, path string) ([]byte, error) {
			if isBelow(path, filepath.Join(m.storage.Copies(), v.name)) { // such a copy keeps its own to-do
				return nil, nil
			}
			return allFiles(m, path)
		}
		for x := range w.onDisks([]*machine{host}, handedBack) {
			x.setAside = x.setAside && x.vm != v
		}
	}
}

// mustRecognize reports whether a VM's devices can at most have changed their names, and have identities by which to follow them.
func (w *world) mustRecognize(v *vm) bool {
	d := v.current
	return d.host != nil && !d.host.anonymous && d.host.image == nil && !d.leftVolume && !v.driveReplaced && w.overrides == 0
}
