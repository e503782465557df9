package daemon

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/link"
	"holdfast/xen/member"
)

// refusals are the clones that this member's links refuse, and the refusals that it meets itself. They belong to the loop.
type refusals struct {
	clones map[clone]time.Time // when each was refused last

	last link.Refusal // of this machine
	by   model.NodeID
	at   time.Time

	// withdrawn says why this machine has stopped sending and receiving messages; nil: it has not. It keeps connecting,
	// so that the members keep naming it.
	withdrawn *link.Refusal
}

// clone is a second machine with a member's key.
type clone struct {
	of      model.NodeID
	address string
}

// load finds out whether this machine was refused as a clone before.
func (r *refusals) load(d *Daemon) (err error) {
	r.withdrawn, err = member.ReadClone(d.cfg.State)
	return err
}

// recent reports whether a refusal at some time still counts. Members try to connect several times within Config.Silence.
func (d *Daemon) recent(at time.Time) bool { return time.Since(at) < 3*d.cfg.Silence }

// sawClone notes that a second machine with a member's key was refused.
func (d *Daemon) sawClone(of model.NodeID, r link.Refusal) {
	seen := d.refusals.clones
	if seen == nil {
		seen = map[clone]time.Time{}
		d.refusals.clones = seen
	}
	maps.DeleteFunc(seen, func(_ clone, at time.Time) bool { return !d.recent(at) })
	name, second := d.memberName(of), clone{of, r.Refused}
	if _, known := seen[second]; !known {
		d.log.Warn("a second machine has a member's key", "member", name, "address", r.Refused)
		d.operators.say(warning, "clone", "", name, "%s", d.sentence(cloneAdvice(name, r.Refused)))
	}
	seen[second] = time.Now()
}

func cloneAdvice(name, address string) string {
	return fmt.Sprintf("a second machine at %s has the key of %s, and is refused as a clone. Switch it off, or run holdfast status there.", address, name)
}

// wasRefused notes that a member refuses this machine. A clone that is not where the pool's log has its member
// withdraws for good, or it would take over during the member's next reboot. Of two machines at the same addresses
// neither does, because members may disagree about which of them came first.
func (d *Daemon) wasRefused(by model.NodeID, refusal link.Refusal) {
	r := &d.refusals
	news := !d.recent(r.at) || r.last.Reason != refusal.Reason
	r.last, r.by, r.at = refusal, by, time.Now()
	if refusal.Reason == link.Clone && r.withdrawn == nil && d.moved() && !d.node.Decides() {
		r.withdrawn = &refusal
		if err := member.MarkClone(d.cfg.State, refusal); err != nil {
			d.log.Error("this machine cannot record that it is a clone", "error", err)
		}
	}
	if news {
		text := d.describeRefusal(refusal)
		d.log.Error(text, "refused by", d.memberName(by))
		d.operators.say(critical, "excluded", "", d.memberName(d.cfg.Engine.ID), "%s", text)
	}
}

// describeRefusal says what a refusal means for this machine.
func (d *Daemon) describeRefusal(r link.Refusal) string {
	self := d.cfg.Members[d.cfg.Engine.ID].Name
	switch r.Reason {
	case link.Clone:
		return fmt.Sprintf("This machine is a clone of %s, which is running at %s. The pool refuses it, and it starts no VM.", self, r.Member)
	case link.Departed:
		return self + " does not belong to the pool any more, and its key is revoked."
	}
	return fmt.Sprintf("The pool refuses this machine: %s.", r.Reason)
}

// refusal returns why this machine is kept out of the pool, or nil.
func (w *view) refusal() *link.Refusal {
	r := &w.d.refusals
	switch {
	case r.withdrawn != nil:
		return r.withdrawn
	case w.d.recent(r.at) && !w.decides && !w.heard.Has(r.by):
		return &r.last
	}
	return nil
}

// exclusion says that for people; nothing if the machine is not kept out.
func (w *view) exclusion() string {
	if r := w.refusal(); r != nil {
		return w.d.describeRefusal(*r)
	}
	return ""
}

// clones returns the addresses of the refused machines that have a member's key.
func (w *view) clones(id model.NodeID) (addresses []string) {
	if r := w.refusal(); id == w.self && r != nil && r.Reason == link.Clone {
		return []string{r.Refused}
	}
	for second, at := range w.d.refusals.clones {
		if second.of == id && w.d.recent(at) {
			addresses = append(addresses, second.address)
		}
	}
	slices.Sort(addresses)
	return addresses
}

// moved reports whether this machine has other addresses than the pool's log has for its member.
func (d *Daemon) moved() bool {
	listed, found := d.described(d.cfg.Engine.ID)
	return found && listed.Addresses != d.cfg.Members[d.cfg.Engine.ID].Addresses
}

// identityToDo returns what a person has to do about clones, revoked keys and changed addresses.
func (w *view) identityToDo(s *v1.StatusResponse) (todo []string) {
	d := w.d
	rejoin := fmt.Sprintf("to make this machine a new member, remove identity.json from %s, restart holdfastd, and use holdfast invite on a member.", d.cfg.State)
	switch r := w.refusal(); {
	case d.refusals.withdrawn != nil:
		return []string{rejoin, fmt.Sprintf("to have it replace %s, switch that off for good, remove %s here, and restart holdfastd.", s.By, member.ClonePath(d.cfg.State))}
	case r != nil:
		return []string{rejoin}
	case d.moved() && !w.decides:
		listed, _ := d.described(w.self)
		addresses := slices.DeleteFunc(listed.Addresses[:], func(a string) bool { return a == "" })
		todo = append(todo, fmt.Sprintf("the addresses of %s have changed, and the pool still has the old ones: %s. It follows as soon as %[1]s reaches members that are up to date "+
			"and have kept theirs. Check routes and firewalls, or put the old addresses back in %[3]s.", s.By, strings.Join(addresses, ", "), configFile))
	}
	for _, m := range s.Members {
		for _, address := range m.Clones {
			todo = append(todo, cloneAdvice(m.Name, address))
		}
	}
	return todo
}
