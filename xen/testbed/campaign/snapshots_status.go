package campaign

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/node"
)

// This file holds what the pool says about snapshots against their files.

// isListed reports whether the pool's log lists a snapshot.
func (w *world) isListed(s *snapshot) bool {
	type entry struct{ ID string }
	var catalogue struct{ Snapshots []entry }
	text := w.stored.document(model.DocumentKey{VM: w.configs[s.VM].VM, Number: node.DocumentSnapshots})
	return json.Unmarshal([]byte(text), &catalogue) == nil && slices.Contains(catalogue.Snapshots, entry{s.ID})
}

// newestSnapshot returns the ID of the last one that the pool lists for a VM.
func (w *world) newestSnapshot(vm string) (string, error) {
	for _, s := range slices.Backward(w.snapshotsNamed(vm, "")) {
		if w.isListed(s) {
			return s.ID, nil
		}
	}
	return "", errors.New(vm + " has no snapshot")
}

func (w *world) noteListedSnapshots() {
	for _, s := range w.snapshots {
		s.promised = s.promised || w.isListed(s)
	}
}

// checkNamedHosts is for any status. That may be out of date, but must never name a host before it has the snapshot.
func (w *world) checkNamedHosts(status *v1.StatusResponse) {
	for _, v := range status.GetVms() {
		for _, listed := range v.Snapshots {
			s := w.findSnapshot(listed.Id)
			for _, host := range listed.Hosts {
				if m := w.named(host); s == nil || m != nil && !s.hosts[m] {
					w.violate(RuleUntrue, "%s says that %s has the snapshot %s of %s, which it never had", status.By, host, listed.Name, v.Name)
				}
			}
		}
	}
}

// demandSnapshots demands that in a pool without faults all snapshots get where they belong, and that status says so.
func (w *world) demandSnapshots() {
	if !slices.ContainsFunc(w.machines, func(m *machine) bool { return exists(m.storage.Snapshots()) }) && len(w.snapshots) == 0 {
		return
	}
	var rule, text string
	settled := w.poll(stuckTime, func() bool {
		at, _ := w.resolve("any") // without one, there is no quorum
		status := w.status(at)
		w.quiesce()
		rule, text = w.unsettledSnapshot(status)
		return rule == "" || !status.GetMajority()
	})
	if !settled {
		w.showStatus(w.machines...)
		w.violate(rule, "%v after the faults ended, %s", stuckTime, text)
	}
}

func (w *world) unsettledSnapshot(status *v1.StatusResponse) (rule, text string) {
	for _, m := range w.machines {
		if !w.belongs(m) {
			continue
		}
		if left, _ := filepath.Glob(filepath.Join(m.storage.Snapshots(), "*.partial")); len(left) > 0 { // the pattern is valid
			return RuleStuck, left[0] + " is left"
		}
		for _, s := range w.snapshots {
			if rule, text = w.misplaced(s, m, status); rule != "" {
				return rule, text
			}
		}
	}
	return "", ""
}

// misplaced returns what is wrong about a snapshot on one member.
func (w *world) misplaced(s *snapshot, m *machine, status *v1.StatusResponse) (rule, text string) {
	listed, has := s.entryIn(status), s.isOn(m)
	// Only an override or the removal of its VM can make the pool forget what it knew about a snapshot.
	remembered := s.op.overrides == w.overrides && !w.vm(s.VM).unlisted.After(s.op.began)
	deleted := slices.ContainsFunc(s.deletions, func(op *operation) bool {
		return op.State == v1.Operation_SUCCEEDED && slices.Contains(op.deletes, s)
	})
	namesIt := func(item *v1.ToDo) bool { return strings.Contains(item.Text, s.pathOn(m)) }
	switch {
	case deleted && remembered && (has || listed != nil):
		return RuleStuck, fmt.Sprintf("%v was deleted, but is listed or on %s", s, m.label)
	case listed == nil && has && (remembered || !slices.ContainsFunc(status.GetToDoItems(), namesIt)):
		return RuleUntrue, fmt.Sprintf("%s has %v, which status conceals", m.label, s)
	case listed == nil:
	case has != slices.Contains(listed.Hosts, m.name()):
		return RuleUntrue, fmt.Sprintf("status says that %v is on %v, which is wrong about %s", s, listed.Hosts, m.label)
	case has && !s.Expires.IsZero() && time.Now().After(s.Expires) && w.members.Len() > 1:
		return RuleStuck, fmt.Sprintf("%v has expired, but is on %s", s, m.label)
	case !has && len(listed.Hosts) > 0 && w.configs[s.VM].InSync.Has(m.number()) && !w.waitsForReinstalledHosts(listed, status):
		return RuleStuck, fmt.Sprintf("%s lacks %v: %s", m.label, s, listed.Missing[m.name()])
	case has && w.isSurplus(s, m):
		return RuleStuck, fmt.Sprintf("%s keeps %v, although the VM has left it", m.label, s)
	}
	return "", ""
}

// waitsForReinstalledHosts reports whether all hosts that had a snapshot have been reinstalled, and are neither removed nor replaced.
// The pool cannot know that they will not return.
func (w *world) waitsForReinstalledHosts(listed *v1.VMSnapshot, status *v1.StatusResponse) bool {
	for _, host := range listed.Hosts {
		isSilent := func(m *v1.Member) bool { return m.Name == host && m.State == v1.Member_SILENT }
		if w.named(host) != nil || strings.Contains(host, node.ReplacedInfix) || !slices.ContainsFunc(status.Members, isSilent) {
			return false
		}
	}
	return true
}

// isSurplus reports whether a snapshot's VM has left a host for good, and two others are in sync and have the snapshot.
func (w *world) isSurplus(s *snapshot, m *machine) bool {
	c := w.configs[s.VM]
	var having model.NodeSet
	for _, other := range w.machines {
		if w.belongs(other) && s.isOn(other) {
			having = having.With(other.number())
		}
	}
	return !holders(&c).Has(m.number()) && (having&c.InSync).Len() > 1
}

// entryIn returns what a status says about a snapshot, or nil.
func (s *snapshot) entryIn(status *v1.StatusResponse) *v1.VMSnapshot {
	for _, v := range status.GetVms() {
		if i := slices.IndexFunc(v.Snapshots, func(listed *v1.VMSnapshot) bool { return listed.Id == s.ID }); i >= 0 && v.Name == s.VM {
			return v.Snapshots[i]
		}
	}
	return nil
}

// isAboutSnapshot reports whether a to-do is one that explains nothing about a VM's guest or copies.
func isAboutSnapshot(item *v1.ToDo) bool { return strings.HasPrefix(item.Code, "SNAPSHOT_") }
