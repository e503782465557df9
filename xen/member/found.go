package member

import (
	"time"

	"holdfast/engine/model"
)

// Found returns the identity of the first host of a new pool, and a token for each of the invited roles. It stores nothing.
func Found(pool, name string, network Network, now time.Time, invited ...Role) (*Identity, []*Token, error) {
	key, err := NewKey()
	if err != nil {
		return nil, nil, err
	}
	i := &Identity{Pool: pool, ID: 1, Name: name, Role: Host, Key: key, Founder: 1}
	var tokens []*Token
	for _, role := range invited {
		t := &Token{Pool: pool, Address: network.Addresses()[model.LinkManagement], Key: i.Fingerprint(), Role: role}
		invitation, err := t.Invite(now)
		if err != nil {
			return nil, nil, err
		}
		tokens, i.Invitations = append(tokens, t), append(i.Invitations, invitation)
	}
	return i, tokens, nil
}

// SetIdentityAside leaves a machine in no pool. Its daemon must not be running.
func SetIdentityAside(folder string) error { return setAside(folder, identityFile) }
