package daemon

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/link"
	"holdfast/xen/member"
)

// tendEvery is how often a member looks whether the pool knows it as it is.
const tendEvery = 5 * time.Second

// tend writes into the pool's log what only this member may know: where it is found, the invitations that came with the pool, who has left and
// still votes, and that its machine has booted.
func (d *Daemon) tend() {
	for {
		order := make(chan model.Order, 1)
		if !d.call(func() { order <- d.untold() }) {
			return
		}
		if o := <-order; o.Kind != 0 {
			answer, err := d.Ask(d.ctx, o)
			if err != nil {
				return
			}
			if answer.Kind == model.NoticeDone {
				continue
			}
		}
		select {
		case <-time.After(tendEvery):
		case <-d.somebodyLeft:
		case <-d.ctx.Done():
			return
		}
	}
}

// untold returns the order that tells the pool the next thing that it does not know, or takes back what ended with a boot; none: a zero one.
func (d *Daemon) untold() model.Order {
	self := d.cfg.Engine.ID
	if !d.node.Pool().Members().All().Has(self) {
		return model.Order{}
	}
	key, written := model.DocumentKey{Node: self, Number: documentMember}, memberDocument{}
	if now := (memberDocument{d.cfg.Members[self], d.around.release}); !d.read(key, &written) || written != now {
		return d.write(key, now)
	}
	invitations := model.DocumentKey{Number: documentInvitations}
	if len(d.cfg.Invitations) > 0 && d.node.Pool().Document(invitations).Revision == 0 {
		return d.write(invitations, d.cfg.Invitations)
	}
	if o := d.noteLeavers(); o.Kind != 0 {
		return o
	}
	return d.takeBack()
}

// join answers a machine that wants to become a member.
func (d *Daemon) join(key link.Fingerprint, conn net.Conn) {
	err := member.Serve(conn, key, func(m link.Member, r member.Request) (member.Welcome, error) {
		role, err := d.redeem(&m, r.Secret)
		if err != nil {
			return member.Welcome{}, err
		}
		return d.admit(m, role)
	})
	if err != nil {
		d.log.Warn("a machine did not join", "from", conn.RemoteAddr(), "reason", err)
	}
}

// redeem finds the invitation with a secret and takes it out of the pool's, so that it counts once. The machine gets the name and role that it says. One that
// cannot join keeps its token.
func (d *Daemon) redeem(m *link.Member, secret []byte) (role member.Role, err error) {
	err = d.rewrite(d.ctx, func() (model.Order, error) {
		key, all := d.invitations()
		i := slices.IndexFunc(all, func(i member.Invitation) bool { return i.Is(secret) })
		switch {
		case i < 0:
			return model.Order{}, errors.New("the token was used already, or is of another pool: make a new one with holdfast invite")
		case time.Now().After(all[i].Expires):
			return model.Order{}, errors.New("the token is older than an hour: make a new one with holdfast invite")
		case all[i].Name != "":
			m.Name = all[i].Name
		}
		role = all[i].Role
		return d.write(key, slices.Delete(all, i, i+1)), d.full(m.Name, role)
	})
	return role, err
}

// full returns why nobody can become a member with that name and role, or nil.
func (d *Daemon) full(name string, role member.Role) error {
	if witness := d.node.Pool().Members().Witness; role == member.Witness && witness != model.NoNode {
		return fmt.Errorf("the pool has a witness already, %s, and needs no other one. If that is lost: holdfast leave %[1]s", d.memberName(witness))
	}
	return d.taken(name)
}

// taken returns why nobody can become a member with that name, or nil.
func (d *Daemon) taken(name string) error {
	if name == "" || d.findMember(name) == model.NoNode {
		return nil
	}
	return fmt.Errorf("the pool has a member named %s already: choose another name with --name, or let that one leave first: holdfast leave %[1]s", name)
}

// admit makes a machine a member and returns what it has to know. Several may come at once, also to other members. A number
// belongs to the first one that is described under it, and the others get another.
func (d *Daemon) admit(m link.Member, role member.Role) (member.Welcome, error) {
	for {
		w, err := d.welcomeMember(m.Name)
		if err != nil {
			return w, err
		}
		err = d.insist(d.ctx, model.Order{Kind: model.OrderJoin, Node: w.ID, Witness: role == member.Witness})
		if err == nil {
			err = d.insist(d.ctx, first(model.DocumentKey{Node: w.ID, Number: documentMember}, m))
		} else if now, _ := d.welcomeMember(m.Name); now.ID != w.ID {
			continue // another one has the number by now
		}
		if !errors.Is(err, errChanged) {
			return w, err
		}
	}
}

// welcomeMember returns the members that a new one can turn to, and its number: one above all that are in use. A member that left uses its own while it votes.
func (d *Daemon) welcomeMember(name string) (member.Welcome, error) {
	w := member.Welcome{ID: 1, Name: name, Founder: d.cfg.Engine.Hosts.First(), Contacts: map[model.NodeID]link.Member{}}
	var taken error
	if err := d.inLoop(func() {
		taken = d.taken(name) // by a machine that joined at the same time
		members := d.node.Pool().Members().All()
		used := members | d.node.Voters()
		for id := model.NodeID(1); id <= model.MaxNode; id++ {
			if m := d.member(id); used.Has(id) || m.Key != "" {
				w.ID = id + 1
				if members.Has(id) {
					w.Contacts[id] = m
				}
			}
		}
	}); err != nil {
		return w, err
	}
	if w.ID > model.MaxNode {
		return w, errors.New("the pool has used all of its member numbers")
	}
	return w, taken
}
