package node

import (
	"context"
	"errors"
	"fmt"

	"holdfast/engine/model"
)

// firstCommand is the lowest ID of the commands that Submit gives the engine.
const firstCommand = 1 << 32

// Submit gives the engine a command. then is called with the final answer, NoticeDone or NoticeRefused, like a handler of effects.
func (n *Node) Submit(command model.Command, then func(*model.Notice)) {
	n.submitted++
	command.ID = firstCommand + n.submitted
	n.waiting[command.ID] = then
	n.Step(&model.Event{Kind: model.EventOperator, Command: command})
}

func (n *Node) answer(notice *model.Notice) {
	if then := n.waiting[notice.Command]; then != nil && notice.Kind != model.NoticeWaits {
		delete(n.waiting, notice.Command)
		then(new(*notice))
	}
}

// Ask submits a command and waits for its final answer. It is not for the loop.
func (n *Node) Ask(ctx context.Context, command model.Command) (model.Notice, error) {
	answer := make(chan model.Notice, 1)
	n.Post(func() { n.Submit(command, func(notice *model.Notice) { answer <- *notice }) })
	select {
	case notice := <-answer:
		return notice, nil
	case <-ctx.Done():
		return model.Notice{}, context.Cause(ctx)
	case <-n.ctx.Done():
		return model.Notice{}, context.Cause(n.ctx)
	}
}

// ErrConflict is wrapped when a command is refused because its subject has changed since the command was made.
var ErrConflict = errors.New("another change came first")

// Commit is Ask, and turns a refusal into an error.
func (n *Node) Commit(ctx context.Context, command model.Command) error {
	answer, err := n.Ask(ctx, command)
	switch {
	case err != nil || answer.Kind == model.NoticeDone:
		return err
	case answer.Code == model.CodeChanged:
		return fmt.Errorf("%w: %s", ErrConflict, answer.Detail)
	}
	return errors.New(answer.Detail)
}

// CatchUp returns when this member has applied all that the pool had decided, or had in its log, before the call. It needs quorum,
// and is not for the loop.
func (n *Node) CatchUp(ctx context.Context) error {
	return n.Rewrite(ctx, func() (model.Command, error) {
		return n.Write(model.DocumentKey{Number: DocumentImportBarrier}, struct{}{}), nil
	})
}

// AwaitQuorum is CatchUp, but waits for quorum as long as the daemon runs.
func (n *Node) AwaitQuorum() error {
	for {
		var decides bool
		if err := n.Do(func() { decides = n.Decides() }); err != nil {
			return err
		}
		if decides && n.CatchUp(n.Context()) == nil {
			return nil
		}
		if !n.Sleep(PollInterval) {
			return ErrStopping
		}
	}
}

// Rewrite commits the command that change returns, and starts over after a conflict. change runs in the loop; Rewrite does not.
func (n *Node) Rewrite(ctx context.Context, change func() (model.Command, error)) error {
	for {
		var command model.Command
		var refused error
		if err := n.Do(func() { command, refused = change() }); err != nil || refused != nil {
			return errors.Join(err, refused)
		}
		if err := n.Commit(ctx, command); !errors.Is(err, ErrConflict) {
			return err
		}
	}
}
