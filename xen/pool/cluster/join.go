package cluster

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/base/names"
	"holdfast/xen/core/node"
	"holdfast/xen/member"
	"holdfast/xen/member/link"
)

// A machine joins with a token that any member can make:
//
//	Invite ─► the pool's log has the invitation ─► the machine connects ─► redeem removes it ─► Admit gives the machine a number

var invitationsKey = model.DocumentKey{Number: node.DocumentInvitations}

// RefusedError says why the pool cannot take a member with some name and role.
type RefusedError string

func (e RefusedError) Error() string { return string(e) }

// Invite returns a token with which one machine can join. It also removes expired invitations. It is not for the loop.
func (c *Cluster) Invite(ctx context.Context, role member.Role, name string) (string, error) {
	if err := names.Check(name); err != nil && name != "" {
		return "", RefusedError(err.Error())
	}
	n := c.node
	token := &member.Token{Pool: c.cfg.Pool, Role: role, Name: name}
	err := n.Rewrite(ctx, func() (model.Command, error) {
		if role == member.Host && name != "" && n.Pool().Members().Hosts.Has(n.FindMember(name)) { // one of two hosts cannot leave first
			return model.Command{}, RefusedError(fmt.Sprintf("the pool already has a host named %s. To replace it, invite the new machine "+
				"under another name, let it join, and then run: holdfast leave %[1]s", name))
		}
		self, now := n.Member(n.Self()), c.cfg.Clock()
		token.Address, token.Key = self.Addresses[model.LinkManagement], self.Key
		invitation, err := token.Invite(now)
		if err != nil {
			return model.Command{}, err
		}
		valid := slices.DeleteFunc(c.invitations(), func(i member.Invitation) bool { return now.After(i.Expires) })
		return n.Write(invitationsKey, append(valid, invitation)), c.checkVacancy(name, role)
	})
	if err != nil {
		return "", err
	}
	return token.String(), nil
}

// invitations returns the open ones. A new pool may not have the founder's in its log yet.
func (c *Cluster) invitations() (all []member.Invitation) {
	if !c.node.Read(invitationsKey, &all) {
		return slices.Clone(c.cfg.Invitations)
	}
	return all
}

// checkVacancy returns why no machine can join with a name and role, or nil.
func (c *Cluster) checkVacancy(name string, role member.Role) error {
	if witness := c.node.Pool().Members().Witness; role == member.Witness && witness != model.NoNode {
		return RefusedError(fmt.Sprintf("the pool already has a witness, %s. If that machine is lost, remove it first: holdfast leave %[1]s", c.node.MemberName(witness)))
	}
	return c.checkName(name)
}

// checkName refuses a name that is in use.
func (c *Cluster) checkName(name string) error {
	switch {
	case name == "":
	case c.node.FindMember(name) != model.NoNode:
		return RefusedError(fmt.Sprintf("the pool already has a member named %s. Choose another name with --name, or remove that member first: holdfast leave %[1]s", name))
	case c.node.FindVM(name) != 0:
		return RefusedError(fmt.Sprintf("the pool has a VM named %s, and commands could not tell the two apart. Choose another name", name))
	case c.cfg.HasGroup != nil && c.cfg.HasGroup(name):
		return RefusedError(fmt.Sprintf("the pool has a group named %s, and commands could not tell the two apart. Choose another name", name))
	}
	return nil
}

// join serves the connection of a machine that wants to become a member.
func (c *Cluster) join(key link.Fingerprint, conn net.Conn) {
	err := member.Serve(conn, key, func(m link.Member, r member.Request) (member.Welcome, error) {
		if r.Protocol < model.OldestProtocol {
			return member.Welcome{}, RefusedError("this machine's release of Holdfast is too old for the pool. Install the release that the members run")
		}
		role, err := c.redeem(&m, r.Secret)
		if err != nil {
			return member.Welcome{}, err
		}
		return c.Admit(node.MemberDocument{Member: m, Protocol: r.Protocol}, role)
	})
	if err != nil {
		c.node.Log().Warn("a machine failed to join", "from", conn.RemoteAddr(), "reason", err)
	}
}

// redeem removes the invitation with a secret from the pool's log, so that it counts only once. The machine gets the invitation's name and
// role. If there is no vacancy for it, its token stays valid.
func (c *Cluster) redeem(m *link.Member, secret []byte) (role member.Role, err error) {
	err = c.node.Rewrite(c.node.Context(), func() (model.Command, error) {
		all := c.invitations()
		i := slices.IndexFunc(all, func(i member.Invitation) bool { return i.Is(secret) })
		switch {
		case i < 0:
			return model.Command{}, errors.New("the token was already used, or belongs to another pool. Create a new one with holdfast invite")
		case time.Now().After(all[i].Expires):
			return model.Command{}, errors.New("the token is more than an hour old. Create a new one with holdfast invite")
		case all[i].Name != "":
			m.Name = all[i].Name
		}
		role = all[i].Role
		// The log reports a write as done if an identical one came first, so two machines could both delete the invitation. Instead,
		// each replaces it with an expired one of its own.
		all[i] = member.Invitation{Digest: []byte(rand.Text())}
		return c.node.Write(invitationsKey, all), cmp.Or(names.Check(m.Name), c.checkVacancy(m.Name, role))
	})
	return role, err
}

// RepeatRedemptions ends the invitations that a quorum override has opened again. void is the replaced state, whose log differs from
// the index fork on. If the invitations changed there, those made since the override end too.
// RepeatRedemptions is not for the loop.
func (c *Cluster) RepeatRedemptions(ctx context.Context, void *pool.State, fork uint64) error {
	var unused []member.Invitation
	document := void.Document(invitationsKey)
	if document.Revision < fork || json.Unmarshal([]byte(document.Data), &unused) != nil {
		return nil
	}
	errNone := errors.New("no invitation was opened again")
	err := c.node.Rewrite(ctx, func() (model.Command, error) {
		all := c.invitations()
		kept := slices.DeleteFunc(slices.Clone(all), func(i member.Invitation) bool {
			isUnused := slices.ContainsFunc(unused, func(other member.Invitation) bool { return bytes.Equal(other.Digest, i.Digest) })
			return !isUnused && c.cfg.Clock().Before(i.Expires)
		})
		if len(kept) == len(all) {
			return model.Command{}, errNone
		}
		return c.node.Write(invitationsKey, kept), nil
	})
	if errors.Is(err, errNone) {
		return nil
	}
	return err
}

// Admit makes a machine a member, and returns what it has to know. Several may join at once, also through other members: a number belongs
// to the first machine whose document is written under it, and the others try the next one. Admit is not for the loop.
func (c *Cluster) Admit(m node.MemberDocument, role member.Role) (member.Welcome, error) {
	n := c.node
	for {
		w, err := c.welcome(m.Name)
		if err != nil {
			return w, err
		}
		err = n.Commit(n.Context(), model.Command{Kind: model.CommandJoin, Node: w.ID, Witness: role == member.Witness})
		if err == nil {
			err = n.Commit(n.Context(), node.Create(model.DocumentKey{Node: w.ID, Number: node.DocumentMember}, m))
		} else if now, _ := c.welcome(m.Name); now.ID != w.ID {
			continue // another machine has the number by now
		}
		if !errors.Is(err, node.ErrConflict) {
			return w, err
		}
	}
}

// welcome returns a new member's contacts and its number, which is above all that are in use. A member that left keeps its number while it votes.
func (c *Cluster) welcome(name string) (member.Welcome, error) {
	n := c.node
	w := member.Welcome{ID: 1, Name: name, Founder: n.Settings().Hosts.First(), Contacts: map[model.NodeID]link.Member{}}
	var taken error
	if err := n.Do(func() {
		taken = c.checkName(name) // by a machine that joined at the same time
		members := n.Pool().Members().All()
		used := members | n.Voters()
		for id := model.NodeID(1); id <= model.MaxNode; id++ {
			if m := n.Member(id); used.Has(id) || m.Key != "" {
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
