// Package access decides who may use the pool from another machine. It has the users and their credentials, the browsers' sessions, and
// the pool's certificate authority. It knows nothing of HTTP, which is the job of package remote.
//
//	invitation ── Redeem ──► bearer credential      hashes in the pool's log; valid at every member
//	link ──────── LogIn ───► session                signed tickets, each for one member, which records them in its ledger
//	password ──── LogIn ───► session                hashes and TOTP secrets in the pool's log; hashed outside the loop
//	session ───── Consoles ► link to another member
//
// Requests are checked against a snapshot of this member's copy of the log, so a check needs neither quorum nor the node's loop.
// No secret is ever logged or put into an error. None of the exported methods may be called in the loop.
package access

import (
	"context"
	"fmt"
	"net/netip"
	"sync/atomic"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/settings"
)

// format is the version of the package's documents and files. It rises only with a change that an earlier release would get wrong.
const format = 1

// commitTimeout is how long a change waits for the pool's log.
const commitTimeout = 10 * time.Second

// Config is what a Manager needs.
type Config struct {
	Node    *node.Node
	Cluster *cluster.Cluster
	Events  *events.Log
	Pool    string
	State   string // the member's folder
	Clock   func() time.Time
	// Patience multiplies the time limits; 0 means 1.
	Patience int
	// SetupPassword is the hash of this machine's set-up password; empty: it has none.
	SetupPassword string
}

// Manager is one member's access control.
type Manager struct {
	cfg     Config
	node    *node.Node
	state   atomic.Pointer[State]
	changed chan struct{}
	ledger  ledger
	active  requests
	hasher  *hasher
}

// State is a snapshot of what the member knows. It is never modified.
type State struct {
	settings.Remote
	Quorum bool
	// Management is this member's management address; invalid if it has none.
	Management netip.Addr
	// Authority is nil until remote access is first enabled.
	Authority *Authority
	Self      Member
	Members   []Member // including Self

	users             users
	usersRevision     uint64
	passwords         passwords
	passwordsRevision uint64
	heard             model.NodeSet
	replicas          model.NodeSet // the members that receive the pool's log
}

// Ready reports whether the pool has an authority, whose signing key was made since remote access was switched on.
func (s *State) Ready() bool { return s.Authority != nil && (s.Authority.enabled || !s.Enabled) }

// Member is a member of the pool.
type Member struct {
	ID   model.NodeID
	Name string
	Endpoint
	clockAhead time.Duration
}

// Endpoint is where a member serves remote callers. It is the member's own document, and empty while it does not.
type Endpoint struct {
	Address string `json:"address,omitempty"` // IP address and port
	URL     string `json:"url,omitempty"`     // of its console
}

type endpointDocument struct {
	Format int `json:"format"`
	Endpoint
}

func endpointKey(id model.NodeID) model.DocumentKey {
	return model.DocumentKey{Node: id, Number: node.DocumentEndpoint}
}

// New returns a Manager. It must be called before the node starts.
func New(cfg Config) *Manager {
	m := &Manager{cfg: cfg, node: cfg.Node, changed: make(chan struct{}, 1), hasher: newHasher()}
	m.state.Store(&State{})
	m.ledger.open(cfg.State, cfg.Node.Log())
	m.node.OnNotice(m.notice)
	m.node.AfterEffects(m.followQuorum)
	cluster.Handle(cfg.Cluster, revokeMethod, m.serveRevoke)
	return m
}

func (m *Manager) notice(n *model.Notice) {
	if n.Kind != model.NoticeDocument {
		return
	}
	switch (model.DocumentKey{Node: n.Node, VM: n.VM, Number: n.Number}) {
	case settings.Key, usersKey, passwordsKey, authorityKey:
		m.Wake()
	case model.DocumentKey{Node: m.node.Self(), Number: node.DocumentMember}: // a new member gets the settings before it is one
		m.Wake()
	}
}

// followQuorum changes the callers' roles in the very step that the status does, so that an action which it offers is not refused.
func (m *Manager) followQuorum() {
	if old := m.State(); old.Quorum != m.node.Decides() {
		m.state.Store(m.snapshot(old))
		m.Wake()
	}
}

// Changed gets a value when the settings, the users, the authority or the quorum have changed. Its one receiver then calls Refresh.
func (m *Manager) Changed() <-chan struct{} { return m.changed }

// Wake sends to Changed. It never blocks.
func (m *Manager) Wake() {
	select {
	case m.changed <- struct{}{}:
	default:
	}
}

// Patient returns a time limit multiplied by the member's patience.
func (m *Manager) Patient(limit time.Duration) time.Duration {
	return limit * time.Duration(max(m.cfg.Patience, 1))
}

// State returns the latest snapshot.
func (m *Manager) State() *State { return m.state.Load() }

// Refresh takes a new snapshot, and cancels the requests that it no longer permits.
func (m *Manager) Refresh() (*State, error) {
	if err := m.node.Do(func() { m.state.Store(m.snapshot(m.State())) }); err != nil {
		return nil, err
	}
	m.cancelRevoked()
	return m.State(), nil
}

// snapshot runs in the loop.
func (m *Manager) snapshot(old *State) *State {
	n := m.node
	members := n.Pool().Members().All()
	s := &State{
		Remote: settings.Read(n).Remote, Quorum: n.Decides(), Authority: readAuthority(n, old.Authority), replicas: members | n.Voters(),
		users: old.users, usersRevision: uint64(n.Pool().Document(usersKey).Revision), Self: Member{ID: n.Self(), Name: n.SelfName()},
		passwords: old.passwords, passwordsRevision: uint64(n.Pool().Document(passwordsKey).Revision),
	}
	s.heard, _ = n.Reach()
	if s.usersRevision != old.usersRevision {
		s.users = readUsers(n)
	}
	if s.passwordsRevision != old.passwordsRevision {
		s.passwords = readPasswords(n)
	}
	if address, err := netip.ParseAddrPort(n.Contacts()[n.Self()].Addresses[model.LinkManagement]); err == nil {
		s.Management = address.Addr()
	}
	for id := range members.All() {
		var d endpointDocument
		n.Read(endpointKey(id), &d)
		member := Member{ID: id, Name: n.MemberName(id), Endpoint: d.Endpoint, clockAhead: m.cfg.Cluster.ClockAhead(id)}
		if s.Members = append(s.Members, member); id == n.Self() {
			s.Self = member
		}
	}
	if !members.Has(n.Self()) { // it has left, and would never learn of a removal
		s.Enabled, s.users, s.usersRevision, s.Authority = false, users{}, 0, nil
	}
	return s
}

// Publish tells the other members where this one serves remote callers.
func (m *Manager) Publish(ctx context.Context, e Endpoint) error {
	return m.rewrite(ctx, func() (model.Command, error) {
		return m.node.Write(endpointKey(m.node.Self()), endpointDocument{format, e}), nil
	})
}

// rewrite is node.Rewrite with a time limit, and with a snapshot that has the change.
func (m *Manager) rewrite(ctx context.Context, change func() (model.Command, error)) error {
	limit := m.Patient(commitTimeout)
	timeout := fmt.Errorf("the pool has not confirmed the change within %v. It may still take effect", limit)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, timeout)
	defer cancel()
	for changed := false; !changed; {
		err := m.node.Rewrite(ctx, func() (model.Command, error) {
			if !m.node.Decides() {
				return model.Command{}, fmt.Errorf("%s has no quorum, so it cannot change who has access", m.node.SelfName())
			}
			order, err := change()
			if err != nil {
				return model.Command{}, err
			}
			origins, needed := m.storeOrigins()
			changed = !needed
			if needed {
				return origins, nil
			}
			return order, nil
		})
		if err != nil {
			return err
		}
	}
	_, err := m.Refresh()
	return err
}
