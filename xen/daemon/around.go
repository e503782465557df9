package daemon

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/hypervisor"
	"holdfast/xen/link"
)

// around is what this member notices of its own machine and of others, and the pool's log does not say. It belongs to the loop.
type around struct {
	release    hypervisor.Release // of this host
	unbootable map[string]string  // see Daemon.lookAfterWards
	clocks     map[model.NodeID]reading
	strangers  map[string]sighting // by what is said of them
	machines   map[model.NodeID]equipment
	asked      time.Time // when the members were asked last for what they have
}

// equipment is what a member had when it was asked last.
type equipment struct {
	hypervisor.Machine
	version    string            // of its daemon
	broken     map[string]string // see Daemon.broken
	wrong      map[string]string // see Daemon.wrong
	unbootable map[string]string // see Daemon.lookAfterWards
}

func (a *around) has(id model.NodeID, r *reply) {
	if a.machines == nil {
		a.machines = map[model.NodeID]equipment{}
	}
	e := equipment{version: r.Version, broken: r.Broken, wrong: r.Wrong, unbootable: r.Unbootable}
	if r.Machine != nil {
		e.Machine = *r.Machine
	}
	a.machines[id] = e
}

const (
	// fresh is for how long people are told what members had. To ask costs each host a command of the toolstack.
	fresh = 30 * time.Second
	// hurry is how long somebody who asks for the status waits for that at most.
	hurry = time.Second
)

// refresh asks members for what they have, if a person wants to know and nobody has asked for a while. Answers that take longer than
// the hurry are there for the next status.
func (d *Daemon) refresh(ctx context.Context) {
	due := false
	if err := d.inLoop(func() {
		if due = time.Since(d.around.asked) > fresh; due {
			d.around.asked = time.Now()
		}
	}); err != nil || !due {
		return
	}
	answered := make(chan struct{})
	go func() {
		d.machines(d.ctx, "")
		close(answered)
	}()
	select {
	case <-answered:
	case <-time.After(hurry):
	case <-ctx.Done():
	}
}

// reading is by how much a member's clock is ahead of this one's, and when it was asked.
type reading struct {
	at    time.Time
	ahead time.Duration
}

// sighting is since when somebody with a wrong key is met, and when that was last.
type sighting struct{ first, last time.Time }

const (
	// present is for how long a stranger counts as there after he was met. Members try to connect every second.
	present = 30 * time.Second
	// acquainted is how long it may take until members know one that has just joined.
	acquainted = 10 * time.Second
)

// stays reports whether the stranger is no new member.
func (s sighting) stays() bool { return s.last.Sub(s.first) > acquainted }

// stranger notes that somebody answers for a member, or connects, with a key that is not the expected one.
func (a *around) stranger(d *Daemon, l model.Link, of model.NodeID, address string, reason error) {
	if of != model.NoNode && !d.node.Pool().Members().All().Has(of) {
		d.net.Know(of, link.Member{}) // it left, and its address belongs to another machine by now: nobody calls it there any more
		return
	}
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	text := fmt.Sprintf("a machine of another pool, or one that was set up anew, connects from %s on %s. Take it off this network, or correct its addresses in %s", address, l, configFile)
	if of != model.NoNode {
		text = fmt.Sprintf("who answers at %s on %s is not %s, but belongs to another pool or was set up anew. Look at the addresses of both", address, l, d.memberName(of))
	}
	now := time.Now()
	s := a.strangers[text]
	if now.Sub(s.last) > present {
		s.first = now
	}
	known := s.stays()
	if s.last = now; s.stays() && !known {
		d.log.Warn("somebody has another key than expected", "address", address, "network", l, "reason", reason)
		d.operators.say(warning, "stranger", "", d.memberName(of), "%s.", strings.ToUpper(text[:1])+text[1:])
	}
	maps.DeleteFunc(a.strangers, func(_ string, old sighting) bool { return now.Sub(old.last) > present })
	if a.strangers == nil {
		a.strangers = map[string]sighting{}
	}
	a.strangers[text] = s
}

// configFile is where people set a machine's addresses.
const configFile = "holdfast.toml"

const (
	// farOff is the difference of two clocks that people are told of. Nothing but the times of events, and of tokens, depends on them.
	farOff = time.Minute
	// compareEvery is how often the clocks are compared.
	compareEvery = 10 * time.Minute
)

// compareClocks asks each member for its time, soon after it is heard and then now and again.
func (d *Daemon) compareClocks() {
	for {
		var due []model.NodeID
		if d.inLoop(func() { due = d.around.due(d.look().heard.Without(d.cfg.Engine.ID)) }) != nil {
			return
		}
		for _, id := range due {
			asked := d.cfg.Clock()
			r, err := d.question(d.ctx, id, question{Time: asked})
			if err == nil {
				middle := asked.Add(d.cfg.Clock().Sub(asked) / 2)
				d.call(func() { d.around.compared(d, id, r.Time.Sub(middle)) })
			}
		}
		select {
		case <-time.After(tendEvery):
		case <-d.ctx.Done():
			return
		}
	}
}

// due returns who of the members has not been asked for a while.
func (a *around) due(members model.NodeSet) (due []model.NodeID) {
	for ; !members.Empty(); members = members.Without(members.First()) {
		if id := members.First(); time.Since(a.clocks[id].at) > compareEvery || a.clocks[id].off() {
			due = append(due, id)
		}
	}
	return due
}

// doubt has a member's clock compared again soon. It was right, perhaps until its machine booted.
func (a *around) doubt(id model.NodeID) {
	if !a.clocks[id].off() {
		delete(a.clocks, id)
	}
}

// off reports whether people have to set a clock.
func (r reading) off() bool { return r.ahead.Abs() > farOff }

func (a *around) compared(d *Daemon, id model.NodeID, ahead time.Duration) {
	if a.clocks == nil {
		a.clocks = map[model.NodeID]reading{}
	}
	old, r := a.clocks[id], reading{time.Now(), ahead}
	if a.clocks[id] = r; r.off() && !old.off() {
		d.operators.say(warning, "clock", "", d.memberName(id), "%s.", r.text(d, id))
	}
}

func (r reading) text(d *Daemon, id model.NodeID) string {
	self, other := d.memberName(d.cfg.Engine.ID), d.memberName(id)
	return fmt.Sprintf("The clocks of %s and %s differ by %v, so the times of events mislead. Set the wrong one: timedatectl", self, other, r.ahead.Abs().Round(time.Second))
}

// toDo returns what a person has to do about all this.
func (a *around) toDo(d *Daemon) (todo []string) {
	for text, s := range a.strangers {
		if s.stays() && time.Since(s.last) < present {
			todo = append(todo, text+".")
		}
	}
	slices.Sort(todo)
	for id := range model.MaxNode + 1 {
		if r := a.clocks[id]; r.off() {
			text := r.text(d, id)
			todo = append(todo, strings.ToLower(text[:1])+text[1:])
		}
	}
	return slices.Concat(todo, d.cables(), d.releases(), d.misplaced())
}

// cables names the links on which only one of two hosts has an address. More hosts need not all have the same links.
func (d *Daemon) cables() (todo []string) {
	hosts := d.node.Pool().Members().Hosts
	for rest := hosts; hosts.Len() == pool.MinHosts && !rest.Empty(); rest = rest.Without(rest.First()) {
		host, other := d.member(rest.First()), d.member(hosts.Without(rest.First()).First())
		var lacks []string
		for l := range model.Link(model.NumLinks) {
			if host.Key != "" && host.Addresses[l] == "" && other.Addresses[l] != "" {
				lacks = append(lacks, l.String())
			}
		}
		if len(lacks) > 0 {
			todo = append(todo, fmt.Sprintf("%s has no address on %s, where %s has one: copies of VMs take another network. Set it in %s on %[1]s, then: systemctl restart holdfastd",
				host.Name, list(lacks), other.Name, configFile))
		}
	}
	return todo
}

// memberDocument is what the pool's log has of a member: where it is found, and what it runs guests with.
type memberDocument struct {
	link.Member
	hypervisor.Release
}

// release returns what a host runs guests with, as the pool's log has it.
func (d *Daemon) release(id model.NodeID) hypervisor.Release {
	var m memberDocument
	d.read(model.DocumentKey{Node: id, Number: documentMember}, &m)
	return m.Release
}

// releases names the hosts between which no guest can go on from memory.
func (d *Daemon) releases() (todo []string) {
	first := model.NoNode
	for rest := d.node.Pool().Members().Hosts; !rest.Empty(); rest = rest.Without(rest.First()) {
		if first == model.NoNode {
			first = rest.First()
			continue
		}
		if why := d.differ(first, d.release(first), rest.First(), d.release(rest.First()), true); why != "" {
			todo = append(todo, why+". No VM can be taken to level ft between them; bring both to the same version")
		}
	}
	return todo
}

// differ says why a guest cannot go on from memory between two hosts, or nothing. Corrections of a version change no state.
func (d *Daemon) differ(one model.NodeID, r hypervisor.Release, other model.NodeID, s hypervisor.Release, emulated bool) string {
	for _, part := range []struct{ what, one, other string }{{"Xen", r.Xen, s.Xen}, {"QEMU", r.DeviceModel, s.DeviceModel}} {
		if part.what == "QEMU" && !emulated || part.one == "" || part.other == "" || series(part.one) == series(part.other) {
			continue
		}
		return fmt.Sprintf("%s has %s %s and %s has %s", d.memberName(one), part.what, part.one, d.memberName(other), part.other)
	}
	return ""
}

// series returns the first two numbers of a version: 4.17 of 4.17.5.
func series(version string) string {
	parts := strings.SplitN(version, ".", 3)
	return strings.Join(parts[:min(2, len(parts))], ".")
}
