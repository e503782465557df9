package checkpoint

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"holdfast/engine/model"
)

// moveEvery is how often a working stream is moved at most. A link that carries heartbeats may still refuse new connections.
const moveEvery = 5 * time.Second

// route chooses the links of a stream. Any goroutine may call its methods.
type route struct {
	mu      sync.Mutex
	healthy [model.NumLinks]bool // A-links only
	first   model.Link           // of the first connection, or of the attempt to make it
	next    model.Link           // for the next attempt
	second  model.Link           // of the last second connection
	retried bool                 // the last attempt has failed
	movedAt time.Time
}

// otherALink returns the healthy A-link that is not the first connection's, if there is one. mu is held.
func (r *route) otherALink() (model.Link, bool) {
	for _, l := range []model.Link{model.LinkA2, model.LinkA1} { // messages prefer a1
		if r.healthy[l] && l != r.first {
			return l, true
		}
	}
	return 0, false
}

// choose sets the link for the next first connection.
func (r *route) choose(l model.Link) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.next, r.retried = l, false
}

// setHealthy says which A-links work.
func (r *route) setHealthy(a1, a2 bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.healthy[model.LinkA1], r.healthy[model.LinkA2] = a1, a2
}

// improve chooses a healthy A-link if the first connection is not on one, and reports whether it did.
func (r *route) improve() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	l, found := r.otherALink()
	if !found || r.healthy[r.first] || time.Since(r.movedAt) < moveEvery {
		return false
	}
	r.next, r.retried, r.movedAt = l, false, time.Now()
	return true
}

// dialer connects over a link.
type dialer func(context.Context, model.Link) (net.Conn, error)

// dialFirst connects over the chosen link. After a failure the other A-link is next, if it is healthy, and then all links in turn.
func (r *route) dialFirst(ctx context.Context, dial dialer) (net.Conn, error) {
	r.mu.Lock()
	l := r.next
	r.first = l
	r.mu.Unlock()
	conn, err := dial(ctx, l)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.next != l { // another one was chosen meanwhile
		return conn, err
	}
	if other, found := r.otherALink(); err != nil && found && !r.retried {
		r.next = other
	} else if err != nil {
		r.next = (l + 1) % model.NumLinks
	}
	r.retried = err != nil
	return conn, err
}

var errOneLink = errors.New("no other A-link works")

// secondLink is a route as a replica.SecondLink.
type secondLink struct {
	route *route
	dial  dialer
}

func (s secondLink) Dial(ctx context.Context) (net.Conn, error) {
	r := s.route
	r.mu.Lock()
	l, found := r.otherALink()
	if found {
		r.second = l
	}
	r.mu.Unlock()
	if !found {
		return nil, errOneLink
	}
	return s.dial(ctx, l)
}

func (s secondLink) Prefer() {
	s.route.mu.Lock()
	defer s.route.mu.Unlock()
	s.route.next = s.route.second
}

// partner is the loop's record of where a Source sends to.
type partner struct {
	id       model.NodeID
	messages model.Link // that the engine has last chosen for its messages
}

// checkLinks tells the route which A-links work. The engine's messages take a1 whenever that is healthy, so their link says more than
// whether it is up.
func (s *Source) checkLinks() {
	for _, peer := range s.cfg.Env.Node.Others() {
		if peer.ID == s.partner.id {
			up := func(l model.Link) bool { return peer.Up&(1<<l) != 0 }
			s.copier.route.setHealthy(up(model.LinkA1) && s.partner.messages == model.LinkA1, up(model.LinkA2))
		}
	}
}

// pollLinks moves the stream from a link that is down, or from the management network, to an A-link that works.
func (s *Source) pollLinks() {
	if sender := s.copier.sender.Load(); sender != nil {
		if s.checkLinks(); s.copier.route.improve() {
			sender.Reconnect()
		}
	}
}
