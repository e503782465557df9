package daemontest

// JoinRemote is like Join for a host at another site, which has a management address and no A-links. It is a process of its own if the
// others are.
func (p *Pool) JoinRemote(name string) *Member {
	t := p.A.t
	t.Helper()
	m := p.member(t, name, []string{"", "", p.addresses(t, 1)[0]})
	if like := p.A.process; like != nil {
		m.process = &process{bad: like.bad}
	} else {
		m.Host = p.Network.NewHost()
	}
	m.join(p.invite("host", name), name)
	return m
}
