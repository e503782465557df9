package access

import (
	"context"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"holdfast/xen/api"
)

// Caller is an authenticated remote caller.
type Caller struct {
	Name string
	// Granted is the role that the caller has at a member with quorum.
	Granted api.Role

	id         string  // of the user
	credential digest  // of a bearer
	session    *ticket // of a browser
}

// Expires returns the end of a browser's session, and otherwise the zero time.
func (c *Caller) Expires() time.Time {
	if c.session == nil {
		return time.Time{}
	}
	return time.Unix(c.session.SessionEnd, 0)
}

// makers returns those of a link that the caller creates.
func (c *Caller) makers() []maker {
	if c.session == nil {
		return []maker{{UserID: c.id}}
	}
	return append(slices.Clip(c.session.Makers), maker{c.id, c.session.Session})
}

// Effective returns the caller as the API sees it. A member without quorum may have missed a removal, so it lets nobody change anything.
func (m *Manager) Effective(c *Caller) api.Caller {
	g := api.Caller{Principal: api.Principal{Name: c.Name, Role: c.Granted}, Via: api.ViaBearer}
	if c.session != nil {
		g.Via = api.ViaBrowser
	}
	if !m.State().Quorum && g.Role > api.Viewer {
		g.Role, g.Demoted = api.Viewer, true
	}
	return g
}

// Bearer returns the caller who has a bearer credential.
func (m *Manager) Bearer(credential string) (*Caller, error) {
	return m.check(&Caller{credential: digestOf(credential)})
}

// Session returns the caller who has a session's cookie, and the browser key with which that session began.
func (m *Manager) Session(cookie, browserKey string) (*Caller, error) {
	t := m.State().verify(cookie, kindSession, m.cfg.Clock())
	if t == nil {
		return nil, errSession
	}
	if t.BrowserKey != nil && !t.BrowserKey.equal(digestOf(browserKey)) {
		return nil, errSession
	}
	return m.check(&Caller{session: t})
}

// SharedSession is like Session, and also adopts a session of another member. It is for members that take turns at one address.
// It needs no browser key, because the session is meant for all ports of that address.
func (m *Manager) SharedSession(cookie string) (*Caller, error) {
	if m.State().Authority == nil { // that address is served even before the first snapshot
		_, _ = m.Refresh()
	}
	s, now := m.State(), m.cfg.Clock()
	if s.Authority == nil {
		return nil, errSession
	}
	t := parseTicket(cookie, s.Authority.signingKey, kindSession)
	if t == nil || t.expired(now) {
		return nil, errSession
	}
	if !m.ledger.isOpen(t.Nonce) {
		_ = m.ledger.admit(t, now, nil) // check refuses it if it has ended, and accepts it if another request was faster
	}
	return m.check(&Caller{session: t})
}

// check returns a caller with the name and role that its credential or session has now.
func (m *Manager) check(c *Caller) (*Caller, error) {
	s := m.State()
	if t := c.session; t != nil {
		role := s.roleOf(t)
		if role == api.Nobody || t.expired(m.cfg.Clock()) || !m.ledger.isOpen(t.Nonce) || m.ledger.makerHasLeft(t) {
			return nil, errSession
		}
		return &Caller{Name: t.User, Granted: role, id: t.UserID, session: t}, nil
	}
	u := s.users.find(func(u User) bool { return slices.ContainsFunc(u.Credentials, c.credential.equal) })
	if u == nil || u.role() == api.Nobody {
		return nil, errCredential
	}
	return &Caller{Name: u.Name, Granted: u.role(), id: u.ID, credential: c.credential}, nil
}

// roleOf returns what a ticket grants now: no more than it was issued for, and no more than its user and each of its makers have.
func (s *State) roleOf(t *ticket) api.Role {
	role := api.Viewer
	if t.UserID != "" {
		role = min(t.Role, s.roleOfUser(t.UserID))
	}
	for _, by := range t.Makers {
		role = min(role, s.roleOfUser(by.UserID))
	}
	return role
}

func (s *State) roleOfUser(id string) api.Role {
	if u := s.users.find(func(u User) bool { return u.ID == id }); u != nil {
		return u.role()
	}
	return api.Nobody
}

// requests are those under way.
type requests struct {
	mu  sync.Mutex
	all map[*request]struct{}
}

type request struct {
	caller *Caller
	cancel context.CancelCauseFunc
}

// Track returns a context that is canceled when the caller loses access, or gets a lower role. Call done at the end of the request.
func (m *Manager) Track(ctx context.Context, c *Caller) (_ context.Context, done func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	r := &request{c, cancel}
	m.active.mu.Lock()
	defer m.active.mu.Unlock()
	if m.active.all == nil {
		m.active.all = map[*request]struct{}{}
	}
	m.active.all[r] = struct{}{}
	m.cancelIfRevoked(r) // a removal may have come since the caller was checked
	return ctx, func() {
		m.active.mu.Lock()
		defer m.active.mu.Unlock()
		delete(m.active.all, r)
		cancel(nil)
	}
}

func (m *Manager) cancelRevoked() {
	m.active.mu.Lock()
	defer m.active.mu.Unlock()
	for r := range m.active.all {
		m.cancelIfRevoked(r)
	}
}

func (m *Manager) cancelIfRevoked(r *request) {
	switch now, err := m.check(r.caller); {
	case err != nil:
		r.cancel(connect.NewError(connect.CodeUnauthenticated, ErrRevoked))
	case now.Granted < r.caller.Granted: // it may ask again
		r.cancel(ErrRevoked)
	}
}
