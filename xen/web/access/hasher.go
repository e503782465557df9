package access

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"

	"holdfast/xen/base/password"
)

// hasher computes one password hash at a time, and then rests for as long as that took. So however many callers try to log in, they
// take the memory of one hash and half a CPU from the VMs.
type hasher struct {
	turn      *semaphore.Weighted // first come, first served
	restUntil time.Time           // belongs to whoever has the turn
}

func newHasher() *hasher { return &hasher{turn: semaphore.NewWeighted(1)} }

func (h *hasher) hash(ctx context.Context, text string) (hash string, err error) {
	err = h.run(ctx, func() { hash = password.Hash(text) })
	return hash, err
}

func (h *hasher) matches(ctx context.Context, hash, text string) (matches bool, err error) {
	err = h.run(ctx, func() { matches = password.Matches(hash, text) })
	return matches, err
}

func (h *hasher) run(ctx context.Context, work func()) error {
	if err := h.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer h.turn.Release(1)
	select {
	case <-time.After(time.Until(h.restUntil)):
	case <-ctx.Done():
		return ctx.Err()
	}
	start := time.Now()
	work()
	h.restUntil = time.Now().Add(time.Since(start))
	return nil
}
