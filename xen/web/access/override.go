package access

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/events"
)

// RepeatRevocations revokes again what a quorum override, or else an undetected restore, has brought back. void is this member's state
// from before it heard of that. What was granted since stays, and it does not matter in which order members return, or how often they call.
func (m *Manager) RepeatRevocations(ctx context.Context, void *pool.State, overridden bool) error {
	cause := "The restore of a host"
	if overridden {
		cause = "An override"
	}
	known := readGrants(void)
	for {
		var repeated []string
		err := m.rewrite(ctx, func() (order model.Command, err error) {
			order, repeated, err = m.nextRevocation(known, overridden)
			return order, err
		})
		if errors.Is(err, errUpToDate) {
			return nil
		}
		if err != nil {
			return err
		}
		if len(repeated) > 0 {
			const text = "%s brought back access that had been revoked, so %s has revoked it again: %s. Check the events for its use."
			m.cfg.Events.Say(events.Overridden, "", "", fmt.Sprintf(text, cause, m.State().Self.Name, events.List(repeated)))
		}
	}
}

// nextRevocation returns the next write that is needed and what it revokes, or errUpToDate. It runs in the loop.
func (m *Manager) nextRevocation(void *grants, overridden bool) (model.Command, []string, error) {
	n := m.node
	r := revival{valid: readGrants(n.Pool()), void: void, former: void.former(), overridden: overridden, adopted: map[grant]origin{}}
	if max(r.valid.users.Format, r.valid.passwords.Format, r.valid.authority.Format) > format {
		return model.Command{}, nil, errors.New("a later release has written the pool's users")
	}
	// As in the commands, the authority and the passwords change before the sessions end.
	for _, step := range []struct {
		key    model.DocumentKey
		revoke func() (document any, repeated []string)
	}{{authorityKey, r.revokeAuthority}, {passwordsKey, r.revokePasswords}, {usersKey, r.revokeUsers}} {
		document, repeated := step.revoke()
		if len(repeated) == 0 {
			continue
		}
		if len(r.adopted) > 0 && !maps.Equal(r.adopted, r.valid.stored.Adopted) {
			origins := r.valid.origins()
			origins.Adopted = r.adopted
			return n.Write(originsKey, origins), nil, nil
		}
		return n.Write(step.key, document), repeated, nil
	}
	if accounts := r.accountsInUse(); len(accounts) < len(r.valid.passwords.Accounts) {
		return n.Write(passwordsKey, passwords{format, accounts}), nil, nil
	}
	return model.Command{}, nil, errUpToDate
}

// revival compares the pool's grants with those of a history that an override or a restore has made void.
type revival struct {
	valid, void *grants
	former      []grant // of void
	overridden  bool    // an override separates the two histories
	// adopted are the grants of void that take the place of revoked ones. They keep their origins, so that a member which knows more of
	// that history can replace them again, and one which knows less cannot.
	adopted map[grant]origin
}

// wasRevoked reports whether void has had one of the pool's grants, and no longer has it.
func (r *revival) wasRevoked(g grant) bool {
	if _, kept := r.void.revisions[g]; kept {
		return false
	}
	if slices.Contains(r.former, grantedAt(g, r.valid.originOf(g))) {
		return true
	}
	// Void may have forgotten it, or an earlier release may have revoked it. Only an override shows which indexes both histories share.
	if !r.overridden {
		return false
	}
	return r.valid.originOf(g).isIn(r.void.state) || originAt(r.valid.state, r.valid.revisions[g]).isIn(r.void.state)
}

func (r *revival) adopt(g grant) { r.adopted[g] = r.void.originOf(g) }

// inVoid returns a user of the pool as void has it, or nil. A namesake is another user.
func (r *revival) inVoid(u User) *User {
	return r.void.users.find(func(other User) bool { return userGrant(other) == userGrant(u) })
}

func (r *revival) revokeAuthority() (document any, repeated []string) {
	d, known := r.valid.authority, r.void.authority
	switch {
	case d.Key == nil || known.Key == nil:
		return nil, nil
	case r.wasRevoked(secretGrant(d.Key)):
		d.Certificate, d.Key = known.Certificate, known.Key
		r.adopt(secretGrant(d.Key))
		repeated = []string{"the pool's former certificate authority"}
	case r.wasRevoked(secretGrant(d.SigningKey)):
		repeated = []string{"the former key for sessions and links"}
	}
	d.SigningKey = newSigningKey()
	return d, repeated
}

func (r *revival) revokePasswords() (document any, repeated []string) {
	accounts := r.accountsInUse()
	for _, u := range r.valid.users.List {
		a, same := r.valid.accountOf(u), r.inVoid(u)
		if a.Hash == "" || same == nil {
			continue
		}
		known := r.void.accountOf(*same)
		if r.wasRevoked(passwordGrant(u, a)) {
			repeated = append(repeated, "a former password of "+u.Name)
			if known.Hash == "" {
				delete(accounts, accountKey(u.ID))
				continue
			}
			a.Hash, a.First = known.Hash, known.First
			r.adopt(passwordGrant(u, a))
		}
		if known.Hash != "" && r.wasRevoked(totpGrant(u, a)) {
			repeated = append(repeated, "the former TOTP setting of "+u.Name)
			a.TOTP, a.Step = known.TOTP, max(a.Step, known.Step)
			r.adopt(totpGrant(u, a))
		}
		accounts[accountKey(u.ID)] = a
	}
	return passwords{format, accounts}, repeated
}

// accountsInUse returns a copy of the pool's accounts, without those of removed users.
func (r *revival) accountsInUse() map[string]account {
	accounts := map[string]account{}
	for _, u := range r.valid.users.List {
		if a := r.valid.accountOf(u); a.Hash != "" {
			accounts[accountKey(u.ID)] = a
		}
	}
	return accounts
}

func (r *revival) revokeUsers() (document any, repeated []string) {
	d := users{Format: format, List: slices.Clone(r.valid.users.List)}
	for _, u := range r.valid.users.List {
		if r.wasRevoked(userGrant(u)) {
			d.remove(u.Name)
			repeated = append(repeated, "the user "+u.Name)
		} else if same := r.inVoid(u); same != nil {
			repeated = append(repeated, r.restrict(d.named(u.Name), *same)...)
		}
	}
	return d, repeated
}

// restrict takes from a user of the pool what the same user has lost in void.
func (r *revival) restrict(u *User, known User) (repeated []string) {
	if known.role() < u.role() && r.wasRevoked(roleGrant(*u)) {
		repeated = append(repeated, "the role "+u.Role+" of "+u.Name)
		u.Role = known.Role
		r.adopt(roleGrant(*u))
	}
	if r.wasRevoked(sessionsGrant(*u)) {
		repeated = append(repeated, "former sessions of "+u.Name)
		u.ID = accountKey(u.ID) + sessionsPart(known.ID)
		r.adopt(sessionsGrant(*u))
	}
	kept := slices.DeleteFunc(slices.Clone(u.Credentials), func(d digest) bool { return r.wasRevoked(secretGrant(d)) })
	if len(kept) < len(u.Credentials) {
		repeated = append(repeated, "a credential of "+u.Name)
		u.Credentials = kept
	}
	if u.Invitation != nil && r.wasRevoked(secretGrant(u.Invitation)) {
		repeated = append(repeated, "a token for "+u.Name)
		u.endInvitation()
	}
	return repeated
}
