package cluster

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"

	"holdfast/engine/model"
)

// Background work has 16 MiB in flight with each peer at most, on other connections than guests' writes and checkpoints. That fills a
// link of 10 Gbit/s. Each kind has its part of that window, so that a first copy which takes hours keeps no snapshot waiting.
const (
	// ResyncWindow is for resyncs and the repairs of scrubs, among which the engine shares it.
	ResyncWindow = 12 << 20
	// transferWindow is for snapshots and ISO images.
	transferWindow = 4 << 20
)

// windows has what is left of transferWindow, as a *semaphore.Weighted by model.NodeID.
type windows struct{ sync.Map }

// InWindow calls transfer once so many more bytes of snapshots and ISO images may be in flight with a member. Callers take turns. It
// is not for the loop.
func (c *Cluster) InWindow(ctx context.Context, peer model.NodeID, bytes int64, transfer func() error) error {
	found, _ := c.windows.LoadOrStore(peer, semaphore.NewWeighted(transferWindow))
	window, bytes := found.(*semaphore.Weighted), min(bytes, transferWindow)
	if err := window.Acquire(ctx, bytes); err != nil {
		return err
	}
	defer window.Release(bytes)
	return transfer()
}
