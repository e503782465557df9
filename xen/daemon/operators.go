package daemon

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

// operators is what the daemon keeps for those who operate the pool. It belongs to the loop, but for the events.
type operators struct {
	d        *Daemon
	events   events
	asked    uint64
	waiting  map[uint64]func(*model.Notice) // by the number of the order
	given    []*given                       // the last orders, the newest last
	known    known
	replay   replay
	nameless model.NodeSet // who joined, and is told of as soon as the pool's log has the name
}

func (o *operators) open(d *Daemon) {
	o.d, o.waiting = d, map[uint64]func(*model.Notice){}
	self, refuge := d.cfg.Engine.ID, ""
	if d.cfg.Run != "" { // by the key: a machine that joins anew has no part in what it told before
		refuge = filepath.Join(d.cfg.Run, fmt.Sprintf("%s-%.16s", eventsFile, d.cfg.Members[self].Key))
	}
	o.events.open(d.memberName(self), d.cfg.State, refuge, d.log)
}

// errEnding is the answer of a daemon that is about to end.
var errEnding = errors.New("the daemon is just ending; ask again when it is back")

// inLoop has the loop do something and waits until it is done.
func (d *Daemon) inLoop(f func()) error {
	done := make(chan struct{})
	d.call(func() { f(); close(done) })
	select {
	case <-done:
		return nil
	case <-d.ctx.Done():
		return errEnding
	}
}

// Operators is how operators reach the daemon.
func (d *Daemon) Operators() api.Member { return authorized{service{d}} }

// service answers package api.
type service struct{ d *Daemon }

// Status tells how the pool is now.
func (s service) Status(ctx context.Context) (status *v1.StatusResponse, err error) {
	s.d.refresh(ctx)
	s.d.refreshForStatus(ctx)
	if err = s.d.inLoop(func() { status = s.d.status() }); err != nil {
		return nil, err
	}
	return status, s.d.addProgress(ctx, status)
}

// mostWait is for how long an answer is kept back when there is nothing to say.
const mostWait = 50 * time.Second

// Do gives one order, and waits for its answer for a while.
func (s service) Do(ctx context.Context, giver api.Giver, r *v1.DoRequest) (*v1.DoResponse, error) {
	hosts, err := s.d.survey(ctx, r)
	if err != nil {
		return nil, err
	}
	guest, err := s.d.inspectCandidate(r.GetProtect())
	if err != nil {
		return nil, err
	}
	s.d.refreshForOrder(ctx, r)
	var g *given
	if err := s.d.inLoop(func() { g = s.d.operators.take(giver, r, guest, hosts) }); err != nil {
		return nil, err
	}
	if r.NoWait {
		select {
		case <-g.begun:
		case <-ctx.Done():
		case <-s.d.ctx.Done():
			return nil, errEnding
		}
		select {
		case <-g.done:
			return g.answer, nil
		default:
			return &v1.DoResponse{State: v1.DoResponse_ACCEPTED, Text: "Taken.", Next: "holdfast events", OrderId: r.OrderId}, nil
		}
	}
	select {
	case <-g.done:
		return g.answer, nil
	case <-time.After(min(within(r)+answerTime, mostWait)):
		var answer *v1.DoResponse
		err := s.d.inLoop(func() { answer = s.d.operators.undecided(r) })
		return answer, err
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-s.d.ctx.Done():
		return nil, errEnding
	}
}

// answerTime is how much longer than an order may wait its answer takes.
const answerTime = 5 * time.Second

// within returns for how long an order may wait for what it needs.
func within(r *v1.DoRequest) time.Duration {
	order := model.Order{Within: min(time.Duration(r.WithinSeconds)*time.Second, time.Hour)}
	return order.Patience()
}

// Events tells what happened.
func (s service) Events(_ context.Context, r *v1.EventsRequest) (*v1.EventsResponse, error) {
	if r.About != "" {
		known := false
		if err := s.d.inLoop(func() { known = s.d.findVM(r.About) != 0 || s.d.findMember(r.About) != model.NoNode }); err != nil {
			return nil, err
		}
		if !known && !s.d.operators.events.mention(r.About) {
			return nil, fmt.Errorf("%w of %s; \"holdfast status\" lists VMs and members", api.ErrUnknown, r.About)
		}
	}
	var since time.Time
	if r.Since != nil {
		since = r.Since.AsTime()
	}
	list, cursor, anew, _ := s.d.operators.events.after(r.After)
	return &v1.EventsResponse{Events: chosen(list, since, r.About, r.All), Cursor: cursor, Anew: anew}, nil
}

// Wait answers when there is something newer.
func (s service) Wait(ctx context.Context, r *v1.WaitRequest) (*v1.WaitResponse, error) {
	patience := time.Duration(r.WithinSeconds) * time.Second
	if patience == 0 || patience > mostWait {
		patience = mostWait
	}
	late := time.After(patience)
	for {
		list, cursor, anew, newer := s.d.operators.events.after(r.After)
		events := chosen(list, time.Time{}, "", r.All)
		select {
		case <-late:
		default:
			if len(events) == 0 && !anew {
				select {
				case <-newer:
					continue
				case <-late:
				case <-ctx.Done():
					return nil, ctx.Err()
				case <-s.d.ctx.Done():
					return nil, errEnding
				}
			}
		}
		status, err := s.Status(ctx)
		if err != nil {
			return nil, err
		}
		status.Cursor = cursor // that of these events: more may have come meanwhile
		return &v1.WaitResponse{Status: status, Events: events, Anew: anew}, nil
	}
}
