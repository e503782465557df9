package daemontest

import "holdfast/xen/member"

// InviteHost returns a token for a host of any name.
func (p *Pool) InviteHost() *member.Token { return p.invite("host", "") }

// Redeem tries once to join with a token, as a machine whose daemon never starts.
func (p *Pool) Redeem(token *member.Token, name string) error {
	t := p.A.t
	m := p.member(t, name, p.addresses(t, 3))
	_, err := member.JoinOver(t.Context(), m.loopback.network(), token, name, m.addresses)
	return err
}
