package setup

import (
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/refusal"
)

// retry repeats an attempt until it succeeds or ctx ends, and returns its last error.
func (s *service) retry(ctx context.Context, attempt func() error) error {
	for {
		if err := attempt(); err == nil || !s.pause(ctx) {
			return err
		}
	}
}

// status fails unless this member has quorum.
func (s *service) status(ctx context.Context) (*v1.StatusResponse, error) {
	answer, err := s.pool.Status(ctx, connect.NewRequest(&v1.StatusRequest{}))
	if err != nil {
		return nil, err
	}
	if !answer.Msg.Majority {
		return nil, fmt.Errorf("%s has no quorum. Start the other members, or see what to do with holdfast status", answer.Msg.By)
	}
	return answer.Msg, nil
}

// do runs a command, and repeats it while it is refused for a reason that may pass.
func (s *service) do(ctx context.Context, request *v1.DoRequest) error {
	request.WithinSeconds = 40
	for {
		answer, err := s.pool.Do(ctx, connect.NewRequest(request))
		if err != nil || answer.Msg.State == v1.DoResponse_DONE {
			return err
		}
		// UNAVAILABLE is the answer for a member that is leaving already.
		if code := answer.Msg.Code; !refusal.IsTemporary(code) || code == "UNAVAILABLE" || !s.pause(ctx) {
			return errors.New(answer.Msg.Text)
		}
	}
}

func (s *service) remove(ctx context.Context, name string) error {
	return s.do(ctx, &v1.DoRequest{Confirm: name, Order: &v1.DoRequest_Leave{Leave: &v1.AboutMember{Member: name}}})
}
