package manage

import (
	"context"
	"fmt"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/ops/manage/runner"
)

// Events returns this member's events.
func (m *Manager) Events(_ context.Context, r *v1.EventsRequest) (*v1.EventsResponse, error) {
	if r.About != "" {
		exists, err := runner.InLoop(m.node, func() bool { return m.node.FindVM(r.About) != 0 || m.node.FindMember(r.About) != model.NoNode })
		if err != nil {
			return nil, err
		}
		if !exists && !m.cfg.Events.Mentions(r.About) {
			return nil, fmt.Errorf("%w of %s; \"holdfast status\" lists VMs and members", api.ErrUnknown, r.About)
		}
	}
	var since time.Time
	if r.Since != nil {
		since = r.Since.AsTime()
	}
	list, cursor, reset, _ := m.cfg.Events.After(r.After)
	return &v1.EventsResponse{Events: events.Filter(list, since, r.About, r.All), Cursor: cursor, Anew: reset}, nil
}

// Wait returns the status as soon as there are events after a cursor, or after a timeout.
func (m *Manager) Wait(ctx context.Context, r *v1.WaitRequest) (*v1.WaitResponse, error) {
	ctx, cancel := m.runner.WhileRunning(ctx)
	defer cancel()
	timeout := time.Duration(r.WithinSeconds) * time.Second
	if timeout == 0 || timeout > runner.MaxWait {
		timeout = runner.MaxWait
	}
	deadline := time.After(timeout)
	for expired := false; ; {
		list, cursor, reset, newer := m.cfg.Events.After(r.After)
		if list = events.Filter(list, time.Time{}, "", r.All); len(list) > 0 || reset || expired {
			status, err := m.Status(ctx)
			if err != nil {
				return nil, err
			}
			status.Cursor = cursor // of these events: more may have come meanwhile
			return &v1.WaitResponse{Status: status, Events: list, Anew: reset}, nil
		}
		select {
		case <-newer:
		case <-deadline:
			expired = true
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}
