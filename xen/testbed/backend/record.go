package backend

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"holdfast/engine/model"
	enginepool "holdfast/engine/pool"
	"holdfast/scenarios"
	"holdfast/sim"
	v1 "holdfast/xen/api/holdfast/v1"
)

// Finish implements scenarios.Pool.
func (p *pool) Finish() *scenarios.Record {
	p.Run(p.Now())
	r := &scenarios.Record{Violations: p.violations, Notices: p.notices(), MembersUnsettled: p.MembersUnsettled()}
	for _, v := range p.vms {
		r.VMs = append(r.VMs, p.recordOf(v))
		c := v.checkpoints
		r.Checkpoints, r.Suspended, r.LongestSuspended = r.Checkpoints+c.count, r.Suspended+c.sum, max(r.LongestSuspended, c.longest)
	}
	for _, v := range p.lan.Violations() {
		r.Violations = append(r.Violations, sim.Violation{Rule: v.Rule, At: p.Now(), Text: v.Text})
	}
	for _, n := range r.Notices {
		if n.Kind == model.NoticeDiffers { // no fault changes a disk without its checksums showing it
			r.Violations = append(r.Violations, sim.Violation{Rule: "R7", At: n.At, VM: n.VM, Text: "the copies in sync differ: " + n.Detail})
		}
	}
	p.close()
	return r
}

func (p *pool) recordOf(v *vm) scenarios.VMRecord {
	for _, m := range p.members {
		v.endSpan(m, p.Now())
	}
	r := scenarios.VMRecord{
		Changes: p.observer.allChanges(v.Name), Spans: v.spans, Boots: p.lan.Counts(v.Name).Boots,
		Serving: p.serving(v.id), Redundant: p.Redundant(v.id), MemoryLosses: v.losses,
	}
	if v.points != nil {
		r.Cuts, r.RecoveryAge = v.points.cuts, v.recoveryAge
	}
	for i := range r.Changes {
		r.Changes[i].Config = p.scriptConfig(v.id, r.Changes[i].Config)
	}
	for _, l := range v.losses {
		if l.Alone && !v.Service.OnDisk() {
			r.MemoryCuts = append(r.MemoryCuts, sim.Cut{Lo: -1, At: l.At})
		}
	}
	return r
}

// notices returns what the members said, in the script's numbers.
func (p *pool) notices() []sim.Notice {
	list := p.observer.allNotices()
	for i := range list {
		n := &list[i]
		n.VM, n.Node, n.Detail = p.scriptVM(n.VM), p.scriptMember(n.Node), p.scriptText(n.Detail)
	}
	list = append(list, p.refusals...)
	for _, m := range p.members {
		list = append(list, p.daemonNotices(m)...)
	}
	slices.SortStableFunc(list, func(a, b sim.Notice) int { return cmp.Compare(a.At, b.At) })
	return list
}

// daemonNotices returns the notices that a daemon gives, not its engine. They are in its event log only.
func (p *pool) daemonNotices(m *member) (list []sim.Notice) {
	if _, running := m.view(); !running {
		return nil
	}
	log, err := m.process.daemon.Operators().Events(p.ctx, &v1.EventsRequest{All: true})
	if err != nil {
		return nil
	}
	for _, e := range log.Events {
		for _, kind := range []model.NoticeKind{model.NoticeUnwritable, model.NoticeClone} {
			if e.Kind == kind.String() {
				n := model.Notice{Kind: kind, Node: p.memberNamed(e.Member).id, Detail: e.Text}
				list = append(list, sim.Notice{At: model.Time(e.Time.AsTime().Sub(p.began)), Member: m.id, Notice: n})
			}
		}
	}
	return list
}

// The pool numbers members as they join, and VMs by who takes them in. The following translate into the script's numbers.

func (p *pool) scriptMember(id model.NodeID) model.NodeID {
	for _, m := range p.members {
		if m.numbers.Has(id) {
			return m.id
		}
	}
	return model.NoNode
}

func (p *pool) scriptMembers(set model.NodeSet) (out model.NodeSet) {
	for _, m := range p.members {
		if set&m.numbers != 0 {
			out = out.With(m.id)
		}
	}
	return out
}

func (p *pool) scriptVM(id model.VMID) model.VMID {
	if v := p.vmNamed(p.observer.name(id)); v != nil {
		return v.id
	}
	return 0
}

func (p *pool) scriptConfig(id model.VMID, c enginepool.Config) enginepool.Config {
	c.VM, c.Primary, c.Secondary, c.By = id, p.scriptMember(c.Primary), p.scriptMember(c.Secondary), p.scriptMember(c.By)
	c.Homes, c.InSync = p.scriptMembers(c.Homes), p.scriptMembers(c.InSync)
	c.Recovery, c.Former = p.scriptMember(c.Recovery), p.scriptMembers(c.Former)
	return c
}

// numbered is how the engine's texts name hosts and VMs.
var numbered = regexp.MustCompile(`\b(host|VM) [0-9]+\b`)

func (p *pool) scriptText(text string) string {
	return numbered.ReplaceAllStringFunc(text, func(words string) string {
		kind, digits, _ := strings.Cut(words, " ")
		n, _ := strconv.Atoi(digits) // one that is too large becomes 0
		if kind == "VM" {
			return "VM " + strconv.Itoa(int(p.scriptVM(model.VMID(n))))
		}
		return "host " + strconv.Itoa(int(p.scriptMember(model.NodeID(n))))
	})
}
