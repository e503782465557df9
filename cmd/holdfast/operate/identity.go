package operate

import (
	"context"

	"connectrpc.com/connect"

	v1 "holdfast/xen/api/holdfast/v1"
)

// send makes one call with a request, and binds the request to the answer.
func (a *asking) send(ctx context.Context, r *v1.DoRequest) (*v1.DoResponse, error) {
	answer, err := a.client().Do(ctx, connect.NewRequest(r))
	if err != nil {
		return nil, err
	}
	bind(r, answer.Msg)
	return answer.Msg, nil
}

// bind ties a request to what its names stood for in the first answer that says so. If it is sent again, after a prompt or a wait, it
// is refused for anything else that has taken one of those names.
func bind(r *v1.DoRequest, answer *v1.DoResponse) {
	for what, identity := range answer.Identities {
		if r.Identities == nil {
			r.Identities = map[string]string{}
		}
		if _, bound := r.Identities[what]; !bound {
			r.Identities[what] = identity
		}
	}
}
