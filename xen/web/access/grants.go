package access

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/node"
)

// A member that returns after a quorum override or an undetected restore may find a credential in the pool that its own history lacks.
// Either that history has revoked it, or it was granted after the two histories parted. The credential's origin tells the two apart.
//
// The revision of its document serves as the origin at first. A change would hide that the other credentials in the document are
// older, so their origins are stored before each change. They also record what the change revokes.

// maxFormer is how many revoked grants are remembered. They fit into the document beside the origins of maxUsers.
const maxFormer = 700

var originsKey = model.DocumentKey{Number: node.DocumentGrantOrigins}

// grant is the fingerprint of something that gives access.
type grant string

func newGrant(kind string, parts ...any) grant {
	return grant(base64.RawURLEncoding.EncodeToString(digestOf(fmt.Sprintf("%s %q", kind, parts))[:6]))
}

func userGrant(u User) grant     { return newGrant("user", u.Name, fmt.Sprint(u.Added.Unix())) }
func roleGrant(u User) grant     { return newGrant("role", u.Name, u.Role) }
func sessionsGrant(u User) grant { return newGrant("sessions", sessionsPart(u.ID)) }
func secretGrant(d []byte) grant { return newGrant("secret", d) }

func passwordGrant(u User, a account) grant { return newGrant("password", u.Name, a.Hash) }

// totpGrant is also that of an account without TOTP, which lets its password work alone.
func totpGrant(u User, a account) grant { return newGrant("totp", u.Name, a.TOTP) }

// sessionsPart returns the half of a user's ID that changes when the user's sessions end.
func sessionsPart(userID string) string { return userID[len(accountKey(userID)):] }

// origin is a place in a history at which a grant existed: an index of the log, and the checksum of the last override before it.
type origin [2]uint64

func originAt(state *pool.State, index uint64) origin {
	o := origin{index}
	for _, override := range state.Overrides() {
		if override.Kind == pool.KindOverride && override.Index < index {
			o[1] = uint64(crc32.ChecksumIEEE(fmt.Append(nil, override.Index, uint64(override.By), override.Incarnation)))
		}
	}
	return o
}

// isIn reports whether the history of a state has passed through an origin.
func (o origin) isIn(state *pool.State) bool {
	return o[0] <= state.Applied() && originAt(state, o[0]) == o
}

// grantedAt identifies one time that a grant was made. A role, for one, can be revoked and granted again.
func grantedAt(each grant, o origin) grant { return newGrant("granted", each, fmt.Sprint(o)) }

// originsDocument describes the grants as they were before the last change.
type originsDocument struct {
	Format  int              `json:"format"`
	Origins map[grant]origin `json:"origins"`
	// Adopted has the origins of grants that the next change takes over from a replaced history.
	Adopted map[grant]origin `json:"adopted,omitempty"`
	// Former has grantedAt for what earlier changes have revoked, the oldest first.
	Former []grant `json:"former,omitempty"`
}

// grants is who has access in one state of the pool.
type grants struct {
	state     *pool.State
	users     users
	passwords passwords
	authority authorityDocument
	stored    originsDocument
	// revisions has each grant, with the revision of its document.
	revisions map[grant]uint64
}

func readGrants(state *pool.State) *grants {
	read := func(key model.DocumentKey, v any) (revision uint64) {
		document := state.Document(key)
		_ = json.Unmarshal([]byte(document.Data), v) // one that is missing or malformed grants nothing
		return document.Revision
	}
	g := &grants{state: state, revisions: map[grant]uint64{}}
	add := func(revision uint64, list ...grant) {
		for _, each := range list {
			g.revisions[each] = revision
		}
	}
	read(originsKey, &g.stored)
	usersRevision, passwordsRevision := read(usersKey, &g.users), read(passwordsKey, &g.passwords)
	for _, u := range g.users.List {
		add(usersRevision, userGrant(u), roleGrant(u), sessionsGrant(u))
		for _, credential := range u.Credentials {
			add(usersRevision, secretGrant(credential))
		}
		if u.Invitation != nil {
			add(usersRevision, secretGrant(u.Invitation))
		}
		if a := g.accountOf(u); a.Hash != "" {
			add(passwordsRevision, passwordGrant(u, a), totpGrant(u, a))
		}
	}
	if revision := read(authorityKey, &g.authority); revision != 0 {
		add(revision, secretGrant(g.authority.Key), secretGrant(g.authority.SigningKey))
	}
	return g
}

func (g *grants) accountOf(u User) account { return g.passwords.Accounts[accountKey(u.ID)] }

func (g *grants) originOf(each grant) origin {
	if o, stored := g.stored.Origins[each]; stored {
		return o
	}
	if o, adopted := g.stored.Adopted[each]; adopted {
		return o
	}
	return originAt(g.state, g.revisions[each])
}

// former returns grantedAt for the grants that this history is known to have revoked, the oldest first.
func (g *grants) former() []grant {
	former := slices.Clone(g.stored.Former)
	for _, each := range slices.Sorted(maps.Keys(g.stored.Origins)) {
		if _, kept := g.revisions[each]; !kept {
			former = append(former, grantedAt(each, g.stored.Origins[each]))
		}
	}
	return former
}

// origins returns the document that describes the present grants.
func (g *grants) origins() originsDocument {
	former := g.former()
	d := originsDocument{Format: format, Origins: map[grant]origin{}, Former: former[max(0, len(former)-maxFormer):]}
	for each := range g.revisions {
		d.Origins[each] = g.originOf(each)
	}
	return d
}

// storeOrigins returns the command that has to come before a change of the grants, if one is needed. It runs in the loop.
func (m *Manager) storeOrigins() (order model.Command, needed bool) {
	g := readGrants(m.node.Pool())
	present := g.origins()
	if maps.Equal(present.Origins, g.stored.Origins) {
		return model.Command{}, false
	}
	return m.node.Write(originsKey, present), true
}
