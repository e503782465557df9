package volume

import (
	"context"
	"sync"

	"holdfast/engine/model"
)

const (
	// maxBacklog is how many bytes of writes may wait to be held before the peers are slowed down.
	maxBacklog = 32 << 20
	// minBacklogCost is what a small write counts, so that the number of jobs is bounded as well.
	minBacklogCost = maxBacklog / 1024
)

// backlog counts the writes of all VMs that wait to be held. Any goroutine may call its methods.
type backlog struct {
	mu      sync.Mutex
	bytes   int
	drained chan struct{} // nil while there is room; closed when there is room again
}

func (b *backlog) add(bytes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.bytes += bytes
	switch full := b.bytes > maxBacklog; {
	case full && b.drained == nil:
		b.drained = make(chan struct{})
	case !full && b.drained != nil:
		close(b.drained)
		b.drained = nil
	}
}

func (b *backlog) wait(ctx context.Context) {
	b.mu.Lock()
	drained := b.drained
	b.mu.Unlock()
	if drained == nil {
		return
	}
	select {
	case <-drained:
	case <-ctx.Done():
	}
}

// Throttle delays a peer's write while held writes arrive faster than their files take them. Nothing else would slow that guest down: at
// level ft it does not wait for this copy. The reader of a link calls it before it posts a message; the loop must not.
func (s *Store) Throttle(m *model.Message) {
	if m.Kind == model.MsgWrite {
		s.backlog.wait(s.cfg.Node.Context())
	}
}
