package campaign

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	v1 "holdfast/xen/api/holdfast/v1"
)

const (
	// detectionTime is how long after a fault a member may still say REDUNDANT: twice the time after which it suspects a silent host.
	detectionTime = 4 * time.Second
	// claimTime is how long a probe waits for a member to say REDUNDANT.
	claimTime = 8 * time.Second
	// recoveryTime is how long a VM may take to answer again after a probe.
	recoveryTime = time.Minute
	// A pool has convergeTime to become redundant after the faults. If it names no to-do then, it has stuckTime more.
	convergeTime, stuckTime = 15 * time.Second, 3 * time.Minute
)

// quiesce returns when all other goroutines wait, so that no file changes until the mutex is released.
func (w *world) quiesce() { w.unlocked(synctest.Wait) }

// isData reports whether a file holds a disk, and not metadata or a journal.
func isData(path string) bool {
	name := filepath.Base(path)
	return strings.HasPrefix(name, "data") || strings.HasPrefix(name, "xvd") || filepath.Base(filepath.Dir(path)) == volumesFolder
}

// onDisks returns the history of the writes in some files of some machines.
func (w *world) onDisks(machines []*machine, read func(m *machine, path string) ([]byte, error)) writes {
	found := writes{}
	for _, m := range machines {
		err := filepath.WalkDir(m.folder, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Type().IsRegular() {
				var data []byte
				data, err = read(m, path)
				w.scan(data, found)
			}
			return err
		})
		if err != nil {
			w.violate(RuleCrash, "read the disks of %s: %v", m.label, err)
		}
	}
	return found.history()
}

func dataFiles(_ *machine, path string) ([]byte, error) {
	if !isData(path) {
		return nil, nil
	}
	return os.ReadFile(path)
}

func allFiles(_ *machine, path string) ([]byte, error) { return os.ReadFile(path) }

func durableData(m *machine, path string) ([]byte, error) {
	if !isData(path) {
		return nil, nil
	}
	return m.storage.Durable(path)
}

// checkDisks demands that every flushed write, or one that replaced it, is on some disk.
func (w *world) checkDisks() {
	w.quiesce()
	wanted := writes{}
	for _, d := range w.datasets {
		for x := range d.kept {
			if !x.destroyed {
				wanted[x] = true
			}
		}
	}
	if len(wanted.without(w.onDisks(w.machines, dataFiles))) == 0 {
		return
	}
	if lost := wanted.without(w.onDisks(w.machines, allFiles)); len(lost) > 0 {
		w.violate(RuleLost, "no disk has %s", describe(lost))
	}
}

// destroy destroys data, and releases the pool from keeping what is then durable nowhere.
func (w *world) destroy(do func() error) error {
	w.checkDisks()
	err := do()
	w.quiesce()
	left := w.onDisks(w.machines, durableData)
	for _, x := range w.all {
		x.destroyed = x.destroyed || !left[x]
	}
	return err
}

// status returns what a machine's daemon says, or nil.
func (w *world) status(m *machine) (s *v1.StatusResponse) {
	if !m.serving() {
		return nil
	}
	p := m.process
	ctx, cancel := context.WithTimeout(p.ctx, 10*time.Second)
	defer cancel()
	w.unlocked(func() { s, _ = p.daemon.Operators().Status(ctx) }) // a member that does not answer claims nothing
	return s
}

// claim returns the status of a member that says REDUNDANT, or nil. Each call begins with another member.
func (w *world) claim() *v1.StatusResponse {
	w.turn++
	for i := range w.machines {
		if w.settle(); w.ctx.Err() != nil {
			return nil
		}
		if s := w.status(w.machines[(i+w.turn)%len(w.machines)]); s.GetRedundant() && !time.Now().Before(w.settledAt) {
			return s
		}
	}
	return nil
}

// probe waits until some member says REDUNDANT, cuts the power of a host at once, and demands that every VM keeps its level's promise.
func (w *world) probe(victim *machine) error {
	if slices.ContainsFunc(w.machines, func(m *machine) bool { return m.latent }) {
		return errors.New("a host has a fault that nobody can know of until the component is used")
	}
	w.settle()
	var claim *v1.StatusResponse
	if !w.poll(claimTime, func() bool { claim = w.claim(); return claim != nil }) {
		return errors.New("no member says REDUNDANT")
	}
	if victim.off {
		return errOff
	}
	w.say("%s says REDUNDANT, and %s loses power", claim.By, victim.label)
	var promises []func() error
	for _, v := range claim.Vms {
		promises = append(promises, w.promiseOf(v, victim))
	}
	victim.powerOff(unsynced["lose"])
	w.result.Faults++
	for _, kept := range promises {
		if err := kept(); err != nil {
			w.showStatus()
			w.violate(RuleRedundant, "%s said REDUNDANT, but after %s lost power, %v", claim.By, victim.label, err)
			break
		}
	}
	victim.powerOn()
	w.unsettle(detectionTime)
	return nil
}

// promiseOf returns a check that a VM has survived the failure of a host, which is about to happen.
func (w *world) promiseOf(claimed *v1.VM, victim *machine) func() error {
	v := w.vm(claimed.Name)
	g, boots, failed, off := v.running(), v.boots, time.Now(), claimed.State == v1.VM_OFF
	if claimed.Level == "none" && (g == nil || g.m == victim || off) {
		return func() error { return nil }
	}
	return func() error {
		if off {
			if r := w.holdfastAnywhere(recoveryTime, "start", v.name, "--when-ready"); r.exit != 0 {
				return fmt.Errorf("%s cannot be started: %s", v.name, r.lastLine())
			}
		}
		switch {
		case !w.poll(recoveryTime, func() bool { return v.answered.After(failed) }):
			return fmt.Errorf("%s (level %s) does not answer for %v", v.name, claimed.Level, recoveryTime)
		case !off && g != nil && v.boots != boots && (claimed.Level == "ft" || g.m != victim):
			return fmt.Errorf("%s (level %s) was rebooted", g, claimed.Level)
		}
		return nil
	}
}

// converge ends all faults, and demands that the pool becomes redundant with all its guests answering, or names a to-do.
func (w *world) converge() {
	w.finishCommands()
	w.say("all faults end")
	w.heal()
	healed, todo := time.Now(), false
	converged := func() bool {
		all := true
		todo = false
		for _, m := range w.machines {
			if !w.belongs(m) {
				continue
			}
			s := w.status(m)
			todo = todo || len(s.GetToDo()) > 0
			all = all && s.GetRedundant() && !slices.ContainsFunc(s.Vms, func(v *v1.VM) bool {
				return v.State != v1.VM_OFF && !w.vm(v.Name).answered.After(healed)
			})
		}
		return all
	}
	w.sleep(2 * writeInterval)
	if w.poll(convergeTime, converged) {
		return
	}
	ended := todo || w.poll(stuckTime, func() bool { return converged() || todo })
	if w.showStatus(); !ended {
		w.violate(RuleStuck, "%v after the faults ended, the pool is not redundant or a VM does not answer, and no member names a to-do",
			convergeTime+stuckTime)
	}
}

// showStatus puts what each member says into the trace.
func (w *world) showStatus() {
	for _, m := range w.machines {
		if s := w.status(m); s != nil {
			w.say("status of %s: %s", m.label, s.Summary)
			for _, v := range s.Vms {
				w.say("  %s %s on %s+%s: %v %s", v.Name, v.Level, v.RunsOn, v.OtherCopy, v.State, v.Note)
			}
			for _, todo := range s.ToDo {
				w.say("  to do: %s", todo)
			}
		}
	}
}
