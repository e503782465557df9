package api

import (
	"context"
	"iter"
	"time"

	"connectrpc.com/connect"

	"holdfast/xen/api/goal"
	v1 "holdfast/xen/api/holdfast/v1"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
)

// Follow yields the progress of a command that was answered with DONE, and ends with its outcome or an error. It yields nothing if
// there is nothing to wait for.
//
// It waits on the command's operation. If there is none, or its owner is lost, it judges the status as the owner
// would. It then yields only the fields from state to percent.
func Follow(ctx context.Context, pool rpc.PoolClient, command *v1.DoRequest, answer *v1.DoResponse) iter.Seq2[*v1.Operation, error] {
	return func(yield func(*v1.Operation, error) bool) {
		judge := goal.Of(command, answer)
		if judge == nil {
			return
		}
		if lost := followRecord(ctx, pool, answer.OperationId, yield); lost {
			followStatus(ctx, pool, judge, yield)
		}
	}
}

func followRecord(ctx context.Context, pool rpc.PoolClient, id string, yield func(*v1.Operation, error) bool) (lost bool) {
	if _, hasServices := pool.(client); !hasServices || id == "" {
		return true
	}
	operations := ServiceClient(pool, rpc.NewOperationsClient)
	request := &v1.WaitOperationRequest{Id: id}
	for {
		response, err := operations.Wait(ctx, connect.NewRequest(request))
		if connect.CodeOf(err) == connect.CodeNotFound {
			return true
		}
		if err != nil {
			yield(nil, err)
			return false
		}
		op := response.Msg.Operation
		if op.Code == "OUTCOME_UNKNOWN" {
			return true
		}
		if !yield(op, nil) || op.State != v1.Operation_RUNNING {
			return false
		}
		request.Revision = op.Revision
	}
}

// logLag is how long a member may take to learn of a decision that another one has answered. Until then, its status looks as if the
// command had been taken back.
const logLag = 3 * time.Second

func followStatus(ctx context.Context, pool rpc.PoolClient, judge goal.Goal, yield func(*v1.Operation, error) bool) {
	request := &v1.WaitRequest{WithinSeconds: 1}
	for began := time.Now(); ; {
		response, err := pool.Wait(ctx, connect.NewRequest(request))
		if err != nil {
			yield(nil, err)
			return
		}
		status := response.Msg.Status
		request.After = status.Cursor
		op := judge(status)
		if op.State == v1.Operation_CANCELLED && (time.Since(began) < logLag || !status.Majority) {
			continue
		}
		if !yield(op, nil) || op.State != v1.Operation_RUNNING {
			return
		}
	}
}
