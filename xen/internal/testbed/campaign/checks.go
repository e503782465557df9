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
	claimTime = 6 * time.Second
	// recoveryTime is how long a VM may take to answer again after a probe.
	recoveryTime = time.Minute
	// A pool has convergeTime to become redundant after the faults. If no to-do says why it is not, it has stuckTime more.
	convergeTime, stuckTime = 12 * time.Second, 3 * time.Minute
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

// checkDisks demands that every flushed write, or one that replaced it, is on some disk. What is lost stays lost, so it is enough to look
// before the pool is released from a promise, and at the end. It also runs when faults end, so that a failure is near its cause.
func (w *world) checkDisks() {
	w.quiesce()
	wanted := writes{}
	for _, d := range w.datasets {
		for x := range d.kept {
			if !x.destroyed && !d.temporary {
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

// destroy destroys a machine's file or folder, and releases the pool from keeping what was there and is then durable nowhere.
func (w *world) destroy(m *machine, target string, do func() error) error {
	w.checkDisks()
	had := w.onDisks([]*machine{m}, func(m *machine, path string) ([]byte, error) {
		if !strings.HasPrefix(path+"/", target+"/") {
			return nil, nil
		}
		return allFiles(m, path)
	})
	err := do()
	w.quiesce()
	left := w.onDisks(w.machines, durableData)
	for x := range had {
		x.destroyed = x.destroyed || !left[x]
	}
	return err
}

// status returns what a machine's daemon says, or nil.
func (w *world) status(m *machine) (s *v1.StatusResponse) {
	if m == nil || !m.serving() {
		return nil
	}
	p := m.process
	ctx, cancel := context.WithTimeout(p.ctx, 10*time.Second)
	defer cancel()
	w.unlocked(func() { s, _ = p.daemon.Operators().Status(ctx) }) // a member that does not answer claims nothing
	return s
}

// claim asks the next member, and returns its status if that says REDUNDANT. Asking all would cost a handshake for each pair of them.
func (w *world) claim() *v1.StatusResponse {
	w.settle()
	if m := w.next((*machine).serving); m != nil {
		if s := w.status(m); s.GetRedundant() && !time.Now().Before(w.settledAt) {
			return s
		}
	}
	return nil
}

// probe waits until some member says REDUNDANT, cuts the power of a host at once, and demands that every VM keeps its level's promise.
func (w *world) probe(victim *machine) error {
	w.settle()
	var claim *v1.StatusResponse
	if !w.poll(claimTime, func() bool { claim = w.claim(); return claim != nil }) {
		return errors.New("no member says REDUNDANT")
	}
	if slices.ContainsFunc(w.machines, func(m *machine) bool { return m.latent || m.noKernel && m.process == m.hadKernel }) {
		w.demandAnswers(claim)
		return errors.New("a host has a fault that nobody can know of until the component is used")
	}
	if victim.off { // the claim is about the others, too
		victim = w.next(func(m *machine) bool { return !m.off })
	}
	if victim == nil {
		return errOff
	}
	w.say("%s says REDUNDANT, and %s loses power", claim.By, victim.label)
	var promises []func() error
	for _, v := range claim.Vms {
		promises = append(promises, w.promiseOf(v, victim))
	}
	w.excuseMoves(nil)
	victim.powerOff(unsynced["lose"])
	w.result.Faults++
	w.sleep(detectionTime) // the survivors may stop a VM only once they have noticed
	for _, kept := range promises {
		if err := kept(); err != nil {
			w.showStatus(w.machines...)
			w.violate(RuleRedundant, "%s said REDUNDANT, but after %s lost power, %v", claim.By, victim.label, err)
			break
		}
	}
	victim.powerOn()
	w.unsettle(detectionTime)
	return nil
}

// demandAnswers is what is left of a probe if no host may fail: a member must not keep saying REDUNDANT while a VM is down.
func (w *world) demandAnswers(claim *v1.StatusResponse) {
	since := time.Now()
	if w.poll(recoveryTime, func() bool { return w.silent(claim, since) == nil }) {
		return
	}
	if s := w.status(w.named(claim.By)); s.GetRedundant() && w.silent(s, since) != nil {
		w.showStatus(w.machines...)
		w.violate(RuleRedundant, "%s says REDUNDANT, but %s has not answered for %v", s.By, w.silent(s, since).Name, recoveryTime)
	}
}

// silent returns a VM that is switched on and has not answered since some time, or nil. Level none promises nothing.
func (w *world) silent(s *v1.StatusResponse, since time.Time) *v1.VM {
	for _, v := range s.Vms {
		if v.State != v1.VM_OFF && v.Level != "none" && !isTemporary(v.Name) && !w.vm(v.Name).answered.After(since) {
			return v
		}
	}
	return nil
}

// promiseOf returns a check that a VM has survived the failure of a host, which is about to happen.
func (w *world) promiseOf(claimed *v1.VM, victim *machine) func() error {
	v := w.vm(claimed.Name)
	g, boots, noticed, off := v.running(), v.boots, time.Now().Add(detectionTime), claimed.State == v1.VM_OFF
	if isTemporary(v.name) || claimed.Level == "none" && (g == nil || g.m == victim || off) {
		return func() error { return nil }
	}
	return func() error {
		if off && claimed.ConfigPending { // the level promises the VM as it was, and a new disk may be on the lost host
			w.holdfastAnywhere(recoveryTime, "config", v.name, "--discard", "--when-ready")
			w.sleep(spreadTime)
		}
		if off {
			if r := w.holdfastAnywhere(recoveryTime, "start", v.name, "--when-ready"); r.exit != 0 {
				return fmt.Errorf("%s cannot be started: %s", v.name, r.lastLine())
			}
		}
		switch {
		case !w.poll(recoveryTime, func() bool { return v.answered.After(noticed) }):
			return fmt.Errorf("%s (level %s) does not answer for %v", v.name, claimed.Level, recoveryTime)
		case !off && g != nil && v.boots != boots && (claimed.Level == "ft" || g.m != victim):
			return fmt.Errorf("%s (level %s) was rebooted", g, claimed.Level)
		}
		return nil
	}
}

// converge ends all faults, and demands that the pool becomes redundant with all its guests answering, or that status says what to do.
func (w *world) converge() {
	w.finishCommands()
	w.say("all faults end")
	w.heal()
	var (
		healed     = time.Now()
		last       *v1.StatusResponse
		rule, text string
	)
	// explained asks the members until one does not say REDUNDANT.
	explained := func() bool {
		w.turn++
		for i := range w.machines {
			if m := w.machines[(i+w.turn)%len(w.machines)]; w.belongs(m) {
				last = w.status(m)
				if rule, text = w.unexplained(last, healed); rule != "" || !last.Redundant {
					break
				}
			}
		}
		return rule == ""
	}
	w.sleep(3 * writeInterval)
	if !w.poll(convergeTime, func() bool { return explained() && last.GetRedundant() }) && rule != "" && !w.poll(stuckTime, explained) {
		w.showStatus(w.machines...)
		w.violate(rule, "%v after the faults ended, %s", convergeTime+stuckTime, text)
		return
	}
	if !last.GetRedundant() {
		w.showStatus(w.named(last.GetBy()))
		return
	}
	w.demandBackups(last)
	// A plan must not pass because its probes were skipped, or because a VM could not be started.
	if w.result.Done["probe"] == 0 || slices.ContainsFunc(last.Vms, func(v *v1.VM) bool { return v.State == v1.VM_OFF }) {
		if err := w.probe(w.next(func(m *machine) bool { return !m.witness })); err != nil {
			w.say("skipped the last probe: %v", err)
		}
	}
}

// needsHost reports whether a to-do is about a member that has to be repaired or replaced, which may help any VM.
func (w *world) needsHost(todo string) bool {
	if name, _, is := strings.Cut(todo, " is "); is && strings.Contains(todo, "unreachable") {
		m := w.named(name)
		return m == nil || !w.belongs(m) // it was reinstalled
	}
	return strings.Contains(todo, "holdfast clear") || strings.Contains(todo, "holdfast invite")
}

// unexplained returns what is wrong in a pool without faults that a member's status does not account for, and the rule that this violates.
func (w *world) unexplained(s *v1.StatusResponse, healed time.Time) (rule, text string) {
	if s == nil {
		return RuleStuck, "a member does not answer"
	}
	s.ToDo = slices.DeleteFunc(s.ToDo, isAboutBackup)
	todo := strings.Join(s.ToDo, "\n")
	for _, v := range s.Vms {
		known := w.vm(v.Name)
		named := slices.ContainsFunc(strings.Fields(todo), func(word string) bool { return strings.Trim(word, ".,:;") == v.Name })
		down := v.State != v1.VM_OFF && (!known.answered.After(healed) || time.Since(known.answered) > detectionTime)
		switch lacks := w.inPool(known.rolledBack()); {
		case down && s.Redundant && v.Level != "none":
			return RuleRedundant, fmt.Sprintf("%s says REDUNDANT, but %s does not answer", s.By, v.Name)
		case named:
		case len(lacks) > 0:
			return RuleStale, fmt.Sprintf("%s runs without %s, and no to-do of %s names it", v.Name, describe(lacks), s.By)
		case (down || v.State == v1.VM_ONE_COPY || v.OffWithOneCopy) && !slices.ContainsFunc(s.ToDo, w.needsHost):
			return RuleStuck, fmt.Sprintf("%s does not answer or has one copy, and no to-do of %s names it", v.Name, s.By)
		}
	}
	if !s.Redundant && todo == "" {
		return RuleStuck, s.By + " does not say REDUNDANT, and names no to-do"
	}
	return "", ""
}

// inPool leaves out the writes that only a reinstalled machine has. The pool can know nothing of its disks until it has joined, and
// leaves its former volumes alone after that.
func (w *world) inPool(some []*write) []*write {
	members := slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return !w.belongs(m) })
	if len(some) == 0 || len(members) == len(w.machines) && !slices.ContainsFunc(members, func(m *machine) bool { return m.former != "" }) {
		return some
	}
	has := w.onDisks(members, func(m *machine, path string) ([]byte, error) {
		if vm := m.formerVolumes[path]; vm != "" && vm == m.volumes[path] || slices.Contains(m.formerImports, filepath.Dir(path)) {
			return nil, nil
		}
		return allFiles(m, path)
	})
	return slices.DeleteFunc(some, func(x *write) bool { return !has[x] })
}

// showStatus puts what some members say into the trace.
func (w *world) showStatus(machines ...*machine) {
	for _, m := range machines {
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
