// Package relay joins two connections.
package relay

import (
	"context"
	"io"
	"sync"
)

// Run copies in both directions until one connection or ctx ends. It closes both, and returns when neither is in use any more.
func Run(ctx context.Context, a, b io.ReadWriteCloser) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var copies sync.WaitGroup
	for _, ends := range [][2]io.ReadWriteCloser{{a, b}, {b, a}} {
		copies.Go(func() {
			defer cancel()
			_, _ = io.Copy(ends[0], ends[1]) // the end is all that the other side learns
		})
	}
	<-ctx.Done()
	copies.Go(func() { _ = a.Close() })
	_ = b.Close()
	copies.Wait()
}
