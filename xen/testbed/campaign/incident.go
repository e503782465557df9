package campaign

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/health"
	"holdfast/xen/core/todo"
)

// incident is a silent fault that has hit a redundant pool without any other. It lasts until the next fault or command.
type incident struct {
	component health.Component // empty: none may be reported
	host      *machine         // that has the fault; nil: if it is to be reported, any host may be named
	reset     *machine         // that lost power with it, if any
	due       time.Time        // from when on the members must know

	reported  bool // every member has to name it
	endangers bool // no member may say REDUNDANT
	redirects bool // the traffic of guests may be redirected
	lasts     bool // heal does not end it
	healed    bool

	allowed map[*vm]interruption // for each VM that ran
}

// interruption is the worst that may happen to a guest.
type interruption int

const (
	keepRunning interruption = iota
	resume                   // on another host, with its memory
	boot
)

// beginIncident is called just before a silent fault. The result is checked only if the pool is redundant and at rest.
func (w *world) beginIncident() *incident {
	i := &incident{allowed: map[*vm]interruption{}}
	if !w.atRest() {
		return i
	}
	for name := range w.configs {
		if v := w.vm(name); v.running() != nil {
			i.allowed[v] = keepRunning
		}
	}
	w.incident = i
	return i
}

// atRest reports whether the pool is redundant, and has neither a fault nor anything to do.
func (w *world) atRest() bool {
	busy := len(w.commands) > 0 || time.Now().Before(w.settledAt) || slices.ContainsFunc(w.operations, (*operation).running)
	if busy || !w.healthy() || w.slowLinks || slices.ContainsFunc(w.machines, (*machine).portIsSuspect) {
		return false
	}
	s := w.status(w.next((*machine).serving))
	return s.GetRedundant() && len(s.ToDoItems) == 0
}

func (w *world) awaitRest() error {
	w.settle()
	if !w.poll(convergeTime, w.atRest) {
		return errors.New("the pool has a fault, or something to do")
	}
	return nil
}

// allowFailovers lets the guests on a machine leave it. atHA is what that may cost at level ha.
func (i *incident) allowFailovers(m *machine, atHA interruption) {
	for v := range i.allowed {
		if v.running().m != m {
			continue
		}
		switch m.w.configs[v.name].Level {
		case model.LevelFT:
			i.allowed[v] = resume
		case model.LevelHA:
			i.allowed[v] = atHA
		default:
			i.allowed[v] = boot
		}
	}
}

// checkCause is called when a guest starts.
func (w *world) checkCause(g *guest) {
	if w.incident == nil {
		return
	}
	switch allowed, ran := w.incident.allowed[g.vm]; {
	case !ran:
	case !g.twin && allowed < boot:
		w.violate(RuleHarmed, "%s boots without cause", g)
	case allowed < resume:
		w.violate(RuleHarmed, "%s was moved without cause", g)
	}
}

// checkRedirection is called when a guest's traffic is redirected through another host.
func (w *world) checkRedirection(g *guest) {
	if g.redirected {
		return
	}
	g.redirected = true
	w.say("%s is redirected", g)
	if i := w.incident; i != nil && (!i.redirects || i.host != g.m) {
		w.violate(RuleHarmed, "%s is redirected without cause", g)
	}
}

var errNoIncident = errors.New("the last fault was not the only one of a redundant pool")

// expectReport waits until the members must know of the incident, and checks what they say and that the guests answer.
func (w *world) expectReport() error {
	i := w.incident
	if i == nil || i.healed {
		return errNoIncident
	}
	w.sleep(time.Until(i.due))
	w.showStatus(w.machines[0])
	for _, m := range w.machines {
		if !w.belongs(m) {
			continue
		}
		s := w.status(m)
		if s != nil && i.component != health.CPUFeatures {
			s.FailedComponents = slices.DeleteFunc(s.FailedComponents, w.isTrueCPUMismatch)
		}
		if rule, text := i.judge(s); rule != "" && w.incident == i {
			w.showStatus(w.machines...)
			w.violate(rule, "%s %s", m.label, text)
		}
	}
	if v := w.unanswering(i); v != "" && w.incident == i {
		w.violate(RuleRedundant, "the pool was redundant, but %s does not answer after one fault", v)
	}
	return nil
}

// judge returns what is wrong with a status, and the rule that this violates.
func (i *incident) judge(s *v1.StatusResponse) (rule, text string) {
	if s == nil {
		return RuleStuck, "does not answer"
	}
	for _, f := range s.FailedComponents {
		onItsHost := i.reported
		if i.host != nil {
			onItsHost = f.Member == i.host.name() || f.Peer == i.host.name()
		}
		if f.Component != string(i.component) || !onItsHost {
			return RuleUntrue, "blames a component that works: " + f.Text
		}
	}
	row := i.component.Row()
	hasToDo := slices.ContainsFunc(s.ToDoItems, func(item *v1.ToDo) bool { return todo.Is(item, row.ToDo) })
	replaced := i.host != nil && !i.host.hasMirroredGuest(anyGuest) // the pool has moved its copies to other hosts
	switch {
	case i.endangers && !replaced && s.Redundant:
		return RuleRedundant, fmt.Sprintf("says REDUNDANT, although a %s %s", row.Title, row.Failed)
	case i.reported && (len(s.FailedComponents) == 0 || !hasToDo):
		return RuleUntrue, fmt.Sprintf("does not report in time that a %s %s", row.Title, row.Failed)
	}
	return "", ""
}

// unanswering returns a VM that has not answered lately although its level covers the incident, or "".
func (w *world) unanswering(i *incident) string {
	for _, name := range slices.Sorted(maps.Keys(w.configs)) {
		v, level := w.vm(name), w.configs[name].Level
		allowed, ran := i.allowed[v]
		cutOff := v.running() != nil && !v.running().m.port.works()
		redirectable := level >= model.LevelHA && w.haveReplicationLink(w.configs[name].Homes)
		uncovered := level == model.LevelNone && allowed == boot || cutOff && !redirectable
		if ran && !uncovered && time.Since(v.answered) > detectionTime {
			return name
		}
	}
	return ""
}

// expectRecovery ends all faults, and demands that the pool gets over the incident without an operator.
func (w *world) expectRecovery() error {
	w.heal()
	i := w.incident
	if i == nil || i.lasts {
		return errNoIncident
	}
	var remains string
	recovered := func() bool {
		remains = w.remainsOf(i)
		return remains == "" || w.incident != i
	}
	if w.sleep(detectionTime); !w.poll(recoveryTime, recovered) {
		w.showStatus(w.machines...)
		w.violate(RuleStuck, "%v after its only fault ended, %s", recoveryTime, remains)
	}
	return nil
}

// remainsOf returns what is not yet as it was before an incident, or "".
func (w *world) remainsOf(i *incident) string {
	if v := w.unanswering(i); v != "" {
		return v + " does not answer"
	}
	for _, name := range slices.Sorted(maps.Keys(w.configs)) {
		if g := w.vm(name).running(); g != nil && g.redirected {
			return g.String() + " is still redirected"
		}
	}
	for _, m := range w.machines {
		if !w.belongs(m) {
			continue
		}
		s := w.status(m)
		mismatch := slices.ContainsFunc(s.GetFailedComponents(), w.isTrueCPUMismatch)
		if failed := slices.DeleteFunc(s.GetFailedComponents(), w.isTrueCPUMismatch); len(failed) > 0 {
			return m.label + " still says: " + failed[0].Text
		}
		if !s.GetRedundant() && !mismatch && !slices.ContainsFunc(s.GetToDoItems(), i.needsOperator) {
			return m.label + " does not say REDUNDANT"
		}
	}
	return ""
}

// needsOperator reports whether a to-do may remain of the incident. A device without an identity is known by its data, and the disks
// are so small that a guest may have overwritten most of that just before a power cut.
func (i *incident) needsOperator(item *v1.ToDo) bool {
	mayBeUnrecognizable := i.reset != nil && i.reset.anonymous && item.Member == i.reset.name()
	return todo.Is(item, todo.OutOfService) || todo.Is(item, todo.DeviceUnrecognized) && mayBeUnrecognizable
}

// isTrueCPUMismatch reports whether a fault is about processors that do differ. Any incident can bring that out, if it moves a guest
// or a copy.
func (w *world) isTrueCPUMismatch(f *v1.FailedComponent) bool {
	return health.Component(f.Component) == health.CPUFeatures && w.outlastsHeal(f)
}

// outlastsHeal reports whether a component may still have failed when all faults have ended.
func (w *world) outlastsHeal(f *v1.FailedComponent) bool {
	switch health.Component(f.Component) {
	case health.DeviceModel:
		m := w.named(f.Member)
		return m != nil && m.hasBrokenQEMU()
	case health.CPUFeatures:
		return slices.ContainsFunc(w.machines, func(m *machine) bool {
			return m.hasMirroredGuest(func(g *guest, _ *pool.Config) bool { return g.microcode > m.microcode })
		})
	}
	return false
}
