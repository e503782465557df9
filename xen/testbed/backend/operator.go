package backend

import (
	"errors"
	"fmt"
	"time"

	"holdfast/engine/model"
	"holdfast/faults"
	"holdfast/scenarios"
	"holdfast/sim"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/daemon"
)

// How the operator behaves, as in the simulator.
const (
	retryEvery = 100 * time.Millisecond
	// patience is how long the operator looks for a member that has a leader, before any running one will do.
	patience = 10 * time.Second
	// persistent is how long orders may wait that the operator would repeat until they are carried out, in seconds.
	persistent = 600
	// watchTime is how long the operator keeps looking after the faults end, once a second: members that return report what
	// went wrong while they were away.
	watchTime = 30 * time.Second
	// maxLooks is how often the operator reads a VM's revision for one order.
	maxLooks = 3
)

var administrator = api.Principal{Name: "script", Role: api.Admin}

var methods = map[faults.Move]v1.Migration_Method{faults.MoveLive: v1.Migration_LIVE, faults.MoveShutdown: v1.Migration_SHUTDOWN}

// request is a command for the operators' API.
type request struct {
	*v1.DoRequest
	at    *member // who is asked; nil: the first that can reach the pool
	vm    *vm     // what it is about; may be nil
	about *member // likewise
}

// submit gives an order of the script in the background.
func (p *pool) submit(f *faults.Fault, m, peer *member) error {
	v := p.vmNamed(f.VM)
	r := request{DoRequest: &v1.DoRequest{}, vm: v}
	aboutVM := &v1.AboutVM{Vm: f.VM}
	switch f.Kind {
	case faults.Override:
		m.overrode = true
		r.at, r.about, r.Confirm, r.Order = m, peer, peer.name, &v1.DoRequest_DeclareDead{DeclareDead: &v1.AboutMember{Member: peer.name}}
	case faults.ForceStart:
		r.at, r.Confirm, r.Order = m, f.VM, &v1.DoRequest_ForceStart{ForceStart: &v1.ForceStart{Vm: f.VM, On: m.name}}
	case faults.DiscardCopy:
		r.about, r.Confirm, r.Order = m, f.VM, &v1.DoRequest_DiscardCopy{DiscardCopy: &v1.DiscardCopy{Vm: f.VM, On: m.name}}
	case faults.SetLevel:
		r.Order = &v1.DoRequest_Protect{Protect: &v1.Protect{Vm: f.VM, Level: f.Level.String()}}
	case faults.Migrate, faults.HandOver:
		r.Order = &v1.DoRequest_Migrate{Migrate: &v1.Migrate{Vm: f.VM, Method: methods[f.Move]}}
	case faults.ReplaceHome:
		r.about, r.Order = m, &v1.DoRequest_MoveCopy{MoveCopy: &v1.MoveCopy{Vm: f.VM, From: m.name, To: peer.name}}
		if hasCapacities(p.script) {
			p.goroutines.Go(func() { p.giveAfterNewVMs(r) })
			return nil
		}
	case faults.StopVM:
		r.Order = &v1.DoRequest_Stop{Stop: aboutVM}
	case faults.StartVM:
		r.WithinSeconds, r.Order = persistent, &v1.DoRequest_Start{Start: aboutVM}
	case faults.ForgetVM:
		r.Confirm, r.Order = f.VM, &v1.DoRequest_Forget{Forget: aboutVM}
	case faults.Maintain:
		r.about, r.Order = m, &v1.DoRequest_Maintain{Maintain: &v1.AboutMember{Member: m.name}}
		p.ends(f, func() { _ = p.submit(&faults.Fault{Kind: faults.Resume}, m, nil) }) // that kind cannot fail
	case faults.Resume:
		r.about, r.WithinSeconds, r.Order = m, persistent, &v1.DoRequest_Resume{Resume: &v1.AboutMember{Member: m.name}}
	case faults.LeaveWitness:
		m = p.members[len(p.members)-1]
		fallthrough
	case faults.LeaveHost:
		r.about, r.Order = m, &v1.DoRequest_Leave{Leave: &v1.AboutMember{Member: m.name}}
	default:
		return p.task(f, m, v)
	}
	p.goroutines.Go(func() { p.give(r) })
	return nil
}

// acceptLoss discards a copy that the pool keeps for writes from before an override, which accepts their loss in a script. What
// was written in a rival history, or after an override of the host's own, needs another word.
func (p *pool) acceptLoss(m *member, n model.Notice) {
	if name := p.observer.name(n.VM); n.Gen.Era() != 0 && !m.overrode && !p.observer.hadRival(n.VM) {
		discard := &v1.DoRequest_DiscardCopy{DiscardCopy: &v1.DiscardCopy{Vm: name, On: m.name}}
		v := p.vmNamed(name)
		p.goroutines.Go(func() { p.give(request{DoRequest: &v1.DoRequest{Confirm: name, Order: discard}, at: m, vm: v}) })
	}
}

// task does what takes other steps than one order of the API.
func (p *pool) task(f *faults.Fault, m *member, v *vm) error {
	switch f.Kind {
	case faults.JoinWitness:
		m = p.members[len(p.members)-1]
		fallthrough
	case faults.JoinHost:
		return p.add(m)
	case faults.CommandVM:
		p.goroutines.Go(func() { p.protect(v, false) })
	case faults.AddRecovery, faults.RemoveRecovery, faults.TestFailOver, faults.FailOver, faults.FailBack:
		p.submitRecovery(f, m, v)
	case faults.ClearFaults:
		p.clearFaults()
	case faults.MTBF:
		p.setMTBF(f, m, v)
	default:
		p.unknown(f)
	}
	return nil
}

// setMTBF sets a component's threshold. A machine that has not joined has no components in the pool, so that command is refused.
func (p *pool) setMTBF(f *faults.Fault, m *member, v *vm) {
	o := scenarios.RuleOf(f)
	if o.Within = persistent * time.Second; f.Part != faults.PartVM {
		if m.identity == nil {
			p.refusals = append(p.refusals, sim.Notice{At: p.Now(), Member: m.id, Notice: model.Notice{
				Kind: model.NoticeRefused, Node: m.id, Detail: m.name + " is not a member",
			}})
			return
		}
		o.Node = m.identity.ID
	}
	if f.Part >= faults.PartDisk {
		o.VM = p.observer.newest(v.Name).VM
	}
	p.ask(o, m)
}

// ask gives the engine a command that the operators' API does not have, in the background.
func (p *pool) ask(o model.Command, about *member) {
	p.goroutines.Go(func() {
		if at, err := p.connect(nil, about); err == nil {
			_, _ = at.daemon.Ask(p.ctx, o) // the observer sees the answer
		}
	})
}

// watch calls look once a second for watchTime.
func (p *pool) watch(look func()) {
	for d := time.Duration(0); d < watchTime; d += time.Second {
		p.after(d, look)
	}
}

func (p *pool) clearFaults() {
	p.watch(func() {
		for _, m := range p.members {
			if v, _ := m.view(); v.troubled {
				command := &v1.DoRequest{WithinSeconds: persistent, Order: &v1.DoRequest_Clear{Clear: &v1.Clear{}}}
				p.goroutines.Go(func() { p.give(request{DoRequest: command}) })
				return
			}
		}
	})
}

func (p *pool) startAll() {
	p.watch(func() {
		for _, v := range p.vms {
			if p.Config(v.id).Off {
				_ = p.submit(&faults.Fault{Kind: faults.StartVM, VM: v.Name}, nil, nil) // that kind cannot fail
			}
		}
	})
}

// connection is an operator's way to a daemon.
type connection struct {
	member *member
	daemon *daemon.Daemon
}

// connect waits for a given member's daemon, or else finds one that can reach the pool and is not the one that a command is about.
func (p *pool) connect(at, about *member) (connection, error) {
	found, began := make(chan connection, 1), p.Now()
	p.waitUntil(func() bool {
		late := p.Now().Sub(began) >= patience
		for _, m := range p.members {
			v, running := m.view()
			if running && (m == at || at == nil && m != about && v.members.Has(m.identity.ID) && (v.leader != model.NoNode || late)) {
				found <- connection{m, m.process.daemon}
				return true
			}
		}
		return late
	})
	select {
	case c := <-found:
		return c, nil
	default:
		return connection{}, errors.New("no daemon takes the order")
	}
}

// give gives a command and returns its answer, or nil if there is none. It blocks. Whether the command had its effect is for the
// script's expectations to judge.
func (p *pool) give(r request) *v1.DoResponse {
	answer, err := p.do(r)
	if err != nil {
		p.say("%v: %v", r.DoRequest, err)
		return nil
	}
	p.say("%v: %v %s", r.DoRequest, answer.State, answer.Text)
	return answer
}

func (p *pool) do(r request) (*v1.DoResponse, error) {
	at, err := p.connect(r.at, r.about)
	if err != nil {
		return nil, err
	}
	began := p.Now()
	answer, err := p.send(at.daemon.Operators(), r)
	if answer.GetState() == v1.DoResponse_REFUSED && !p.observer.refusedSince(at.member.id, began) {
		p.await(p.ctx, func() { p.refused(r, at.member, answer.Text) })
	}
	return answer, err
}

// send gives a command. One that is confirmed also needs the revision that the operator has seen. If another order of the same
// instant has changed that, the operator looks again, as the refusal advises: a script has no revisions.
func (p *pool) send(operators api.Member, r request) (*v1.DoResponse, error) {
	if r.vm == nil || r.Confirm == "" {
		return operators.Do(p.ctx, administrator, r.DoRequest)
	}
	for look := 1; ; look++ {
		status, err := operators.Status(p.ctx)
		if err != nil {
			return nil, err
		}
		for _, v := range status.Vms {
			if v.Name == r.vm.Name {
				r.Expect = v.Revision
			}
		}
		answer, err := operators.Do(p.ctx, administrator, r.DoRequest)
		if answer.GetCode() != "CHANGED" || look == maxLooks {
			return answer, err
		}
	}
}

// refused notes that a daemon refused a command without asking its engine.
func (p *pool) refused(r request, by *member, why string) {
	n := model.Notice{Kind: model.NoticeRefused, Detail: why}
	if r.vm != nil {
		n.VM = p.observer.newest(r.vm.Name).VM
	}
	if r.about != nil && r.about.identity != nil {
		n.Node = r.about.identity.ID
	}
	if r.vm != nil && n.VM == 0 {
		n.VM, n.Node = r.vm.id, p.scriptMember(n.Node)
		p.refusals = append(p.refusals, sim.Notice{At: p.Now(), Member: by.id, Notice: n})
		return
	}
	p.observer.notice(by.id, n)
}

// say writes a line of the operator's into the log.
func (p *pool) say(format string, args ...any) {
	p.log.Info(fmt.Sprintf(format, args...), "at", "operator")
}
