package upgrade

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/pool/cluster"
)

// Refusal says why a disruption must not begin.
type Refusal struct {
	Code model.Code `json:"code"`
	Text string     `json:"text"`
	Next string     `json:"next,omitempty"` // the command that helps
}

func (r *Refusal) Error() string { return r.Text }

// Refuse returns a Refusal.
func Refuse(code model.Code, next, format string, args ...any) *Refusal {
	return &Refusal{Code: code, Text: fmt.Sprintf(format, args...), Next: next}
}

const (
	methodState = "upgrade.state"
	// surveyTimeout lets a member start the installed program twice, from a slow disk.
	surveyTimeout = 20 * time.Second
	// settleTime is how long a daemon must have run before the next disruption. Right after a quick restart, the pool's log may
	// still list copies as in sync that the new daemon has to make again.
	settleTime = 5 * time.Second
)

// State is what a member says about itself.
type State struct {
	cluster.Daemon
	Version    string `json:"version"`
	CanRestart bool   `json:"canRestart,omitempty"`
	Busy       string `json:"busy,omitempty"`      // as a sentence
	Shortfall  string `json:"shortfall,omitempty"` // see api.Shortfall
}

func (c *Coordinator) state(ctx context.Context, _ model.NodeID, _ *struct{}) (*State, error) {
	s, err := c.cfg.Status.Status(ctx)
	if err != nil {
		return nil, err
	}
	state := &State{Daemon: c.inspect(ctx), Version: c.cfg.Version, CanRestart: c.cfg.Restart != nil, Shortfall: api.Shortfall(s)}
	if reserved := c.cfg.Activity.Reservation(); reserved != nil {
		state.Busy = reserved.Text
	} else if time.Since(c.started) < settleTime {
		state.Busy = "The daemon of " + s.By + " has only just started."
	}
	return state, nil
}

// Member is one entry of a Survey.
type Member struct {
	ID   model.NodeID
	Name string
	State
	Err error // why the member has not answered; State is empty then
}

// Survey is what all members have just said, in the order of their numbers.
type Survey struct {
	Members   []Member
	self      model.NodeID
	quorum    bool
	detection time.Duration
}

var errUnreachable = errors.New("it is unreachable")

// Survey asks all members. The status shows their answers from then on.
func (c *Coordinator) Survey(ctx context.Context) (*Survey, error) {
	n, s := c.node, &Survey{}
	if err := n.Do(func() {
		s.self, s.quorum, s.detection = n.Self(), n.Decides(), n.FailureDetection()
		heard, _ := n.Reach()
		for id := range n.Pool().Members().All().All() {
			m := Member{ID: id, Name: n.MemberName(id)}
			if !heard.Has(id) {
				m.Err = errUnreachable
			}
			s.Members = append(s.Members, m)
		}
	}); err != nil {
		return nil, err
	}
	var calls sync.WaitGroup
	for i := range s.Members {
		if m := &s.Members[i]; m.Err == nil {
			calls.Go(func() { c.ask(ctx, m) })
		}
	}
	calls.Wait()
	return s, nil
}

func (c *Coordinator) ask(ctx context.Context, m *Member) {
	state, err := cluster.Ask[struct{}, State](ctx, c.cfg.Cluster, m.ID, methodState, &struct{}{}, surveyTimeout)
	if err != nil {
		m.Err = err
		return
	}
	m.State = *state
	_ = c.node.Do(func() { c.cfg.Inventory.SetDaemon(m.ID, m.Version, m.Daemon) }) // or the daemon ends
}

// Member returns the entry of a member. One that has left the pool is unreachable.
func (s *Survey) Member(id model.NodeID) Member {
	for _, m := range s.Members {
		if m.ID == id {
			return m
		}
	}
	return Member{ID: id, Name: fmt.Sprint("member ", id), Err: errUnreachable}
}

// Degraded returns a refusal unless every member answers, and sees a fully redundant pool.
func (s *Survey) Degraded() *Refusal {
	if !s.quorum {
		return Refuse(model.CodeNoQuorum, "holdfast status", "This member has no quorum.")
	}
	for _, m := range s.Members {
		if m.Err != nil {
			return Refuse(model.CodeNotProtected, "holdfast status", "The pool is not fully redundant: %s does not answer.", m.Name)
		}
	}
	for _, m := range s.Members {
		if m.Shortfall != "" {
			return Refuse(model.CodeNotProtected, "holdfast status", "The pool is not fully redundant. %s", m.Shortfall)
		}
	}
	return nil
}

// Obstacle is Degraded, and also returns a refusal while another disruption is under way.
func (s *Survey) Obstacle() *Refusal {
	for _, m := range s.Members {
		if m.Busy != "" {
			return Refuse(model.CodeBusy, "holdfast status", "%s", m.Busy)
		}
	}
	return s.Degraded()
}

// Reserve is activity.Tracker.Reserve for the whole pool. check decides from a survey whether the disruption may begin, and must heed
// Survey.Obstacle. A daemon that has ended does not answer, and its successor is busy for settleTime.
func (c *Coordinator) Reserve(ctx context.Context, what string, check func(*Survey) error) (release func(), err error) {
	release, conflict := c.cfg.Activity.Reserve(what)
	if conflict != nil {
		return nil, Refuse(model.CodeBusy, conflict.Next, "%s", conflict.Text)
	}
	s, err := c.Survey(ctx)
	if err == nil {
		for i := range s.Members {
			if m := &s.Members[i]; m.ID == s.self && time.Since(c.started) >= settleTime {
				m.Busy = ""
			}
		}
		err = check(s)
	}
	if err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// Verdict carries the outcome of a request to another member, so that a refusal keeps its code.
type Verdict struct {
	Text    string   `json:"text,omitempty"`
	Refusal *Refusal `json:"refusal,omitempty"`
}

// VerdictOf returns the result of a method that has ended with text or err.
func VerdictOf(text string, err error) (*Verdict, error) {
	if refusal, is := errors.AsType[*Refusal](err); is {
		return &Verdict{Refusal: refusal}, nil
	}
	return &Verdict{Text: text}, err
}

// Delegate calls a method of a member that answers with a Verdict, and returns what was given to VerdictOf there.
func Delegate[Argument any](ctx context.Context, c *cluster.Cluster, to Member, method string, a *Argument) (string, error) {
	verdict, err := cluster.Ask[Argument, Verdict](ctx, c, to.ID, method, a, 2*surveyTimeout)
	switch {
	case errors.As(err, new(cluster.MethodError)):
		return "", fmt.Errorf("%s: %w", to.Name, err)
	case err != nil:
		return "", Refuse(model.CodeOutcomeUnknown, "holdfast status", "%s did not answer, and may have carried out the operation.", to.Name)
	case verdict.Refusal != nil:
		return "", verdict.Refusal
	}
	return verdict.Text, nil
}
