package backend

import (
	"context"
	"time"

	"holdfast/engine/model"
	enginepool "holdfast/engine/pool"
	"holdfast/faults"
	"holdfast/scenarios"
	v1 "holdfast/xen/api/holdfast/v1"
	membership "holdfast/xen/member"
)

// startTime is when the first daemon is heard.
const startTime = 200 * time.Millisecond

// found does what "holdfast init" does on the first host. Then an operator lets the others join and protects the VMs.
func (p *pool) found() error {
	founders := p.founders()
	key, err := membership.NewKey()
	if err != nil {
		return err
	}
	first := founders[0]
	first.setIdentity(&membership.Identity{Pool: "pool", ID: 1, Name: first.name, Role: membership.Host, Key: key, Founder: 1})
	first.startAfter(startTime)
	p.goroutines.Go(func() {
		for _, m := range founders[1:] {
			p.join(m)
		}
		p.waitUntil(p.formed)
		p.applyPolicies()
		p.protectAll()
	})
	return nil
}

// founders returns the members of the new pool in the order in which they join. The first to join become voters, so those
// come first whom scripts expect to vote.
func (p *pool) founders() (list []*member) {
	var all enginepool.Members
	for _, m := range p.members {
		switch {
		case m.spare:
		case m.witness:
			all.Witness = m.id
		default:
			all.Hosts = all.Hosts.With(m.id)
		}
	}
	voters := enginepool.FirstVoters(all, p.script.Voters)
	if p.choosesHosts() { // the hosts have to be numbered in the script's order
		voters = model.Nodes(all.Hosts.First(), all.Witness)
	}
	for _, set := range []model.NodeSet{voters, all.All() &^ voters} {
		for _, m := range p.members {
			if set.Has(m.id) {
				list = append(list, m)
			}
		}
	}
	return list
}

// add has a spare machine join. One that has left the pool is installed again first, because the pool has revoked its key.
func (p *pool) add(m *member) error {
	if !m.spare && (m.identity == nil || !p.observer.hasLeft(m.identity.ID)) {
		m.powerOn()
		return nil
	}
	if !m.spare {
		m.powerOff(faults.UnsyncedLost)
		m.identity = nil
		if err := m.install(); err != nil {
			return err
		}
		m.powerOn()
	}
	m.spare = false
	p.goroutines.Go(func() { p.join(m) })
	return nil
}

// formed reports whether the pool has its voters, and all its members know that.
func (p *pool) formed() bool {
	_, newest := p.leader()
	for _, m := range p.members {
		if v, running := m.view(); !m.spare && (!running || v.applied != newest.applied || v.leader == model.NoNode) {
			return false
		}
	}
	return p.MembersUnsettled() == ""
}

// waitUntil polls a condition in the pool's goroutine. It is for operators, and returns false if the pool ends first.
func (p *pool) waitUntil(holds func() bool) bool {
	for {
		held := make(chan bool, 1)
		if !p.await(p.ctx, func() { held <- holds() }) {
			return false
		}
		if <-held {
			return true
		}
		sleep(p.ctx, retryEvery)
	}
}

// join is "holdfast invite" on a member and "holdfast join" on a new machine, repeated until it succeeds.
func (p *pool) join(m *member) {
	for p.ctx.Err() == nil {
		identity, err := p.tryJoin(m)
		if err == nil {
			p.await(p.ctx, func() {
				m.setIdentity(identity)
				m.start()
			})
			return
		}
		p.say("%s has not joined: %v", m.name, err)
		sleep(p.ctx, retryEvery)
	}
}

func (p *pool) tryJoin(m *member) (*membership.Identity, error) {
	at, err := p.connect(nil, m)
	if err != nil {
		return nil, err
	}
	role := membership.Host
	if m.witness {
		role = membership.Witness
	}
	invitation, err := at.daemon.Operators().Invite(p.ctx, &v1.InviteRequest{Role: string(role), Name: m.name})
	if err != nil {
		return nil, err
	}
	token, err := membership.ParseToken(invitation.Token)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(p.ctx, time.Minute)
	defer cancel()
	stack := m.host.NewStack()
	defer stack.Close()
	return membership.JoinOver(ctx, stack, token, m.name, m.addresses)
}

// protect is "holdfast protect" on a VM's home. It takes in a running guest if that must not see a write cache, and has
// others booted by the pool.
func (p *pool) protect(v *vm, setup bool) {
	v.adding.Store(true)
	defer v.adding.Store(false)
	name := v.Home
	if name == "" {
		name = p.place(v)
	}
	if name == "" {
		if setup {
			p.violate(scenarios.RuleSetup, "the pool has no place for %s", v.Name)
		}
		return
	}
	home := p.memberNamed(name)
	var config string
	var err error
	if !p.await(p.ctx, func() {
		if config, err = home.machine.Define(v.Name); err == nil && v.WriteThrough {
			err = home.machine.StartGuest(v.Name)
		}
	}) {
		return
	}
	if err != nil {
		p.violate("crash", "%s cannot be defined on %s: %v", v.Name, home.name, err)
		return
	}
	protect := &v1.Protect{Vm: v.Name, Level: v.Level.String(), Config: config, Second: v.Second, Boot: !v.WriteThrough}
	r := &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: protect}}
	if v.Shared {
		r.Confirm, r.Order = v.Name, &v1.DoRequest_ProtectShared{ProtectShared: protect}
	}
	answer := p.give(request{at: home, vm: v, DoRequest: r})
	for (setup || v.Shared) && answer.GetCode() == "NO_ANSWER" && p.ctx.Err() == nil { // as with --when-ready: both homes are checked
		sleep(p.ctx, time.Second)
		answer = p.give(request{at: home, vm: v, DoRequest: r})
	}
	if setup && answer.GetState() != v1.DoResponse_DONE {
		p.violate(scenarios.RuleSetup, "%s was not protected: %s", v.Name, answer.GetText())
	}
	p.cover(v)
}
